import Certificates
import NIOCore
import Protocol
import Raft
import Synchronization
import Units

/// Keeps apart the nodes that share a key but no cluster: a drill and production, two datacenters, or two quorums.
/// It stops no node, and remembers the servers of a second cluster for the operator.
public final class ClusterGate: Sendable {
    /// Another cluster that has this one's key, and a leader.
    public struct SecondCluster: Sendable {
        public let servers: [Member]
        /// True if both come from one founding, so that one is a restored or recovered copy of the other.
        public let isRelated: Bool
        public let isOlder: Bool
        public let generation: Generation?
        let isEmpty: Bool
        let seen: NIODeadline
    }

    public let isDrill: Bool
    private let datacenter: String
    private let cluster: @Sendable () -> PeerCluster?
    /// The keys are the ids of their histories.
    private let sighted = Mutex<[UInt64: SecondCluster]>([:])
    private let lastApart: Mutex<(server: Member, isLed: Bool, seen: NIODeadline)?> = Mutex(nil)

    private static let sightedMax: Int = 4
    private static let memory: TimeAmount = .seconds(15)
    /// The first frame is small.
    private static let membersMax: Int = 9

    /// - Parameter cluster: describes a server's cluster; nil on a client agent. It must return quickly.
    public init(datacenter: String, isDrill: Bool, cluster: @escaping @Sendable () -> PeerCluster? = { nil }) {
        (self.datacenter, self.isDrill, self.cluster) = (datacenter, isDrill, cluster)
    }

    /// The clusters that were seen in the last seconds.
    public var secondClusters: [SecondCluster] {
        let own: UInt64? = self.cluster()?.history
        return self.sighted.withLock { $0 }.filter { $0.key != own && $0.value.seen + Self.memory > .now() }
            .sorted { $0.key < $1.key }.map(\.value)
    }

    /// True if this cluster is empty, and a second one has data. This one was then founded by mistake.
    public var isEmptyBesideData: Bool {
        // Each lease asks, and usually nothing was ever sighted.
        if self.sighted.withLock({ $0.isEmpty }) { return false }
        return self.secondClusters.contains { !$0.isEmpty } && self.cluster()?.isEmpty == true
    }

    /// New servers have founded a cluster, and an old one without a quorum may hold the last copy of the data. On either side,
    /// this is a server of the other one.
    public var serverApart: (server: Member, isLed: Bool)? {
        guard let apart = self.lastApart.withLock({ $0 }), apart.seen + Self.memory > .now(),
            self.cluster()?.isLed != apart.isLed
        else { return nil }
        return (apart.server, apart.isLed)
    }

    func describe(in hello: inout PeerHello) {
        hello.isDrill = self.isDrill
        guard let cluster = self.cluster() else { return }
        hello.cluster = cluster
        hello.cluster.members = Array(cluster.members.prefix(Self.membersMax))
    }

    /// This server and the others of its configuration, also if it has stopped for another generation.
    public var members: [Member] {
        (self.cluster()?.members ?? []).map { Member(id: NodeID($0.id), name: $0.name, address: $0.address) }
    }

    /// This comes before all other checks, so that nothing in the greeting of a drill has an effect.
    func drillComplaint(about hello: PeerHello, of peer: NodeIdentity, own: NodeIdentity) -> NodeRefusal? {
        // A command names no datacenter, and does not know the settings of its node.
        guard hello.isDrill != self.isDrill, hello.hasCluster || !hello.datacenter.isEmpty else { return nil }
        let (drill, other): (String, String) = self.isDrill ? (own.name, peer.name) : (peer.name, own.name)
        return Self.refusal(betweenDrill: drill, and: other)
    }

    public static func refusal(betweenDrill drill: String, and other: String) -> NodeRefusal {
        NodeRefusal(
            .other,
            "\(drill) is part of a drill, and \(other) is not: set drill = true on all nodes of the drill, and on no other"
        )
    }

    /// Compares two servers by a greeting or a refusal, and notes a second cluster. Both sides log the text.
    @discardableResult
    func compare(_ hello: PeerHello, of peer: NodeIdentity, own: NodeIdentity) -> NodeRefusal? {
        guard peer.role == .server, let cluster = self.cluster() else { return nil }
        let (isMember, isListed): (Bool, Bool) = (cluster.lists(peer.nodeID), hello.cluster.lists(own.nodeID))
        if !(isMember && isListed), cluster.isBeside(hello.cluster) {
            self.note(hello, beside: cluster)
            return Self.refusal(betweenClustersOf: own.name, and: peer.name)
        }
        if cluster.isStranded(beside: hello.cluster) || hello.cluster.isStranded(beside: cluster),
            let server = Self.servers(in: hello).first(where: { $0.id == peer.nodeID })
        {
            self.lastApart.withLock { $0 = (server, hello.cluster.isLed, .now()) }
        }
        // Members stay together, so that an upgrade stops none, and a datacenter can be renamed one server at a time.
        guard !isMember, !isListed, !hello.datacenter.isEmpty, hello.datacenter != self.datacenter else { return nil }
        return NodeRefusal(
            .otherCluster,
            "server \(peer.name) has the datacenter '\(hello.datacenter.prefix(128))', but \(own.name) has "
                + "'\(self.datacenter)': set the same datacenter on all nodes")
    }

    static func refusal(betweenClustersOf one: String, and other: String) -> NodeRefusal {
        NodeRefusal(
            .otherCluster, "\(one) and \(other) belong to two clusters with the same key: serai doctor says what to do")
    }

    private static func servers(in hello: PeerHello) -> [Member] {
        hello.cluster.members.prefix(Self.membersMax)
            .filter { NodeIdentity.isValid(name: $0.name) && (try? PeerAddress($0.address)) != nil }
            .map { Member(id: NodeID($0.id), name: $0.name, address: $0.address) }
    }

    private func note(_ hello: PeerHello, beside own: PeerCluster) {
        let history: UInt64 = hello.cluster.history
        self.sighted.withLock { sighted in
            sighted.makeRoom(for: history, within: Self.sightedMax) { $0.seen }
            sighted[history] = SecondCluster(
                servers: Self.servers(in: hello), isRelated: hello.cluster.founding == own.founding,
                isOlder: hello.cluster.ageNs > own.ageNs,
                generation: Generation(hello.generation) ?? sighted[history]?.generation,
                isEmpty: hello.cluster.isEmpty, seen: .now())
        }
    }
}

/// Each gate belongs to one node.
extension ClusterGate: Equatable {
    public static func == (left: ClusterGate, right: ClusterGate) -> Bool { left === right }
}

extension PeerCluster {
    fileprivate func lists(_ id: NodeID) -> Bool { self.members.contains { $0.id == id.rawValue } }

    /// A server that has started without a quorum may not know its founding id.
    fileprivate func isStranded(beside other: PeerCluster) -> Bool {
        guard !self.isLed, other.isLed, !self.members.isEmpty,
            !self.members.contains(where: { other.lists(NodeID($0.id)) })
        else { return false }
        return self.founding == 0 ? other.isEmpty : other.founding != 0 && other.founding != self.founding
    }

    /// True if both take writes, in different histories.
    fileprivate func isBeside(_ other: PeerCluster) -> Bool {
        self.isLed && other.isLed && self.history != 0 && other.history != 0 && self.history != other.history
    }
}
