import Certificates
import NIOCore
import Protocol
import SwiftProtobuf
import Synchronization
import Units

/// Keeps a copy of a data directory from acting as its original. Both have the same key, so each process draws an id of its own.
///
/// Of two processes with one node id, the *senior* is the one that a peer has accepted first. A server refuses the junior only if the
/// senior answers a ping after the junior's greeting. So a node that has restarted or moved is never taken for a copy. A refused
/// process stays out until it ends. Otherwise it would take over at the next restart of its original.
///
/// A server without a leader may have been removed, and an agent can't know that. So such a server only sends an agent to another one.
public final class IdentityGuard: Sendable {
    /// Asks the other servers for `original(of:)`.
    public typealias Search = @Sendable (PeerOriginalQuestion) async -> String?

    /// One accepted connection.
    struct Connection: Sendable {
        let node: NodeIdentity
        /// The same for a node and its copies: see `AcceptorHandler.holder(of:)`.
        let holder: NodeID
        let process: PeerProcess
        let greeted: NIODeadline = .now()
        /// Closes the connection if no response comes in time. A peer that lives connects again, and is then compared once more.
        let ping: @Sendable () -> EventLoopFuture<Bool>
        let refuse: @Sendable (NodeRefusal) -> Void

        var acceptedMs: UInt64 {
            min(self.process.acceptedMs, 1 << 50) + IdentityGuard.milliseconds(since: self.greeted)
        }

        func isSenior(to other: PeerProcess) -> Bool {
            if other.acceptedMs == 0 { return true }
            // The server in use has acknowledged entries. The other may have grown old among copies in a closed network.
            if self.node.role == .server, IdentityGuard.milliseconds(since: self.greeted) > IdentityGuard.closeMs {
                return true
            }
            let (own, theirs): (UInt64, UInt64) = (self.acceptedMs, other.acceptedMs)
            return max(own, theirs) - min(own, theirs) < IdentityGuard.closeMs
                ? self.process.id < other.id : own > theirs
        }
    }

    private struct State {
        var acceptedAt: NIODeadline?
        var refusal: NodeRefusal?
        var connections: [NodeID: [UInt64: Connection]] = [:]
        var copies: [Connection] = []
        var search: Search?
        var nextNotice: NIODeadline = .distantPast
        var pingObserver: (@Sendable () -> Void)?
    }

    public static let pingTimeout: Nanoseconds = .milliseconds(700)
    /// Servers may disagree about ages that are so close, because messages take time.
    private static let closeMs: UInt64 = 2000
    /// A node needs two, and two more while it replaces them. Each comparison visits all of its node.
    private static let connectionsMax: Int = 32
    private static let copiesMax: Int = 16
    private static let copyMemory: TimeAmount = .hours(1)

    private let id: UInt64 = .random(in: 1 ... .max)
    private let host: String
    let advice: String
    private let hasLeader: @Sendable () -> Bool
    private let state: Mutex<State> = Mutex(State())

    /// - Parameters:
    ///   - advice: what this process logs if it is a copy.
    ///   - hasLeader: only a server is asked.
    public init(host: String, advice: String, hasLeader: @escaping @Sendable () -> Bool = { true }) {
        self.host = host
        self.advice = advice
        self.hasLeader = hasLeader
    }

    private static func milliseconds(since time: NIODeadline) -> UInt64 {
        UInt64(clamping: (.now() - time).nanoseconds / 1_000_000) + 1
    }

    // MARK: - This process

    /// Not nil if this process is a copy.
    public var refusal: NodeRefusal? { self.state.withLock { $0.refusal } }

    var process: PeerProcess {
        .with {
            ($0.id, $0.host) = (self.id, self.host)
            $0.acceptedMs = self.state.withLock { $0.acceptedAt }.map(Self.milliseconds) ?? 0
        }
    }

    /// `observer` is called on an event loop when a server has met a copy of this node, at most once a second.
    public func observePings(_ observer: @escaping @Sendable () -> Void) {
        self.state.withLock { $0.pingObserver = observer }
    }

    func notePing() {
        let observer: (@Sendable () -> Void)? = self.state.withLock { state in
            guard state.nextNotice <= .now() else { return nil }
            state.nextNotice = .now() + .seconds(1)
            return state.pingObserver
        }
        observer?()
    }

    func noteAccepted() { self.state.withLock { $0.acceptedAt = $0.acceptedAt ?? .now() } }

    /// - Returns: true the first time.
    func giveUp(after refusal: NodeRefusal) -> Bool {
        self.state.withLock { exchange(&$0.refusal, with: refusal) == nil }
    }

    // MARK: - The peers of a server

    /// Nil ends the use of the last one.
    public func use(_ search: Search?) { self.state.withLock { $0.search = search } }

    /// The copies that this server has refused in the last hour, unless their machines have returned since.
    public var refusedCopies: [(name: String, host: String)] {
        self.state.withLock { $0.copies }.filter { .now() - $0.greeted < Self.copyMemory }
            .map { ($0.node.name, $0.process.host) }
    }

    private func rivals(of process: PeerProcess, as node: NodeID) -> [Connection] {
        self.state.withLock { $0.connections[node] }?.values.filter { $0.process.id != process.id } ?? []
    }

    func knowsSenior(of process: PeerProcess, as node: NodeID) -> Bool {
        process.id != 0 && self.rivals(of: process, as: node).contains { $0.isSenior(to: process) }
    }

    /// A new client agent waits, because its original may use another server. A change of servers must not wait for a silent one.
    func mustWait(_ peer: Connection) -> Bool {
        peer.node.role == .agent && peer.process.acceptedMs == 0
            || self.knowsSenior(of: peer.process, as: peer.holder)
    }

    /// Decides about a peer with this server's own id. A copy calls its former address when it starts.
    func refusal(ofTwin peer: Connection) -> NodeRefusal? {
        guard peer.process.id != self.id, peer.process.acceptedMs <= min(self.process.acceptedMs, Self.closeMs) else {
            return nil
        }
        return self.refusal(of: peer, original: self.host)
    }

    func isFull(for node: NodeID) -> Bool {
        self.state.withLock { $0.connections[node]?.count ?? 0 } >= Self.connectionsMax
    }

    /// Adds an accepted connection. The first one of a process is compared in the background, also after a wait: a rival may have
    /// waited at the same time.
    func add(_ peer: Connection, number: UInt64) {
        self.noteAccepted()
        let isKnown: Bool = self.state.withLock { state in
            defer { state.connections[peer.holder, default: [:]][number] = peer }
            return state.connections[peer.holder]?.values.contains { $0.process.id == peer.process.id } == true
        }
        if !isKnown { self.compareLater(peer, wakesJuniors: true) }
    }

    func remove(_ number: UInt64, of node: NodeID) {
        self.state.withLock { state in
            state.connections[node]?[number] = nil
            if state.connections[node]?.isEmpty == true { state.connections[node] = nil }
        }
    }

    private func compareLater(_ peer: Connection, wakesJuniors: Bool) {
        Task {
            if let refusal = await self.compare(peer, acceptedMs: peer.acceptedMs, wakesJuniors: wakesJuniors) {
                peer.refuse(refusal)
            }
        }
    }

    /// Nil if no senior of the peer answers.
    func compare(_ peer: Connection, acceptedMs: UInt64, wakesJuniors: Bool) async -> NodeRefusal? {
        let question: PeerOriginalQuestion = .with {
            ($0.nodeID, $0.process, $0.wakesJuniors) = (peer.holder.rawValue, peer.process, wakesJuniors)
            $0.process.acceptedMs = acceptedMs
        }
        // Each server has connections from all others.
        let search: Search? = peer.node.role == .agent ? self.state.withLock { $0.search } : nil
        async let elsewhere: String? = search?(question)
        if let host = await self.original(of: question) { return self.refusal(of: peer, original: host) }
        return await elsewhere.map { self.refusal(of: peer, original: $0) }
    }

    /// The host of a senior that answers this server now.
    public func original(of question: PeerOriginalQuestion) async -> String? {
        let process: PeerProcess = question.process
        self.state.withLock { $0.copies.removeAll { $0.process.host == process.host && $0.process.id != process.id } }
        var pings: [(host: String, answers: EventLoopFuture<Bool>)] = []
        for rival in self.rivals(of: process, as: NodeID(question.nodeID)) {
            if rival.isSenior(to: process) {
                pings.append((rival.process.host, rival.ping()))
            } else if question.wakesJuniors {
                // The question may be old, and its process dead. So the junior gets a comparison of its own.
                self.compareLater(rival, wakesJuniors: false)
            }
        }
        for ping in pings where (try? await ping.answers.get()) == true { return ping.host }
        return nil
    }

    private func refusal(of copy: Connection, original host: String) -> NodeRefusal {
        if copy.node.role == .agent, !self.hasLeader() {
            return NodeRefusal(
                .unable,
                "this server has no leader, and \(copy.node.name) at \(copy.process.host) may be a copy of the node at \(host)"
            )
        }
        self.state.withLock { state in
            state.copies = state.copies.filter { $0.process.id != copy.process.id }.suffix(Self.copiesMax - 1) + [copy]
        }
        return NodeRefusal(
            .copy,
            "\(copy.node.name) at \(copy.process.host) has a copy of the data directory of the node at \(host), which still "
                + "runs. Run serai doctor on the copy")
    }
}

/// Each guard belongs to one node.
extension IdentityGuard: Equatable {
    public static func == (left: IdentityGuard, right: IdentityGuard) -> Bool { left === right }
}
