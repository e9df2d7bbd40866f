import Fairness
import NIOCore
import Synchronization

/// Checks all connections of one event loop at intervals. So a connection needs no timer of its own, which every answer
/// would have to reset.
final class IdleSweep {
    private let loop: any EventLoop
    private let interval: TimeAmount
    private var connections: [ObjectIdentifier: (connection: HTTPConnection, context: ChannelHandlerContext)] = [:]
    /// The same connections take turns here.
    let turns: LoopTurns
    private var isScheduled = false

    init(_ loop: any EventLoop, every interval: TimeAmount) {
        self.loop = loop
        self.turns = LoopTurns(loop)
        self.interval = interval
    }

    func add(_ connection: HTTPConnection, _ context: ChannelHandlerContext) {
        self.connections[ObjectIdentifier(connection)] = (connection, context)
        if !self.isScheduled { self.schedule() }
    }

    func remove(_ connection: HTTPConnection) { self.connections[ObjectIdentifier(connection)] = nil }

    private func schedule() {
        self.isScheduled = true
        let bound = NIOLoopBound(self, eventLoop: self.loop)
        self.loop.scheduleTask(in: self.interval) { bound.value.look() }
    }

    private func look() {
        self.isScheduled = false
        // Closed connections remove themselves.
        for (connection, context) in Array(self.connections.values) { connection.closeWhenOverdue(context) }
        if !self.connections.isEmpty { self.schedule() }
    }
}

/// One sweep for each event loop of a listener's connections.
final class IdleSweeps: Sendable {
    private let interval: TimeAmount
    private let all = Mutex<[ObjectIdentifier: NIOLoopBound<IdleSweep>]>([:])

    init(every interval: TimeAmount) { self.interval = interval }

    /// Call this on `loop`.
    func sweep(of loop: any EventLoop) -> IdleSweep {
        self.all.withLock { all in
            if let found = all[ObjectIdentifier(loop)] { return found }
            let made = NIOLoopBound(IdleSweep(loop, every: self.interval), eventLoop: loop)
            all[ObjectIdentifier(loop)] = made
            return made
        }.value
    }
}
