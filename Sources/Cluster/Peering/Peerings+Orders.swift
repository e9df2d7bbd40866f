import Certificates
import ClusterAPI
import Federation
import Logging
import MeshCA
import Protocol
import Registry
import Transport
import Units

// The orders of an operator.
extension Peerings {
    static let disabled: ClusterError = .refused(
        .invalid, "peering must be enabled to use this endpoint: set peering.enabled at the servers")
    private static let advice: String =
        "The servers here must reach the peer's server port, or the token's external addresses"

    private func check(_ name: String) throws(ClusterError) {
        guard self.isEnabled else { throw Self.disabled }
        guard Place.isPeerName(name) else {
            throw .refused(
                .invalid,
                "\(name.shownOfPeer) is not a valid peer name: use 1 to 63 lower-case letters, digits and inner hyphens"
            )
        }
    }

    public func makeToken(for name: String, meta: [String: String], addresses: [String], _ store: DocumentStore)
        async throws(ClusterError) -> String
    {
        try self.check(name)
        guard Link.areAddresses(addresses) else {
            throw .refused(.invalid, "ServerExternalAddresses: give at most \(Link.addressesMax), each as host:port")
        }
        let secret: String = LinkToken.newSecret()
        var text: String = ""
        try await self.change(name, store) { stored, registry throws(ClusterError) in
            var record: PeeringRecord = stored ?? PeeringRecord(name: name, dials: false, seed: LinkToken.newSecret())
            try record.invite(secret: secret, addresses: addresses, now: UnixSeconds.now().rawValue)
            if !meta.isEmpty { record.meta = meta }
            var facts: PeerFacts = self.ports.facts(for: record, in: registry, addresses: addresses)
            (facts.roots, facts.storedPins) = ([], [])
            (stored, text) = (record, PeeringToken(secret: secret, facts: facts).text)
        }
        return text
    }

    /// The peer stores the peering first. If this side then fails, the same token finishes it.
    public func establish(_ name: String, token text: Secret, meta: [String: String], _ store: DocumentStore)
        async throws(ClusterError)
    {
        try self.check(name)
        let token = try PeeringToken(text: text.exposed)
        let before: Registry = try await self.ports.view(.default, timeout: .seconds(10)).registry
        guard token.facts.link.cluster != self.ports.clusterID else {
            let isOwn: Bool = before.peeringRecords.contains { $0.id == token.facts.link.id }
            throw .refused(
                .invalid,
                isOwn
                    ? "cannot create a peering within the same cluster: use the token at the other one"
                    : "both clusters have the same cluster key: set up one of them anew, with its own key from serai cluster init"
            )
        }
        func established(_ facts: PeerFacts, in registry: Registry) throws(ClusterError) -> PeeringRecord {
            let stored: PeeringRecord? = registry.peeringRecords.first { $0.name == name && !$0.isClosed }
            var record: PeeringRecord = stored ?? PeeringRecord(name: name, dials: true, seed: token.secret)
            try registry.demandRoom(forPeering: name)
            try record.establish(with: facts, in: registry)
            if !meta.isEmpty { record.meta = meta }
            return record
        }
        let own: PeerFacts = self.ports.facts(for: try established(token.facts, in: before), in: before)
        let request: PeerRequest = PeerMethod.establish.request(
            body: LinkJSON.bytes(PeeringToken(secret: token.secret, facts: own)))
        try await store.prepareServers()
        let facts: PeerFacts = try await self.visit(token.facts.link, as: name, request)
        do throws(ClusterError) {
            try await self.change(name, store) { stored, registry throws(ClusterError) in
                stored = try established(token.facts, in: registry)
                stored?.learn(facts, in: registry)
            }
        } catch {
            throw .outcomeUnknown("the peering may be half established (\(error)): repeat this with the same token")
        }
        self.logger.notice("a peering was established", metadata: ["peer": "\(name)"])
        _ = try? await self.channels?[name]?.imports.confirmedView(of: .services)
    }

    public func resume(_ name: String, _ store: DocumentStore) async throws(ClusterError) {
        try self.check(name)
        try await self.change(name, store) { stored, registry throws(ClusterError) in
            guard let record = stored else {
                throw .refused(.notFound, "no such peering: serai peering list shows them")
            }
            if record.isClosed, registry.deletion(ofPeering: record.id) != nil {
                throw .refused(.conflict, "\(PeeringRecord.repair): the peering was deleted after the backup")
            }
            try stored?.resume()
        }
    }

    /// This server has the result when this returns, unless it loses its leader.
    func change(
        _ name: String, _ store: DocumentStore, deletesUnreadable: Bool = false,
        _ edit: (inout PeeringRecord?, Registry) throws(ClusterError) -> Void
    )
        async throws(ClusterError)
    {
        try await store.change(peering: name, deletesUnreadable: deletesUnreadable, edit)
        _ = try? await self.ports.view(.default, timeout: .seconds(2))
        _ = self.channels
    }

    func visit<Message: Decodable>(_ link: Link, as name: String, _ request: PeerRequest)
        async throws(ClusterError) -> Message
    {
        var link: Link = link
        link.name = name
        do throws(ClusterError) {
            return try await self.ports.visit(link, at: self.ports.find(link, advice: Self.advice), request)
        } catch {
            // Status 403 would blame the caller's own token.
            throw .refused(error.answer.kind == .denied ? .invalid : error.answer.kind, error.answer.text.shownOfPeer)
        }
    }
}

extension DocumentStore {
    func change(
        peering name: String, deletesUnreadable: Bool = false,
        _ edit: (inout PeeringRecord?, Registry) throws(ClusterError) -> Void
    )
        async throws(ClusterError)
    {
        let outcome: Outcome = try await self.change(Registry.peeringKind, name) {
            document, registry throws(ClusterError) in
            let before: PeeringRecord? = document.flatMap { PeeringRecord($0) }
            if deletesUnreadable, document != nil, before == nil { return .delete }
            var after: PeeringRecord? = before
            try edit(&after, registry)
            if after == before { return .keep }
            try registry.demandRoom(forPeering: name)
            return after.map { .put($0.document) } ?? .delete
        }
        switch outcome {
        case .done: break
        case .outdated: throw .refused(.conflict, "the peering was not written: try again")
        case .refused:
            throw .refused(.conflict, "the peering was not written: it is too large, or that cluster is another peer")
        }
    }
}

extension Registry {
    fileprivate func demandRoom(forPeering name: String) throws(ClusterError) {
        let all: [Document] = self.documents(Self.peeringKind).value
        guard all.count < 64 || all.contains(where: { $0.name == name }) else {
            throw .refused(.conflict, "a cluster has at most 64 peerings: delete one first")
        }
    }
}

extension FederationPorts {
    /// - Parameter addresses: in place of those in the token that the peer has used.
    func facts(for record: PeeringRecord, in registry: Registry, addresses: [String]? = nil) -> PeerFacts {
        let authority: CertificateAuthority = self.authority
        var facts = PeerFacts(
            Link(
                name: self.identity.datacenter, id: record.id, cluster: authority.clusterID, pins: authority.trustedPins
            ))
        (facts.link.keyStep, facts.storedPins) = (authority.trustStep, record.link?.pins ?? [])
        facts.link.addresses = addresses ?? record.used?.addresses ?? []
        if !record.dials, facts.link.addresses.isEmpty {
            facts.link.addresses = Set(self.ownServers.flatMap(\.addresses).prefix(Link.addressesMax)).sorted()
        }
        if let mesh = registry.meshRoots {
            (facts.trustDomain, facts.roots) = (mesh.trustDomain, mesh.roots.map(\.certificate))
        }
        return facts
    }
}
