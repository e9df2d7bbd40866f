import Certificates
import Protocol
import Raft
import Replica
import Storage
import SwiftProtobuf
import Transport
import Units

/// What a remaining server holds, as far as that can be trusted.
public struct Survivor: Codable, Sendable {
    public struct Peer: Codable, Sendable {
        public var id: UInt64
        public var name: String
        public var address: String
    }

    public var id: UInt64
    public var name: String
    /// The server's data directory, or the address at which it has answered.
    public var place: String
    public var cluster: String
    public var lastTerm: UInt64
    public var lastIndex: UInt64
    /// What is wrong with its log; nil if nothing is.
    public var damage: String?
    /// Set if a missing or damaged snapshot costs the entries up to this one.
    public var lostWithSnapshot: UInt64?
    /// The leader that it knows; 0 for none.
    public var leader: UInt64 = 0
    /// The server's configuration. `quorums` has the voters, and during a change also the former voters.
    public var members: [Peer]
    public var quorums: [[UInt64]]
    /// Nil for a stopped server.
    public var configurationIndex: UInt64?

    public init(
        id: NodeID, place: String, cluster: String, configuration: Configuration, lastTerm: Term, lastIndex: LogIndex,
        damage: String?
    ) {
        self.id = id.rawValue
        self.name = configuration.member(id)?.name ?? id.uuid
        self.place = place
        self.cluster = cluster
        self.lastTerm = lastTerm.rawValue
        self.lastIndex = lastIndex.rawValue
        self.damage = damage
        self.members = configuration.allMembers.map { Peer(id: $0.id.rawValue, name: $0.name, address: $0.address) }
        self.quorums = [configuration.voters, configuration.outgoing].compactMap { $0?.map(\.id.rawValue) }
    }

    public init(_ status: PeerRaftStatus, id: NodeID, place: String, cluster: String) {
        self.init(
            id: id, place: place, cluster: cluster, configuration: status.configuration.configuration,
            lastTerm: Term(status.lastTerm), lastIndex: LogIndex(status.lastIndex),
            damage: status.quarantined ? "it has lost entries and has not caught up" : nil)
        (self.leader, self.configurationIndex) = (status.leader, status.configurationIndex)
    }

    /// A stopped server, as its next start would find it.
    public init(_ found: Recovery, id: NodeID, place: String, cluster: String) {
        let restored: RestoredState = found.restored
        self.init(
            id: id, place: place, cluster: cluster, configuration: restored.newestConfiguration ?? .empty,
            lastTerm: restored.lastTerm, lastIndex: restored.lastIndex,
            damage: restored.quarantinedUntil.map {
                "damaged: " + (found.findings.first ?? "it lost entries before and has not caught up (entry \($0))")
            })
        if found.lacksSnapshot { self.lostWithSnapshot = restored.quarantinedUntil?.rawValue }
    }

    /// Compares logs by Raft's election rule (Raft dissertation §3.6.1).
    public func isBehind(_ other: Survivor) -> Bool {
        (self.lastTerm, self.lastIndex) < (other.lastTerm, other.lastIndex)
    }
}

/// What the other servers say of themselves.
public struct Survey: Codable, Sendable {
    /// The servers that answer and have a log of the same generation.
    public var servers: [Survivor] = []
    /// True if a server says that the one who asks was removed from the cluster.
    public var isRemoved = false
    /// The addresses at which a server runs, but refuses the one who asks, is refused by it, or is too busy.
    public var refusing: [String] = []
    /// The addresses at which a server is from before a recovery, or has a key that was replaced.
    public var outdated: [String] = []

    public init() {}

    /// The leader, if a quorum of those that have answered follows it.
    public var leaderWithQuorum: Survivor? {
        self.servers.first { leader in
            let following: [UInt64] = self.servers.filter { $0.leader == leader.id && $0.damage == nil }.map(\.id)
            return leader.leader == leader.id
                && leader.quorums.allSatisfy { 2 * $0.count(where: following.contains) > $0.count }
        }
    }

    /// Asks all addresses at the same time, for at most 3 s. The connections stay in the pool.
    public init(of addresses: [String], through pool: PeerPool) async {
        let answers = await withTaskGroup(of: Survey.self) { group in
            for address in Set(addresses) { group.addTask { await Self.ask(address, pool) } }
            return await group.reduce(into: [Survey]()) { $0.append($1) }
        }
        var seen: Set<UInt64> = []
        self.servers = answers.flatMap(\.servers).filter { seen.insert($0.id).inserted }.sorted { $0.name < $1.name }
        self.isRemoved = answers.contains(where: \.isRemoved)
        self.refusing = answers.flatMap(\.refusing).sorted()
        self.outdated = answers.flatMap(\.outdated).sorted()
    }

    /// A server that is too busy to tell about its log still runs. It names the members without asking its replica.
    private static func ask(_ address: String, _ pool: PeerPool) async -> Survey {
        let question: PeerRequest = .with { $0.status = PeerStatus() }
        async let status: PeerResponse? = try? pool.connection(to: address).call(question, timeout: .seconds(3))
        var survey: Survey = await Self.askForLog(address, pool)
        if await status?.status.peers.isEmpty == false, survey.servers.isEmpty { survey.refusing = [address] }
        return survey
    }

    private static func askForLog(_ address: String, _ pool: PeerPool) async -> Survey {
        var (request, survey) = (PeerRequest(), Survey())
        request.raftAdmin.kind = .list
        do throws(TransportError) {
            let connection = try pool.connection(to: address)
            let response = try await connection.call(request, timeout: .seconds(3))
            if case .raftStatus(let status) = response.kind, !status.configuration.voters.isEmpty || status.quarantined,
                let identity = connection.remote?.identity
            {
                survey.servers = [Survivor(status, id: identity.nodeID, place: address, cluster: identity.clusterID)]
                // A server that has lost its whole log finds no name in it.
                survey.servers[0].name = identity.name
            }
        } catch {
            if case .refused(_, _, let code) = error {
                survey.refusing = [address]
                survey.isRemoved = [.removed, .outlived, .mayReturn].contains(code)
                if code == .serverBeforeRecovery || code == .serverOldKey { survey.outdated = [address] }
            } else if case .unreachable(_, _, .node) = error {
                survey.refusing = [address]
            }
        }
        return survey
    }
}

/// A server's own log, and what it has heard of the others.
public struct Situation: Codable, Sendable {
    /// Nil for a running server that has no log, or is superseded.
    public var own: Survivor?
    public var survey = Survey()
    /// The recovery that has superseded this server, in words.
    public var successor: String?

    public init(own: Survivor?, survey: Survey = Survey(), successor: String? = nil) {
        self.own = own
        self.survey = survey
        self.successor = successor
    }
}
