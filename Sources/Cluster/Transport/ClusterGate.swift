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
        /// When its generation began; 0 if that is unknown.
        public let generationTime: UInt64
        let seen: NIODeadline
    }

    public let isDrill: Bool
    private let datacenter: String
    private let cluster: @Sendable () -> PeerCluster?
    /// The keys are the ids of their histories.
    private let sighted = Mutex<[UInt64: SecondCluster]>([:])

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

    func describe(in hello: inout PeerHello) {
        hello.isDrill = self.isDrill
        guard let cluster = self.cluster() else { return }
        hello.cluster = cluster
        hello.cluster.members = Array(cluster.members.prefix(Self.membersMax))
    }

    func isMember(_ id: NodeID) -> Bool { self.cluster()?.lists(id) == true }

    /// True if this cluster holds data, and the peer's was founded apart from it.
    func isUnrelated(to hello: PeerHello) -> Bool {
        guard let own = self.cluster(), !own.isEmpty, own.founding != 0 else { return false }
        return hello.cluster.founding != 0 && hello.cluster.founding != own.founding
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

    private func note(_ hello: PeerHello, beside own: PeerCluster) {
        let servers: [Member] = hello.cluster.members.prefix(Self.membersMax)
            .filter { NodeIdentity.isValid(name: $0.name) && (try? PeerAddress($0.address)) != nil }
            .map { Member(id: NodeID($0.id), name: $0.name, address: $0.address) }
        let history: UInt64 = hello.cluster.history
        self.sighted.withLock { sighted in
            sighted.makeRoom(for: history, within: Self.sightedMax) { $0.seen }
            sighted[history] = SecondCluster(
                servers: servers, isRelated: hello.cluster.founding == own.founding,
                isOlder: hello.cluster.ageNs > own.ageNs,
                generationTime: max(Generation(hello.generation)?.time ?? 0, sighted[history]?.generationTime ?? 0),
                seen: .now())
        }
    }
}

/// Each gate belongs to one node.
extension ClusterGate: Equatable {
    public static func == (left: ClusterGate, right: ClusterGate) -> Bool { left === right }
}

extension PeerCluster {
    fileprivate func lists(_ id: NodeID) -> Bool { self.members.contains { $0.id == id.rawValue } }

    /// True if both take writes, in different histories.
    fileprivate func isBeside(_ other: PeerCluster) -> Bool {
        self.isLed && other.isLed && self.history != 0 && other.history != 0 && self.history != other.history
    }
}
