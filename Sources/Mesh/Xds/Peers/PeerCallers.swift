import EnvoyMessages
import EnvoyProtocol
import MeshPolicy
import Registry
import SwiftProtobuf

// Calls from peers. The server name selects a filter chain that has only one peer's roots and intentions. Every other chain has only
// our own roots. When an export ends, the `DrainFilter` refuses the requests on its open connections.

extension ProxySnapshot {
    /// A service that one peer may reach through this proxy.
    struct Export: Sendable, Equatable {
        /// In lower case.
        var service: String
        var peer: PeerBundle
        var serverName: String
        var rules: DestinationRules
        /// The `DefaultSubset`, or "". Only a terminating gateway chooses instances.
        var subset: String = ""
    }

    mutating func addExports(_ reader: PolicyReader, _ facts: MeshFacts) {
        if facts.peers.isEmpty { return }
        let services: [String] =
            self.registration.kind == .sidecar ? [self.identity.service] : self.represented.sorted()
        for service in services {
            let subset: String =
                self.registration.kind == .sidecar ? "" : reader.registry.instanceGroup(forPeersOf: service).name
            for peer in facts.importers(of: service) {
                self.exports.append(
                    Export(
                        service: service, peer: peer, serverName: peer.inboundName(of: service, in: facts.trustDomain),
                        rules: reader.rules(toward: service, fromPeer: peer.name), subset: subset))
            }
        }
    }

    /// - Parameter export: nil for the callers of our own mesh.
    func access(by rules: DestinationRules, _ export: Export?, readsRequests: Bool) -> EnvoyRBAC {
        var access: EnvoyRBAC = rules.accessRules(
            trustDomain: export?.peer.trustDomain ?? self.identity.trustDomain, readsRequests: readsRequests)
        guard let export else { return access }
        for (name, policy) in access.policies {
            access.policies[name]?.principals = policy.principals.map { $0.confined(to: export.peer.trustDomain) }
        }
        return access
    }
}

extension MeshFacts {
    /// The peers to which a service is exported, in order.
    func importers(of service: String) -> [PeerBundle] {
        self.peers.values.filter { self.exported.exports(service, to: $0.name) }.sorted { $0.name < $1.name }
    }
}

extension EnvoyPrincipal {
    /// Refuses a certificate that also has a name of another trust domain. Envoy is content if one name fits, but the service or an
    /// extension may read another.
    fileprivate func confined(to trustDomain: String) -> EnvoyPrincipal {
        // RE2 can't negate a text. For `ab/`, this makes `[^a]|a[^b]|ab[^/]`.
        let letters: [String] = (trustDomain + "/").map { quotedExpression(String($0)) }
        let others: [String] = letters.indices.map { "\(letters[..<$0].joined(separator: ""))[^\(letters[$0])]" }
        var honest: EnvoyPrincipal = .init()
        honest.notID = .named(#"\C*(?i:spiffe)://(?:\#(others.joined(separator: "|")))\C*"#)
        var both: EnvoyPrincipal = .init()
        both.andIds.ids = [self, honest]
        return both
    }
}
