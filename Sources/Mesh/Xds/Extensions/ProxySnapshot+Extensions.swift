import EnvoyProtocol
import FoundationEssentials
import LocalAgent
import MeshPolicy
import SwiftProtobuf
import Units

// Envoy extensions are a pass over the finished resources. Envoy may refuse whatever they add, and new intentions must arrive even
// then. So filters are resources of their own, and a resource with a log or an override has a plainer form without them.

extension ProxySnapshot {
    var hasExtensions: Bool { !self.extensions.isEmpty }

    private var extensions: [EnvoyExtension] {
        self.settings.extensions.filter { $0.proxyType == self.registration.kind.rawValue }
    }

    func extended(_ written: ResourceSet) throws -> ResourceSet {
        guard self.hasExtensions else { return written }
        var set: ResourceSet = written
        let all: [AppliedExtension] = self.extensions.map { AppliedExtension($0, at: self) }
        for one in all { if let cluster = try one.ownCluster { set.insert(.cluster, cluster) } }
        let known: [String: MeshCluster] = Dictionary(self.clusters.map { ($0.name, $0) }) { first, _ in first }
        for (name, resource) in written[.listener] {
            guard let isInbound = self.isInbound(.listener, name, known) else { continue }
            // A gateway's listeners are both: calls arrive there, and leave for upstreams.
            let own: [AppliedExtension] = all.filter {
                $0.source.isInbound == isInbound || self.registration.kind != .sidecar
            }
            var listener: EnvoyListener = try EnvoyListener(serializedBytes: resource.message.resource.value)
            let clusters: [String] = resource.clusters + own.compactMap(\.cluster)
            try listener.changeChains { try $0.addFilters(own, &set) }
            let plain: EncodedResource = try EncodedResource(name, listener, clusters: clusters)
            try listener.changeChains { try $0.addLogs(own) }
            var logging: EncodedResource = try EncodedResource(name, listener, clusters: clusters)
            logging.addPlainer(plain)
            set.insert(.listener, logging)
        }
        if all.contains(where: { $0.source.kind == .authorization }) {
            set[.route] = try set[.route].mapValues { try $0.withLastRoutes() }
        }
        let types: [ResourceType: PropertyPatch.Resource] = [.cluster: .cluster, .listener: .listener, .route: .route]
        for (type, kind) in types {
            let patches: [PropertyPatch] = self.extensions.flatMap(\.patches).filter { $0.resource == kind }
            for (name, resource) in set[type] where !patches.isEmpty {
                let isInbound: Bool? = self.isInbound(kind, name, known)
                let service: String? = self.service(ofResource: name, known[name])
                let own: [PropertyPatch] = patches.filter { patch in
                    patch.isInbound == isInbound
                        && (patch.services.isEmpty || patch.services.contains { $0 == service })
                }
                set.insert(type, resource.patched(own))
            }
        }
        return set
    }

    /// Nil for what extensions leave alone, such as exposed paths and the clusters of collectors.
    private func isInbound(_ kind: PropertyPatch.Resource, _ name: String, _ clusters: [String: MeshCluster]) -> Bool? {
        switch kind {
        case .cluster:
            clusters[name] != nil ? false : name.hasPrefix(MeshName.localApp) ? true : nil
        case .listener, .route:
            self.exposedPaths.contains { path in name.prefix { $0 != ":" } == MeshName.exposedPath(path) }
                ? nil
                : name == MeshName.publicListener || name.hasPrefix(MeshName.peerRoutePrefix)
                    || name == MeshName.listener(MeshName.publicListener, self.publicAddress.0, self.publicAddress.1)
        }
    }

    /// The name by which the `Services` of a patch select a resource. Nil for a service of a peer.
    private func service(ofResource name: String, _ cluster: MeshCluster?) -> String? {
        if cluster?.targets.first?.service.peer != nil { return nil }
        if self.upstreams.contains(where: { $0.identity.peer != nil && $0.listenerName == name }) { return nil }
        // The names of routes and listeners begin with that of their service, or are that of its cluster.
        return (cluster?.targets.first?.service.service ?? String(name.prefix { $0 != ":" })).asciiLowercased
    }

    /// The problems that the agent can see. Envoy reports the scripts, modules and values that it refuses.
    var extensionProblems: [String] {
        self.settings.extensions.flatMap { one -> [String] in
            self.problems(of: one).map { "\(one.name) in EnvoyExtensions \($0)" }
        }
    }

    private func problems(of one: EnvoyExtension) -> [String] {
        guard one.proxyType == self.registration.kind.rawValue else {
            return one.isShared ? [] : ["has no effect on this proxy: its ProxyType is \(one.proxyType)"]
        }
        let applied: AppliedExtension = .init(one, at: self)
        if let problem = applied.problem {
            return ["\(one.failsClosed ? "denies all calls" : "has no effect"): \(problem)"]
        }
        var found: [String] = []
        if one.needsHTTP, let traffic = self.unreadTraffic(for: one), one.failsClosed || !one.isShared {
            found.append("needs HTTP, so it \(applied.closesTCP ? "denies" : "has no effect on") \(traffic)")
        }
        if one.isFilter, one.failsClosed, one.isInbound, self.registration.kind == .sidecar, self.settings.isPermissive
        {
            found.append("does not check callers without a certificate: MutualTLSMode is permissive")
        }
        if !one.isShared, !one.patches.isEmpty {
            var called: [String] = self.upstreams.filter { $0.identity.peer == nil }.map(\.service)
            called += self.clusters.flatMap(\.identities).filter { $0.peer == nil }.map(\.service)
            let known: Set<String> = Set(called.map(\.asciiLowercased))
            let unknown: [String] = one.patches.flatMap(\.services).filter { !known.contains($0.asciiLowercased) }
            found += unknown.prefix(10).map { "names \($0), which is no upstream" }
        }
        return found
    }

    /// The calls at the extension's listeners in which the proxy sees no requests.
    private func unreadTraffic(for one: EnvoyExtension) -> String? {
        if case .api(let ports) = self.role {
            let hasTCP: Bool = ports.contains { if case .connections = $0.usage { true } else { false } }
            return hasTCP ? "calls at tcp listeners" : nil
        }
        guard one.isInbound else {
            return self.upstreams.allSatisfy(\.protocol.isHTTP) || !one.failsClosed ? nil : "calls to tcp upstreams"
        }
        if !self.spokenProtocol.isHTTP { return "calls to this service, whose protocol is tcp" }
        return self.registration.localPorts.isEmpty ? nil : "calls to named ports"
    }
}

extension ProxySnapshot.Upstream {
    fileprivate var listenerName: String? {
        switch self.bind {
        case .port(let address, let port)?: MeshName.listener(self.service, address, port)
        case .socket(let path, _)?: MeshName.listener(self.service, socketPath: path)
        case nil: nil
        }
    }
}

extension EncodedResource {
    fileprivate func patched(_ patches: [PropertyPatch]) -> EncodedResource {
        if patches.isEmpty { return self }
        var any: Google_Protobuf_Any = .init()
        any.typeURL = self.message.resource.typeURL
        any.value = Data(patches.reduce([UInt8](self.message.resource.value)) { $1.applied(to: $0) })
        var result: EncodedResource = .init(self.name, any: any, clusters: self.clusters)
        result.namesHosts = self.namesHosts
        for form in [self] + self.plainer { result.addPlainer(form) }
        return result
    }
}

extension EnvoyListener {
    fileprivate mutating func changeChains(_ change: (inout EnvoyFilterChain) throws -> Void) rethrows {
        for place in self.filterChains.indices where !self.filterChains[place].isClosed {
            try change(&self.filterChains[place])
        }
        if self.hasDefaultFilterChain, !self.defaultFilterChain.isClosed { try change(&self.defaultFilterChain) }
    }
}

extension EnvoyFilterChain {
    /// The chain of a named port may have any name, but it has TLS.
    fileprivate var isClosed: Bool { self.name == MeshName.closed && !self.hasTransportSocket }
}
