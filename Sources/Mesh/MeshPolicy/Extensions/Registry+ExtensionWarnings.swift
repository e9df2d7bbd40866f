import JSON
import Registry
import Units

extension Registry {
    /// A sentence for each extension that will not do what the entry's author expects.
    /// - Parameter readsGateways: false if the author may not see gateways and their routes.
    public func extensionWarnings(writing entry: ConfigEntry, readsGateways: Bool) -> [String] {
        let all: [EnvoyExtension] = EnvoyExtension.all(in: entry.fields)
        if all.isEmpty { return [] }
        let gateway: APIGateway? = readsGateways && entry.kind == .serviceDefaults ? self.apiGateway(entry.name) : nil
        let shared: ConfigEntry? = self.configEntry(.proxyDefaults, "global").value
        let inherited: String = shared?.fields.proxyConfig.values["protocol"]?.text ?? ""
        let spoken: String = entry.fields.has("Protocol") ? entry.fields.text("Protocol") : inherited
        let isHTTP: Bool =
            entry.kind == .serviceDefaults && ServiceProtocol(rawValue: spoken.asciiLowercased)?.isHTTP == true
        // These gateways run no filter.
        var unguarded: String?
        if entry.kind == .serviceDefaults, readsGateways, self.ingressGateway(entry.name).value != nil {
            unguarded = "has no effect on the ingress gateway of this name: use an API gateway"
        } else if entry.kind == .serviceDefaults,
            entry.fields.has("Destination")
                || readsGateways && !self.terminatingGateways(to: entry.name, isInMesh: true).value.isEmpty
        {
            unguarded = "has no effect on calls through a terminating gateway: use intentions, or guard the callers"
        }
        return all.enumerated().compactMap { place, one -> String? in
            let warning: String? =
                gateway.flatMap { one.warning(at: $0) } ?? (one.isFilter ? unguarded : nil)
                ?? one.warning(isHTTP: isHTTP)
            return warning.map { "EnvoyExtensions[\(place)] \($0)" }
        }
    }
}

extension EnvoyExtension {
    fileprivate func warning(at gateway: APIGateway) -> String? {
        guard self.proxyType == "api-gateway" else {
            return "has no effect on the API gateway of this name: it needs the ProxyType api-gateway"
        }
        guard case .upstream(let service)? = self.target,
            !gateway.services.contains(where: { $0.asciiLowercased == service.asciiLowercased })
        else { return nil }
        return "denies all calls: no route of the gateway leads to its Target.Service. Add one, or use Target.URI"
    }

    var waitsForBodies: Bool {
        let script: String = self.arguments["Script"]?.text ?? ""
        return self.isRequired && (script.contains("bodyChunks") || script.contains(":trailers"))
    }

    fileprivate func warning(isHTTP: Bool) -> String? {
        if self.waitsForBodies {
            return "is Required, so bodyChunks() and trailers() wait for the whole body: streams and large bodies fail"
        }
        let seesOnlyHTTP: Bool = isHTTP && self.isInbound && self.proxyType == Self.sidecar
        guard self.isFilter, self.failsClosed, !self.needsHTTP, !seesOnlyHTTP else { return nil }
        return
            "checks a tcp connection at the caller's first bytes: the caller can read what a service sends before that"
    }
}
