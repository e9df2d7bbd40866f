import APIAnswers
import APIClient
import APIModel
import JSON
import MeshPolicy
import Units

// What the built-in proxy makes of its registration.
extension AgentService {
    /// Nil when the service is not a proxy.
    var definition: ProxyDefinition? {
        guard self.Kind == "connect-proxy", let proxy = self.Proxy, !proxy.destinationServiceName.isEmpty else {
            return nil
        }
        var definition = ProxyDefinition(service: proxy.destinationServiceName)
        let config = ProxyConfig(proxy.config, of: .sidecar, at: "Config.").values
        let port = config["bind_port"]?.integer.flatMap { $0 > 0 ? Int($0) : nil } ?? self.Port ?? 0
        if port > 0 { definition.listen = .port(host: Self.text(config["bind_address"]?.text) ?? "0.0.0.0", port) }
        let host = Self.text(proxy.localServiceAddress) ?? "127.0.0.1"
        if let path = Self.text(proxy.localServiceSocketPath) {
            definition.application = .socket(path: path)
        } else if proxy.localServicePort > 0 {
            definition.application = .port(host: host, proxy.localServicePort)
        }
        for port in proxy.localServicePorts where !port.name.isEmpty && (1...65_535).contains(port.port) {
            definition.ports[port.name.asciiLowercased] = .port(host: host, port.port)
        }
        if let most = config["max_inbound_connections"]?.integer, most > 0 { definition.mostInbound = Int(most) }
        definition.upstreams = proxy.upstreams.compactMap(\.definition)
        return definition
    }

    /// The names of the upstreams that `definition` leaves out.
    var unusableUpstreams: [String] {
        (self.Proxy?.upstreams ?? []).filter { $0.definition == nil }.map(\.destinationName)
    }

    /// A sentence for each setting in a `Config` block that this proxy does not obey.
    var settingsWithoutEffect: [String] {
        func sentences(_ written: [String: JSONValue]?, of owner: ProxyConfig.Owner, at path: String) -> [String] {
            let config = ProxyConfig(written ?? [:], of: owner, at: path)
            let others: [String] = config.values.filter { key, value in
                !["bind_address", "bind_port", "max_inbound_connections"].contains(key) && !value.isBlank
                    && value.text != "tcp"
            }.keys.sorted()
            return config.withoutEffect + others.map { "\(path)\($0) has no effect: only Envoy obeys it" }
        }
        let wantsGateways: Bool =
            self.Proxy.map { $0.meshGateway.isWanted || $0.upstreams.contains { $0.meshGateway.isWanted } } ?? false
        let gateways: [String] = wantsGateways ? ["MeshGateway.Mode has no effect: only Envoy obeys it"] : []
        return gateways + sentences(self.Proxy?.config, of: .sidecar, at: "Config.")
            + (self.Proxy?.upstreams ?? []).flatMap {
                sentences($0.config, of: .upstream, at: "Upstreams[\($0.destinationName)].Config.")
            }
    }

    private static func text(_ text: String?) -> String? { text.flatMap { $0.isEmpty ? nil : $0 } }
}

extension ProxyBlock.Upstream {
    /// Nil for upstreams that can't be reached, such as prepared queries.
    fileprivate var definition: ProxyDefinition.Upstream? {
        guard !self.destinationName.isEmpty, ["", "service"].contains(self.destinationType) else { return nil }
        // These must not lead to the service that has the same name here.
        guard self.destinationPeer.isEmpty, ["", "default"].contains(self.destinationNamespace),
            ["", "default"].contains(self.destinationPartition)
        else { return nil }
        let listen: ProxyDefinition.Address
        if !self.localBindSocketPath.isEmpty {
            listen = .socket(path: self.localBindSocketPath)
        } else if self.localBindPort > 0 {
            listen = .port(
                host: self.localBindAddress.isEmpty ? "127.0.0.1" : self.localBindAddress, self.localBindPort)
        } else {
            return nil
        }
        var upstream = ProxyDefinition.Upstream(
            service: self.destinationName, listen: listen, datacenter: self.datacenter)
        upstream.port = self.destinationPort.asciiLowercased
        return upstream
    }
}

/// Finds the registered proxy of a service.
public enum SidecarSearch {
    public struct NotFound: Error, Sendable, CustomStringConvertible { public var description: String }

    /// - Returns: the proxy's service id.
    public static func proxy(for service: String, _ api: any AgentAPI) async throws -> String {
        let all = try await api.ask([String: AgentService].self, "/v1/agent/services").value
        let found = all.values.filter { $0.Kind == "connect-proxy" && $0.Proxy?.destinationServiceID == service }
        guard let proxy = found.first else {
            let isThere = all[service] != nil
            throw NotFound(
                description: isThere
                    ? "No sidecar proxy registered for \(service): register the service with connect { sidecar_service {} }"
                    : "No sidecar proxy registered for \(service): this agent has no service with that id")
        }
        if found.count > 1 {
            let ids = found.map(\.id).sorted().joined(separator: ", ")
            throw NotFound(
                description: "More than one proxy is registered for \(service): \(ids); choose one with -proxy-id")
        }
        return proxy.id
    }
}
