import Certificates
import ClusterAPI
import Logging
import Registry
import Units

/// Why a node may not join.
public struct JoinRefusal: Error, Sendable, Equatable {
    /// `.denied` if it is final. `.unavailable` if the node should ask again; the text then begins with `this server`.
    public var kind: FailureKind
    public var text: String

    public init(kind: FailureKind = .denied, _ text: String) {
        self.kind = kind
        self.text = text
    }
}

/// Carries out on a server what `Ledger` decides about a node that wants to join. It needs a leader, because no other server
/// can be sure that a token is not revoked.
public struct Gate: Sendable {
    private let cluster: any ServerAPI
    private let servers: [NodeID: String]
    private let logger: Logger

    /// The timeout for each read and each write. A node waits 10 s for its answer.
    private static let timeout = Nanoseconds.seconds(3)
    /// Three writes, a change of the feature level, a lost race and the last read.
    private static let stepsMax = 7

    /// - Parameter servers: the names of all members of Raft.
    public init(_ cluster: any ServerAPI, servers: [NodeID: String], logger: Logger) {
        (self.cluster, self.servers, self.logger) = (cluster, servers, logger)
    }

    /// Returns when the agent may join and the cluster has recorded that. The same agent may ask again.
    public func admit(agent: NodeIdentity, key: KeyHash, with proof: Ledger.Proof, isCertified: Bool = false)
        async throws(JoinRefusal)
    {
        let node: Newcomer = .init(name: agent.name, id: agent.nodeID, role: .agent, key: key)
        try await self.admit(node, with: proof) {
            $0.step(forAgent: agent, key: key, with: proof, isCertified: isCertified, at: $1)
        }
    }

    /// Returns when the server may join and the cluster has recorded that. The same server may ask again.
    public func admit(server: Newcomer, with terms: JoinTerms) async throws(JoinRefusal) {
        try await self.admit(server, with: .token(terms)) { $0.step(forServer: server, with: .token(terms), at: $1) }
    }

    private func admit(
        _ node: Newcomer, with proof: Ledger.Proof, _ decide: (Ledger, UInt64) -> Ledger.Step
    ) async throws(JoinRefusal) {
        if case .token(let terms) = proof, terms.isForOneUse {
            do throws(ClusterError) {
                // Below the base level, the use might not be recorded, or not outlast a restore.
                try await self.documents(node).prepareServers()
            } catch {
                throw Self.refusal(error)
            }
        }
        if try await self.follow(node, decide) { return }
        Task { await self.recordLater(node, with: proof) }
    }

    /// A new cluster stores records only when all its servers have introduced themselves. Gives up after two minutes.
    private func recordLater(_ node: Newcomer, with proof: Ledger.Proof) async {
        for _ in 0..<120 {
            guard (try? await Task.sleep(nanoseconds: 1_000_000_000)) != nil else { return }
            guard self.cluster.currentView?.registry.hasDocuments == true else { continue }
            if (try? await self.follow(node, { $0.record(node, with: proof, at: $1) })) == true { return }
        }
        self.logger.warning(
            "serai cluster list-tokens will not show a join: it could not be stored",
            metadata: ["name": "\(node.name)"])
    }

    /// Records the token of a server that is a member already, such as one of those that have created the cluster.
    public func record(_ node: Newcomer, with terms: JoinTerms) async throws(JoinRefusal) {
        guard try await self.follow(node, { $0.record(node, with: .token(terms), at: $1) }) else {
            return await self.recordLater(node, with: .token(terms))
        }
    }

    /// - Returns: false if the cluster can't store records yet.
    private func follow(_ node: Newcomer, _ decide: (Ledger, UInt64) -> Ledger.Step) async throws(JoinRefusal) -> Bool {
        let time: UInt64 = SystemClock.wallTime() / 1_000_000
        for _ in 0..<Self.stepsMax {
            let (step, ledger): (Ledger.Step, Ledger)
            do throws(ClusterError) {
                ledger = Ledger(try await self.state(), servers: self.servers)
                step = decide(ledger, time)
                if case .write(let document, let index) = step {
                    _ = try await self.documents(node).put(document, ifModifiedAt: index)
                }
            } catch {
                throw Self.refusal(error)
            }
            switch step {
            case .admit: return ledger.registry.hasDocuments
            case .refuse(let text): throw JoinRefusal(text)
            case .write: continue
            }
        }
        throw JoinRefusal(kind: .unavailable, "this server could not record the join")
    }

    /// A new cluster can store records a moment after its first election.
    private func state() async throws(ClusterError) -> Registry {
        let end = SystemClock.now() + .seconds(2)
        while true {
            let registry = try await self.cluster.view(.default, timeout: Self.timeout).registry
            guard registry.featureLevel == 0, SystemClock.now() < end,
                (try? await Task.sleep(nanoseconds: 20_000_000)) != nil
            else { return registry }
        }
    }

    private func documents(_ node: Newcomer) -> DocumentStore {
        DocumentStore(self.cluster, by: node.name, readTimeout: Self.timeout, writeTimeout: Self.timeout)
    }

    private static func refusal(_ error: ClusterError) -> JoinRefusal {
        JoinRefusal(
            kind: .unavailable,
            error == .noLeader ? "this server has no leader" : "this server can't admit a node now: \(error)")
    }
}
