import EnvoyMessages
import EnvoyMetrics
import EnvoyProtocol
import MeshPolicy
import Revocation
import SwiftProtobuf

// Envoy checks the rules for a connection at the caller's first bytes, so a silent caller could read all that a service sends. So the
// TLS handshake checks them, too. The allowed callers are a part of the secret with the roots, which changes without the chain.

extension ProxySnapshot {
    /// Begins a filter chain for callers with a certificate. That of a TCP service gets its `RevocationFilter` and its gate. Envoy
    /// opens no chain without the gate's resource, and closes new connections if that is removed.
    /// - Parameters:
    ///   - leaf: the name of the secret with the certificate that callers see.
    ///   - asksForRetry: true if callers should try elsewhere when the service can't be reached.
    func meshChain(
        named name: String, to service: String, _ rules: DestinationRules, for export: Export?,
        _ spoken: ServiceProtocol,
        leaf: String = MeshName.leaf, asksForRetry: Bool = true, _ set: inout ResourceSet
    ) throws -> EnvoyFilterChain {
        let entrance = Entrance(to: service, rules, for: export, readsRequests: spoken.isHTTP)
        let marks: CallerMarks = self.marks(of: entrance)
        let roots: String = spoken.isHTTP ? MeshName.roots(of: export?.peer) : entrance.secret
        var chain = EnvoyFilterChain()
        chain.name = name + MeshName.markSeparator + marks.latest
        var tls = EnvoyDownstreamTlsContext(
            fromMesh: self.settings.mesh.incomingTLS, protocol: spoken, leaf: leaf, roots: roots)
        if !spoken.isHTTP, asksForRetry { tls.awaitService() }
        chain.transportSocket = try EnvoyTransportSocket(tls)
        if spoken.isHTTP { return chain }
        var revocation = EnvoyFilter()
        (revocation.name, revocation.configDiscovery) =
            try set.add(RevocationFilter(following: entrance.secret, readsRequests: false), marks, service, export)
        let gate: String = "\(MeshName.gatePrefix)\(entrance.name):\(marks.first)"
        let content = EnvoyNetworkRBAC(self.access(by: entrance.rules, export, readsRequests: false))
        chain.filters = [revocation, try EnvoyFilter(gate, content, discoveredIn: &set)]
        return chain
    }

    /// The first filter for the requests of such a chain.
    /// - Parameter route: the route configuration with the rules.
    func revocationFilter(
        of service: String, _ rules: DestinationRules, for export: Export?, route: String, _ set: inout ResourceSet
    ) throws -> EnvoyHttpFilter {
        let marks: CallerMarks = self.marks(of: Entrance(to: service, rules, for: export, readsRequests: true))
        var filter = EnvoyHttpFilter()
        (filter.name, filter.configDiscovery) =
            try set.add(RevocationFilter(following: route, readsRequests: true), marks, service, export)
        return filter
    }

    /// The secrets that the chains of TCP services name in place of the roots.
    /// - Parameter roots: those of a peer, or of our own mesh for nil. Nil if they are not known.
    public func callerSecrets(roots: (PeerBundle?) -> EncodedResource?) throws -> [EncodedResource] {
        try self.entrances.filter { !$0.readsRequests }.compactMap { entrance -> EncodedResource? in
            guard let roots = roots(entrance.peer) else { return nil }
            var secret = try EnvoySecret(serializedBytes: roots.message.resource.value)
            secret.name = entrance.secret
            secret.validationContext.matchTypedSubjectAltNames = ConnectionGate(entrance.rules, after: nil)
                .callers(in: entrance.peer?.trustDomain ?? self.identity.trustDomain).map { matcher in
                    var name = EnvoySubjectAltNameMatcher()
                    (name.sanType, name.matcher) = (.uri, matcher)
                    return name
                }
            return try EncodedResource(secret.name, secret)
        }
    }
}

extension ResourceSet {
    /// Adds the filter's settings. Returns how a chain refers to them.
    /// - Parameter service: the one whose callers it counts. Empty for none.
    mutating func add(
        _ filter: RevocationFilter, _ marks: CallerMarks, _ service: String, _ export: ProxySnapshot.Export?
    ) throws -> (String, EnvoyExtensionConfigSource) {
        let label: String = ReceivedCalls.label(of: service, fromPeer: export?.peer.name)
        var resource: EncodedResource = try .filter(filter.name, any: filter.settings(marks, counting: label))
        resource.addPlainer(try .filter(filter.name, any: filter.idle))
        self.insert(.filter, resource)
        return (filter.name, try filter.source)
    }
}

extension Entrance {
    fileprivate var secret: String { MeshName.callersPrefix + self.name }
}

extension ConnectionGate {
    /// One of these matches the URI of each allowed caller.
    fileprivate func callers(in trustDomain: String) -> [EnvoyStringMatcher] {
        let named: [String] = self.exceptions.sorted()
        // Without a matcher, Envoy would accept all that the roots have signed.
        if !self.allowsOthers, named.isEmpty { return [.exact("nobody")] }
        let denied: [ArraySlice<UInt8>] = named.flatMap(ServiceIdentity.spellings).map { Array($0.utf8)[...] }
        let names: [String] =
            self.allowsOthers ? beginnings(ofOthersThan: denied).map { $0 + "[^/]*" } : [alternatives(named)]
        return names.map { .regex(DestinationRules.anyone(trustDomain, names: $0)) }
    }
}
