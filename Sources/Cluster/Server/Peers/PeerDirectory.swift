import Certificates
import ClusterAPI
import Raft
import Synchronization
import Transport
import Units

/// The addresses of the other servers by id. A server introduces itself on each connection, and its certificate proves
/// its identity. The configuration contains the address a moment later, when the leader has written it.
public final class PeerDirectory: Sendable {
    private struct State {
        /// The feature level of each server.
        var levels: [NodeID: UInt32] = [:]
        /// The address that each server last reported.
        var said: [NodeID: String] = [:]
        /// Addresses that take precedence over the configuration.
        var moved: [NodeID: String] = [:]
        /// The servers that have introduced themselves since the last call of `follow`.
        var fresh: Set<NodeID> = []
        var configured: [NodeID: String] = [:]
        /// The time of the last connection to each server.
        var reached: [NodeID: Instant] = [:]
        /// The time of the last call from each server.
        var called: [NodeID: Instant] = [:]

        mutating func forget(_ id: NodeID) {
            (self.levels[id], self.said[id], self.moved[id]) = (nil, nil, nil)
            (self.configured[id], self.reached[id], self.called[id]) = (nil, nil, nil)
        }
    }

    /// So many servers that are no members are remembered. Each search calls them all.
    private static let formerMax: Int = 32

    private let state = Mutex(State())
    private let start = SystemClock.now()

    public init() {}

    /// - Returns: the server's previous address if it has changed.
    @discardableResult
    public func introduce(_ id: NodeID, at address: String, level: UInt32) -> String? {
        self.state.withLock { state in
            let before = state.moved[id] ?? state.configured[id]
            state.levels[id] = level
            state.said[id] = address
            state.moved[id] = address
            state.fresh.insert(id)
            return before == address ? nil : before
        }
    }

    /// Notes the address of the other end of a connection, if it is a server.
    @discardableResult
    func introduce(_ peer: RemotePeer) -> String? {
        guard peer.identity.role == .server, !peer.rpcAddress.isEmpty else { return nil }
        return self.introduce(peer.identity.nodeID, at: peer.rpcAddress, level: peer.featureLevel)
    }

    /// The server still answers at the address that it last reported, whatever the configuration says.
    func confirm(_ id: NodeID) {
        self.state.withLock { state in
            guard let said = state.said[id] else { return }
            state.moved[id] = said
            state.fresh.insert(id)
        }
    }

    /// Applies addresses from the configuration that are newer than what the servers reported. Call this often.
    public func follow(_ configuration: Configuration) {
        let members = configuration.allMembers
        self.state.withLock { state in
            for member in members where state.configured[member.id] != member.address {
                let isNews = state.configured.updateValue(member.address, forKey: member.id) != nil
                if isNews, !state.fresh.contains(member.id) { state.moved[member.id] = nil }
            }
            state.fresh.removeAll()
            guard max(state.configured.count, state.said.count) > members.count + Self.formerMax else { return }
            let former: Set<NodeID> = Set(state.configured.keys).union(state.said.keys).subtracting(members.map(\.id))
            let byContact: [(Instant, NodeID)] = former.map {
                (max(state.reached[$0] ?? .start, state.called[$0] ?? .start), $0)
            }
            for (_, id) in byContact.sorted(by: <).dropLast(Self.formerMax) { state.forget(id) }
        }
    }

    /// Nil when the address is unknown or is the one in the configuration.
    public func address(of id: NodeID) -> String? { self.state.withLock { $0.moved[id] } }

    func reached(_ id: NodeID, at now: Instant) { self.state.withLock { $0.reached[id] = now } }

    func called(by id: NodeID, at now: Instant) { self.state.withLock { $0.called[id] = now } }

    func lastCall(from id: NodeID) -> Instant? { self.state.withLock { $0.called[id] } }

    /// The time since this process last had a connection to the server, or since its start.
    func silence(of id: NodeID, at now: Instant) -> Nanoseconds {
        now.since(self.state.withLock { $0.reached[id] } ?? self.start)
    }

    /// Nil when the server has not introduced itself yet.
    func featureLevel(of id: NodeID) -> UInt32? { self.state.withLock { $0.levels[id] } }

    /// All addresses at which the remembered servers were reported, because a missing one may return there.
    public var addresses: [String] {
        self.state.withLock { state in
            Set([state.said, state.configured, state.moved].flatMap(\.values)).sorted()
        }
    }
}
