import Certificates
import Registry
import Units

/// Reads the records of one state, and decides by them who may join.
public struct Ledger: Sendable {
    let registry: Registry
    let pin: String?
    let servers: [NodeID: String]

    /// - Parameters:
    ///   - pin: the hash of the present CA. With it, lists show the tokens of former keys as ended.
    ///   - servers: the names of all members of Raft. Admitting a client agent needs them.
    public init(_ registry: Registry, pin: [UInt8]? = nil, servers: [NodeID: String] = [:]) {
        self.registry = registry
        self.servers = servers
        self.pin = pin.map(Hex.encode)
    }

    func all<Record: AdmissionRecord>(_ type: Record.Type) -> [Record] {
        self.registry.documents(Record.kind).value.compactMap { Record($0) }
    }

    func document<Record: AdmissionRecord>(_ type: Record.Type, _ name: String) -> Document? {
        self.registry.document(Record.kind, namedExactly: name).value
    }

    // MARK: - Revoked tokens

    /// All tokens that were made until this time are revoked. Times in the far future are ignored: they would overflow.
    var cutoff: UInt64? {
        self.registry.documents(Revocation.kind, withPrefix: Revocation.allPrefix)
            .compactMap { UInt64($0.name.dropFirst(Revocation.allPrefix.count)) }.filter { $0 < 1 << 47 }.max()
    }

    /// When the token was revoked. Nil if it was not. A record counts even if its body can't be read.
    func revocation(of id: String, cutoff: UInt64?) -> UInt64? {
        if let own = self.document(Revocation.self, id) { return Revocation(own)?.time ?? 0 }
        // Tokens of versions up to 0.3.0 don't say when they were made.
        return cutoff.flatMap { JoinToken.timeOfMaking(inID: id) ?? 0 <= $0 ? $0 : nil }
    }

    // MARK: - Nodes that are shut out

    /// The shut-outs that were not undone.
    public var shutOuts: [ShutOut] { self.all(ShutOut.self).filter { !$0.isLifted } }

    public func shutOut(_ id: NodeID) -> ShutOut? {
        ShutOut(self.document(ShutOut.self, id.uuid)).flatMap { $0.isLifted ? nil : $0 }
    }

    /// Why the certificate of this node is refused. Nil if it is not. Both sides log the text.
    public func refusal(ofNode name: String, id: NodeID) -> String? {
        guard self.registry.isRevoked(id) else { return nil }
        guard self.shutOut(id) != nil else { return "node \(name) (\(id)) was removed from the cluster" }
        return
            "node \(name) (\(id)) was shut out of the cluster by an operator. If that was a mistake, run serai cluster "
            + "shut-out -undo \(id.uuid) on another node. A rebuilt machine joins with an empty data directory and a new join token"
    }

    // MARK: - Joining

    /// The credential of a joining node. Its signature has been checked.
    public enum Proof: Sendable {
        case token(JoinTerms)
        case jwt(fingerprint: String)

        public var id: String {
            switch self {
            case .token(let terms): terms.id
            case .jwt(let fingerprint): fingerprint
            }
        }

        var isForOneName: Bool { if case .token(let terms) = self { terms.node != nil } else { true } }
    }

    public enum Step: Sendable, Equatable {
        case admit
        case refuse(String)
        /// Write the document if it still has this modify index. Then decide again, whether it was written or not.
        case write(Document, ifModifiedAt: UInt64)
    }

    /// A node is admitted only by a state that has its record. So whoever revokes a token sees all nodes that came in by it.
    public func step(forServer node: Newcomer, with proof: Proof, at time: UInt64) -> Step {
        if let text = self.refusal(of: node, with: proof) ?? self.conflict(ofServer: node) { return .refuse(text) }
        return self.record(node, with: proof, at: time)
    }

    /// Like `step(forServer:)`, for a client agent, whose id is bound to its key first. Each admission gets a record.
    /// - Parameters:
    ///   - isCertified: the agent has shown an earlier certificate for this id and key.
    ///   - time: the same for all steps of one admission.
    public func step(
        forAgent agent: NodeIdentity, key: KeyHash, with proof: Proof, isCertified: Bool = false, at time: UInt64
    ) -> Step {
        let node: Newcomer = .init(name: agent.name, id: agent.nodeID, role: .agent, key: key)
        let binding: NodeBinding = .init(id: agent.nodeID, name: agent.name, key: key)
        if let text = self.refusal(of: node, with: proof)
            ?? self.conflict(of: binding, key: key, with: proof, isCertified: isCertified)
        {
            return .refuse(text)
        }
        guard self.registry.hasDocuments else { return .admit }
        if let step = self.spend(proof, for: node) { return step }
        let bound: Document? = self.bindingDocument(of: agent.nodeID)
        if NodeBinding(bound) != binding { return .write(binding.document, ifModifiedAt: bound?.modifyIndex ?? 0) }
        var join: Join = .init(token: proof.id, node: node, time: time)
        if let first = self.document(Join.self, join.documentName), Join(first)?.time != time { join.isRepeated = true }
        return self.record(join)
    }

    private func refusal(of node: Newcomer, with proof: Proof) -> String? {
        if let id = NodeID(uuid: node.id), let text = self.refusal(ofNode: node.name, id: id) { return text }
        switch proof {
        case .jwt(let fingerprint):
            guard let owner = self.shutOuts.first(where: { $0.tokens.contains(fingerprint) }) else { return nil }
            return "node \(owner.node) has joined with this JWT, and was shut out of the cluster: get a new JWT"
        case .token(let terms):
            let advice = "make a new one with serai cluster token -role \(terms.role)"
            if self.revocation(of: terms.id, cutoff: self.cutoff) != nil {
                if self.document(Revocation.self, terms.id) != nil {
                    return "the join token \(terms.id) was revoked: \(advice)"
                }
                return
                    "the join token \(terms.id) was revoked together with all others: \(advice). If it is newer than that, "
                    + "it was made by version 0.3.0 or older, or on a machine whose clock is slow"
            }
            if let text = terms.refusal(ofName: node.name) { return text }
            guard terms.isForOneUse, let stored = self.document(KnownToken.self, terms.id) else { return nil }
            guard let known = KnownToken(stored) else {
                return "the join token \(terms.id) is for one use, and its record can't be read: \(advice)"
            }
            guard let spender = known.spender, spender != node else { return nil }
            return "the join token \(terms.id) is for one use, and node \(spender.name) has used it: \(advice)"
        }
    }

    /// The next write for a node that may join, or has joined.
    func record(_ node: Newcomer, with proof: Proof, at time: UInt64) -> Step {
        guard self.registry.hasDocuments else { return .admit }
        return self.spend(proof, for: node) ?? self.record(Join(token: proof.id, node: node, time: time))
    }

    private func record(_ join: Join) -> Step {
        self.document(Join.self, join.documentName) == nil ? .write(join.document, ifModifiedAt: 0) : .admit
    }

    /// Nil if the record of the token needs no change.
    private func spend(_ proof: Proof, for node: Newcomer) -> Step? {
        guard case .token(let terms) = proof else { return nil }
        let stored: Document? = self.document(KnownToken.self, terms.id)
        var known: KnownToken = KnownToken(stored) ?? KnownToken(terms: terms)
        let isSpentNow: Bool = terms.isForOneUse && known.spender == nil
        if isSpentNow { known.spender = node }
        return stored == nil || isSpentNow ? .write(known.document, ifModifiedAt: stored?.modifyIndex ?? 0) : nil
    }

    // MARK: - Old records

    /// How many joins, how many bindings, and how many tokens are kept before old ones go.
    public static let recordsMax = 50_000

    /// The oldest records beyond the limit of their sort. The first joins and the bindings of nodes in the catalog
    /// stay, and so do tokens that have not expired.
    public func surplus(of kind: String, now: UnixSeconds, limit: Int = Self.recordsMax) -> [Document] {
        let all: [Document] = self.registry.documents(kind).value
        return [false, true].flatMap { isBinding in
            self.surplus(in: all.filter { $0.name.hasPrefix(NodeBinding.prefix) == isBinding }, now: now, limit: limit)
        }
    }

    private func surplus(in all: [Document], now: UnixSeconds, limit: Int) -> [Document] {
        guard all.count > limit else { return [] }
        let needless = all.sorted { $0.modifyIndex < $1.modifyIndex }.lazy.filter { document in
            if let binding = NodeBinding(document) { return self.registry.node(withID: binding.id.uuid).value == nil }
            if let join = Join(document) {
                return join.isRepeated == true || self.registry.node(withID: join.node.id).value == nil
            }
            return KnownToken(document).map { $0.terms.expiry <= now.rawValue } ?? false
        }
        return Array(needless.prefix(all.count - limit))
    }
}
