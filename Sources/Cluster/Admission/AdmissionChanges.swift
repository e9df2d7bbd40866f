import Certificates
import ClusterAPI
import Protocol
import Registry
import Units

/// A server, which has the key of its cluster.
public protocol JoinTokenIssuer: Sendable {
    var clusterID: String { get }
    /// The hash of the CA that new tokens name.
    var tokenPin: [UInt8] { get }
    func clusterSecret() async throws(ClusterError) -> ClusterSecret
}

extension ServerAPI {
    public func ledger(of registry: Registry) -> Ledger {
        Ledger(registry, pin: (self as? any JoinTokenIssuer)?.tokenPin)
    }
}

/// Carries out an operator's changes: makes and revokes join tokens, shuts nodes out and lets them in again. The caller has
/// checked the rights.
public struct AdmissionChanges: Sendable {
    private let cluster: any ServerAPI
    /// Writes in the operator's name.
    private let documents: DocumentStore

    private static let timeout = Nanoseconds.seconds(10)
    /// The names of a node's services, and the tokens that it has used, that a shut-out keeps.
    private static let namesMax = 100

    public init(_ cluster: any ServerAPI, documents: DocumentStore) {
        self.cluster = cluster
        self.documents = documents
    }

    private var now: UInt64 { SystemClock.wallTime() / 1_000_000 }

    private func ledger() async throws(ClusterError) -> Ledger {
        self.cluster.ledger(of: try await self.cluster.view(.default, timeout: Self.timeout).registry)
    }

    private func put(_ document: Document) async throws(ClusterError) {
        guard case .refused(let failure) = try await self.documents.put(document) else { return }
        throw .refused(.failed, failure.text)
    }

    // MARK: - Tokens

    /// - Parameter lifetime: in seconds. Nil for the default of the role.
    public func makeToken(
        role: NodeRole, lifetime: Int64?, limits: JoinToken.Limits, secret: ClusterSecret
    ) async throws(ClusterError) -> ListedToken {
        try await self.cluster.compareClocks().demandOwn()
        // The clock of the server that has revoked all tokens may be ahead of this one's.
        let time = max(self.now, (try await self.ledger().cutoff ?? 0) + 1)
        let token: JoinToken
        do throws(CertificatesError) {
            token = try JoinToken(role: role, secret: secret, lifetime: lifetime, limits: limits, madeAt: time)
        } catch {
            throw .refused(.invalid, "\(error)")
        }
        try await self.put(KnownToken(terms: JoinTerms(token), isFromAPI: true).document)
        return ListedToken(new: token)
    }

    /// - Parameters:
    ///   - text: an id, also of a token that the cluster has never seen, or at least 8 digits of a known one.
    ///   - role: of the token, if the operator knows it.
    public func revoke(_ text: String, role: NodeRole?) async throws(ClusterError) -> ListedTokens {
        // The text is not repeated before this check, because it may be the token itself.
        guard (8...32).contains(text.utf8.count),
            JoinToken.isID(text + String(repeating: "0", count: 32 - text.utf8.count))
        else {
            throw .refused(
                .invalid,
                "the id of a join token has 32 hexadecimal digits: serai cluster list-tokens shows them")
        }
        let ledger = try await self.ledger()
        let ids = JoinToken.isID(text) ? [text] : ledger.tokens(withPrefix: text, now: .now()).tokens.map(\.id)
        guard let id = ids.first, ids.count == 1 else {
            let count = ids.isEmpty ? "no" : "more than one"
            throw .refused(
                ids.isEmpty ? .notFound : .invalid,
                "the id of \(count) known join token begins with \(text): name the whole id")
        }
        let earlier = ledger.document(Revocation.self, id)
        try await self.put(earlier ?? Revocation(token: id, role: role, time: self.now).document)
        return try await self.ledger().tokens(withPrefix: id, now: .now())
    }

    public func revokeAll() async throws(ClusterError) -> ListedTokens {
        try await self.cluster.compareClocks().demandOwn()
        let ledger = try await self.ledger()
        let time = max(self.now, (ledger.cutoff ?? 0) + 1)
        // A machine whose clock is fast makes tokens that seem to be newer.
        let early = ledger.registry.documents(KnownToken.kind).value.map(\.name).filter {
            ledger.revocation(of: $0, cutoff: time) == nil
        }
        if !early.isEmpty { try await self.documents.putAll(early.map { Revocation(token: $0, time: time).document }) }
        try await self.put(Revocation(time: time).document)
        return try await self.ledger().tokens(now: .now())
    }

    // MARK: - Nodes

    /// - Parameter text: a node's UUID, or its name. A name stands for each id that the cluster knows under it.
    public func shutOut(_ text: String) async throws(ClusterError) -> [ListedShutOut] {
        let (ledger, status) = (try await self.ledger(), try await self.cluster.raftStatus())
        let servers = ServerHealth.all(status)
        let found = ledger.candidates(for: text, servers: servers.map(\.member), at: self.now, namesMax: Self.namesMax)
        if found.isEmpty { throw .refused(.notFound, Self.unknown(text, in: ledger)) }
        let new = found.filter { ledger.shutOut($0.nodeID) == nil }
        if new.isEmpty { return ledger.listed(found.compactMap { ledger.shutOut($0.nodeID) }, now: .now()) }
        if let text = await self.cluster.obstacle(toRemoving: new.map(\.nodeID)) {
            throw .refused(.conflict, text)
        }
        try await self.documents.putAll(new.map(\.document))
        return await self.afterRemoval(of: new, ledger).listed(new, now: .now())
    }

    /// Waits a little for the leader to remove servers. A server does not hear of its own removal.
    private func afterRemoval(of shutOuts: [ShutOut], _ before: Ledger) async -> Ledger {
        let others = shutOuts.filter { $0.role == .agent || $0.id != self.cluster.identity.nodeUUID }
        let end = SystemClock.now() + .seconds(5)
        while true {
            let registry = self.cluster.currentView?.registry ?? before.registry
            guard !others.allSatisfy({ registry.isRevoked($0.nodeID) }), SystemClock.now() < end,
                (try? await Task.sleep(nanoseconds: 50_000_000)) != nil
            else { return self.cluster.ledger(of: registry) }
        }
    }

    private static func unknown(_ text: String, in ledger: Ledger) -> String {
        guard NodeIdentity.isValid(name: text) else { return "this is neither the name nor the id of a node" }
        if ledger.registry.node(named: text).value != nil {
            return "node \(text) has no agent, and so no certificate: remove it with serai force-leave"
        }
        return
            "no node \(text) is known: serai members lists them. For a node that has left, name its id, which is in the "
            + "line \"Serai agent running\" of its log. Without the id, replace the cluster's key: serai cluster rotate-key"
    }

    /// - Parameter text: a node's UUID, or its name. A name stands for its latest shut-out, because an earlier machine of this
    ///   name may still be in the wrong hands.
    public func letIn(_ text: String) async throws(ClusterError) -> [ListedShutOut] {
        let ledger = try await self.ledger()
        let named = ledger.shutOuts.filter { [$0.id, $0.node.asciiLowercased].contains(text.asciiLowercased) }
        guard let latest = named.map(\.time).max() else {
            throw .refused(.notFound, "no such node is shut out: serai cluster shut-out -list shows them")
        }
        var lifted = named.filter { $0.time == latest }
        for position in lifted.indices { lifted[position].isLifted = true }
        let members = ServerHealth.all(try await self.cluster.raftStatus()).map(\.member)
        let returning = lifted.filter { server in
            server.address != nil && !members.contains { $0.id == server.nodeID.rawValue }
        }
        if let server = returning.first(where: { server in members.contains { $0.name == server.node } }) {
            throw .refused(
                .conflict, "another server has the name \(server.node) now, so the old one can't return")
        }
        // The server is added first. If that fails, the operator can repeat the command.
        for server in returning {
            var request = PeerRaftAdmin()
            (request.kind, request.nodeID) = (.add, server.nodeID.rawValue)
            (request.name, request.address) = (server.node, server.address ?? "")
            try await self.cluster.raftAdmin(request)
        }
        try await self.documents.putAll(lifted.map(\.document))
        return try await self.ledger().listed(lifted, now: .now())
    }
}

extension Ledger {
    /// Returns the records that would shut out the nodes with this name or UUID.
    public func candidates(for text: String, servers: [PeerMember], at time: UInt64, namesMax: Int) -> [ShutOut] {
        let wanted = self.registry.ownID(for: text).asciiLowercased
        let joins = self.all(Join.self)
        let entry = self.registry.node(named: text).value ?? self.registry.node(withID: wanted).value
        var known = servers.map { Newcomer(name: $0.name, id: NodeID($0.id), role: .server) }
        let serverIDs = Set(known.map(\.id))
        // A client can register a node with any id. Shutting out that node must not shut out a server.
        var others = joins.map(\.node) + self.shutOuts.map { Newcomer(name: $0.node, id: $0.nodeID, role: $0.role) }
        others += self.bindings.map { Newcomer(name: $0.name, id: $0.id, role: .agent) }
        if let entry, let id = NodeID(uuid: entry.id) {
            others.append(Newcomer(name: entry.name, id: id, role: .agent))
        }
        others += self.registry.revokedNodes.map { Newcomer(name: $0.name, id: $0.id, role: .server) }
        if let id = NodeID(uuid: wanted) { others.append(Newcomer(name: "", id: id, role: .agent)) }
        known += others.filter { !serverIDs.contains($0.id) }
        var seen: Set<String> = []
        let named = known.filter { [$0.id, $0.name.asciiLowercased].contains(wanted) && seen.insert($0.id).inserted }
        // Removed servers are refused anyway. They count only if nothing else has the name.
        let present = named.filter { node in
            NodeID(uuid: node.id).map { !self.registry.isRevoked($0) || self.shutOut($0) != nil } ?? false
        }
        return (present.isEmpty ? named : present).map { node in
            // The node may have another name by now.
            let rows = self.registry.node(withID: node.id).value.map { self.registry.services(onNode: $0.name) } ?? []
            let services = Set(rows.map(\.name).filter { $0 != "consul" && $0.utf8.count <= 256 })
            var used: Set<String> = []
            let own: [Join] = joins.filter { $0.node.id == node.id }.sorted { $0.time > $1.time }
            let tokens: [String] = own.map(\.token).filter { used.insert($0).inserted }
            return ShutOut(
                node: node.name, id: node.id, role: node.role,
                address: servers.first { NodeID($0.id).uuid == node.id }?.address, time: time,
                tokens: Array(tokens.prefix(namesMax)), services: Array(services.sorted().prefix(namesMax)))
        }
    }
}
