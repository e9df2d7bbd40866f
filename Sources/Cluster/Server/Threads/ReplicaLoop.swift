import ClusterAPI
import Fairness
import Logging
import NIOCore
import NIOPosix
import NodeParts
import Protocol
import Raft
import RaftRecovery
import Registry
import Replica
import Synchronization
import Threads
import Transport
import Units

/// The thread around the replica. It takes all events, lets the replica process them, writes once, and carries out the
/// replica's directives. It makes no decisions that depend on the protocol's state.
///
/// While the thread sleeps, the thread that brings light work takes the turn itself: see `serve`.
final class ReplicaLoop: Sendable {
    let inbox: Inbox<LoopItem>
    let published: Mutex<Published>
    let watches: WatchHub
    private let logger: Logger
    private let running = Atomic(false)
    private let wakeIsDue = Atomic(false)
    /// Raft does not rely on a wake-up that an event loop of clients has scheduled.
    private let raftWakeIsDue: Atomic<Bool> = Atomic(false)
    private let shares = InboxShares()
    /// The elections since the start in which this server was a candidate, and those that it won.
    let campaigns = Atomic<UInt64>(0)
    let victories = Atomic<UInt64>(0)
    /// The replica held this state when the thread ended.
    let lastState: Mutex<HeldState?> = Mutex(nil)
    private let tuning: Mutex<ReplicaInput?> = Mutex(nil)
    /// Nil unless the thread runs.
    private let current: Mutex<LoopState?> = Mutex(nil)

    /// True from `start` to the end. Items are accepted only in this time, and each gets a reply.
    var isRunning: Bool { self.running.load(ordering: .acquiring) }

    /// Receivers of the directives.
    struct Receivers: Sendable {
        var persist: @Sendable ([PersistBatch]) -> Void
        var send: @Sendable ([Message]) -> Void
        var storage: @Sendable (ReplicaDirective) -> Void
        var journal: @Sendable ([LoggedChanges]) -> Void
        /// Called when another leader, or none, was published.
        var leadershipChanged: @Sendable () -> Void
        /// Called when the log again contains everything that this server once acknowledged.
        var quarantineLifted: @Sendable () -> Void
        /// Called when the server must stop. The text is the reason.
        var halt: @Sendable (String) -> Void
    }

    /// The longest time between two ticks while somebody waits, and the shortest wait for the next item.
    private static let tick = Nanoseconds.milliseconds(10)

    init(watches: WatchHub, logger: Logger) {
        self.inbox = Inbox(limit: 3 * InboxShares.requestsMax)
        self.published = Mutex(Published(Registry()))
        self.watches = watches
        self.logger = logger
    }

    func start(_ replica: Replica, receivers: Receivers) -> WorkerThread {
        self.running.store(true, ordering: .releasing)
        self.tuning.withLock { if let input = $0 { self.report(input) } }
        return WorkerThread(name: "serai-replica") {
            let state: LoopState = .init(replica: replica, receivers: receivers)
            PendingRequests.publish(state.replica, to: self.published, watches: self.watches)
            self.current.withLock { $0 = state }
            self.run(state)
            self.current.withLock { $0 = nil }
            let held: HeldState? = HeldState(state.replica)
            self.lastState.withLock { $0 = held }
        }
    }

    /// Restores the state before the first `start`. The thread must have ended.
    func reset() {
        self.published.withLock { $0 = Published(Registry()) }
        self.lastState.withLock { $0 = nil }
        self.inbox.reopen()
        self.wakeIsDue.store(false, ordering: .releasing)
    }

    /// Ends the thread. From now on this server shows no state and knows no leader.
    func halt(_ reason: String) {
        self.published.withLock { $0.halted = reason }
        self.inbox.post(.stop, always: true)
    }

    /// Passes on the report of a lower layer. It is never refused, because it answers a request of this loop.
    func report(_ input: ReplicaInput) {
        guard case .persisted = input else { return _ = self.inbox.post(.input(input), always: true) }
        self.inbox.post(.input(input), always: true, wakes: false)
        self.serve()
    }

    /// Passes on reloaded settings, also to each replica that starts later.
    func tune(_ input: ReplicaInput) {
        self.tuning.withLock { tuning in
            tuning = input
            if self.isRunning { self.report(input) }
        }
    }

    /// Passes on a request. If it returns false, the request was refused and gets no reply.
    func ask(_ item: LoopItem) -> Bool {
        guard self.isRunning, self.shares.admit(item) else { return false }
        if let batch = JobBatch.current {
            batch.atEnd { self.inbox.wake() }
            return self.inbox.post(item, wakes: false)
        }
        guard let eventLoop = MultiThreadedEventLoopGroup.currentEventLoop else { return self.inbox.post(item) }
        guard self.inbox.post(item, wakes: false) else { return false }
        if case .messages = item { self.wakeForRaft(after: eventLoop) } else { self.wake(after: eventLoop) }
        return true
    }

    /// Wakes the thread after the event loop has handled all data that its sockets had ready, so that it becomes one
    /// batch. If another event loop has already scheduled a wake-up, it serves everyone. If that event loop is slow,
    /// the next tick comes first.
    private func wake(after eventLoop: any EventLoop) {
        guard !self.wakeIsDue.exchange(true, ordering: .acquiringAndReleasing) else { return }
        eventLoop.execute {
            self.wakeIsDue.store(false, ordering: .releasing)
            self.serve()
        }
    }

    private func wakeForRaft(after eventLoop: any EventLoop) {
        guard !self.raftWakeIsDue.exchange(true, ordering: .acquiringAndReleasing) else { return }
        eventLoop.execute {
            self.raftWakeIsDue.store(false, ordering: .releasing)
            self.serve()
        }
    }

    /// Has the waiting items processed. If the thread sleeps and all items are light, the caller takes the turn. A heartbeat or a
    /// read then costs no wake-up. Proposals, timers and applying entries stay on the thread, because they may take long.
    private func serve() {
        let isServed: Bool = self.inbox.borrow(if: { $0.isLight }) { items in
            guard let state = self.current.withLock({ $0 }) else { return }
            let (now, wallTime): (Instant, UInt64) = (SystemClock.now(), SystemClock.wallTime())
            self.shares.reset()
            for item in items { self.handle(item, state, at: now, wallTime: wallTime) }
            if !state.replica.hasCostlyFlush {
                self.flush(state, at: now, wallTime: wallTime)
                if state.wakesAt.since(state.replica.nextDeadline) <= Self.tick { return }
            }
            // The thread goes on with the turn, or sets an earlier timer.
            self.inbox.post(.messages([]), always: true)
        }
        if !isServed { self.inbox.wake() }
    }

    private func run(_ state: LoopState) {
        var now = SystemClock.now()
        var (lastTick, lastProgress): (Instant, Instant) = (now, now)
        while let items = self.inbox.take(timeout: Self.beginPause(state, at: now)) {
            self.shares.reset()
            now = SystemClock.now()
            let wallTime = SystemClock.wallTime()
            for (position, item) in items.enumerated() {
                if case .stop = item { return self.end(items[(position + 1)...], state) }
                self.handle(item, state, at: now, wallTime: wallTime)
            }
            if now.since(lastTick) >= Self.tick || now >= state.replica.nextDeadline {
                lastTick = now
                state.replica.step(.tick, at: now, wallTime: wallTime, into: &state.directives)
                state.pending.expire(at: now)
            }
            self.flush(state, at: now, wallTime: wallTime)
            if now.since(lastProgress) >= .seconds(5) {
                lastProgress = now
                self.logProgress(of: state.replica)
            }
        }
        self.end([], state)
    }

    private func flush(_ state: LoopState, at now: Instant, wallTime: UInt64) {
        state.replica.flush(at: now, wallTime: wallTime, into: &state.directives)
        self.obey(&state.directives, state, state.receivers)
    }

    /// A start with a long log takes a while, and the server answers nothing meanwhile.
    private func logProgress(of replica: Replica) {
        guard !replica.isReady, replica.registry.appliedIndex < replica.raft.commitIndex else { return }
        self.logger.info(
            "applying the log: this server responds when it has finished",
            metadata: ["applied": "\(replica.registry.appliedIndex)", "of": "\(replica.raft.commitIndex)"])
    }

    /// How long to wait for the next item. It notes the end of that time.
    private static func beginPause(_ state: LoopState, at now: Instant) -> Nanoseconds {
        let pause: Nanoseconds = Self.pause(state, at: now)
        state.wakesAt = now + pause
        return pause
    }

    /// An idle server spends most of its processor time on waking up.
    private static func pause(_ state: LoopState, at now: Instant) -> Nanoseconds {
        if state.replica.raft.hasEntriesToApply, !state.replica.halted { return .zero }
        guard state.replica.isReady, !state.pending.isWaiting else { return Self.tick }
        return max(Self.tick, min(state.replica.longestTick, state.replica.nextDeadline.since(now)))
    }

    /// Refuses everyone who waits. Later items are not accepted.
    private func end(_ unhandled: ArraySlice<LoopItem>, _ state: LoopState) {
        self.running.store(false, ordering: .releasing)
        self.inbox.close()
        self.published.withLock { if $0.halted != nil { ($0.leader, $0.isLeader) = (nil, false) } }
        for item in unhandled + (self.inbox.take(timeout: .zero) ?? []) { Self.refuse(item) }
        state.pending.refuseAll()
    }

    private static func refuse(_ item: LoopItem) {
        switch item {
        case .propose(_, _, _, let reply): reply(.refused(.lostLeadership, mayApply: false))
        case .read(_, let reply): reply(.refused(.lostLeadership))
        case .renewSession(_, _, let reply): reply(.refused(.lostLeadership))
        case .administer(_, _, let reply): reply(.lostLeadership)
        case .status(let reply): reply(PeerRaftStatus())
        case .input, .messages, .stop: break
        }
    }

    private func handle(_ item: LoopItem, _ state: LoopState, at now: Instant, wallTime: UInt64) {
        switch item {
        case .input(let input):
            state.replica.step(input, at: now, wallTime: wallTime, into: &state.directives)
        case .messages(let messages):
            for message in messages {
                state.replica.step(.message(message), at: now, wallTime: wallTime, into: &state.directives)
            }
        case .propose, .read, .renewSession, .administer:
            if let input = state.pending.input(for: item) {
                state.replica.step(input, at: now, wallTime: wallTime, into: &state.directives)
            }
        case .status(let reply):
            reply(state.replica.status(at: now))
        case .stop:
            break
        }
    }

    /// Messages and disk writes go first, because others wait for them. Then the new state is published, and the
    /// answers are sent last. So whoever gets an answer can see the state that it refers to.
    private func obey(_ directives: inout [ReplicaDirective], _ state: LoopState, _ receivers: Receivers) {
        var batches: [PersistBatch] = []
        var messages: [Message] = []
        for directive in directives {
            switch directive {
            case .persist(let batch): batches.append(batch)
            case .send(let message): messages.append(message)
            case .fetchEntries, .readSnapshotChunk, .storeSnapshotChunk, .installSnapshot, .takeSnapshot, .compact:
                Self.flush(&batches, to: receivers)
                receivers.storage(directive)
            // Before the state is published: whoever sees it finds its changes in the journal.
            case .journal(let changes): receivers.journal(changes)
            case .trace(let event):
                if case .quarantineLifted = event { receivers.quarantineLifted() }
                self.trace(event)
            case .halt(let reason):
                self.published.withLock { $0.halted = reason }
                receivers.halt(reason)
            case .publish, .leadership, .answer, .buildAnswer, .refuse, .readable, .readRefused, .sessionRenewed,
                .administered:
                break
            }
        }
        let wakeups = state.wakeups
        if !messages.isEmpty { wakeups.gather { receivers.send(messages) } }
        Self.flush(&batches, to: receivers)
        wakeups.gather {
            state.pending.tell(
                directives, of: &state.replica, published: self.published, watches: self.watches,
                leadershipChanged: receivers.leadershipChanged)
        }
        directives.removeAll(keepingCapacity: true)
    }

    private static func flush(_ batches: inout [PersistBatch], to receivers: Receivers) {
        guard !batches.isEmpty else { return }
        receivers.persist(batches)
        batches.removeAll()
    }

    private func trace(_ event: TraceEvent) {
        switch event {
        case .becameLeader(let term):
            self.victories.wrappingAdd(1, ordering: .relaxed)
            self.logger.notice("became the leader", metadata: ["term": "\(term)"])
        case .lostQuorum(let term):
            self.logger.warning(
                "stepped down as the leader, because a quorum of the servers no longer responds",
                metadata: ["term": "\(term)"])
        case .steppedDown(let term, let reason):
            self.logger.notice("stepped down as the leader", metadata: ["term": "\(term)", "reason": "\(reason)"])
        case .leaderChanged(let leader, let term):
            self.logger.info(
                "leader changed", metadata: ["leader": "\(leader?.description ?? "none")", "term": "\(term)"])
        case .becameCandidate(let term):
            self.campaigns.wrappingAdd(1, ordering: .relaxed)
            self.logger.info("starting an election", metadata: ["term": "\(term)"])
        case .configurationCommitted(let configuration, let index):
            let names = configuration.voters.map(\.name).joined(separator: ",")
            self.logger.notice("configuration committed", metadata: ["index": "\(index)", "voters": "\(names)"])
        case .quarantineLifted(let index):
            self.logger.notice("the log is complete again, this server votes again", metadata: ["index": "\(index)"])
        case .entriesLost(let peer, let index):
            self.published.withLock { $0.lostEntries[peer] = SystemClock.now() }
            self.logger.warning(
                "a server lacks entries that it has acknowledged, and gets them again: never start a server from a copy of its data directory",
                metadata: ["server": "\(peer)", "acknowledged": "\(index)"])
        case .snapshotInstalled(let index):
            self.logger.notice("snapshot installed", metadata: ["index": "\(index)"])
        case .snapshotSendStarted(let peer, let index):
            self.logger.info("sending a snapshot", metadata: ["to": "\(peer)", "index": "\(index)"])
        case .configurationAppended, .configurationRolledBack, .becameFollower, .becamePreCandidate, .ignored,
            .contradicted:
            self.logger.debug("\(event)")
        }
    }
}

/// What a turn of the replica uses. Unchecked: the inbox lets only one thread have a turn at a time.
final class LoopState: @unchecked Sendable {
    var replica: Replica
    var pending = PendingRequests(
        builder: Lane(Account(Owner(address: ""), .absent, address: ""), route: "results of transactions"))
    /// Those of a turn that another thread has begun wait here.
    var directives: [ReplicaDirective] = []
    /// When the sleeping thread wakes by itself.
    var wakesAt: Instant = .start
    let wakeups = BatchedWakeups()
    let receivers: ReplicaLoop.Receivers

    init(replica: Replica, receivers: ReplicaLoop.Receivers) { (self.replica, self.receivers) = (replica, receivers) }
}

extension LoopItem {
    /// True if the replica's step takes only microseconds.
    fileprivate var isLight: Bool {
        switch self {
        case .messages(let messages): messages.count <= 8
        case .read, .renewSession, .input(.persisted): true
        case .input, .propose, .administer, .status, .stop: false
        }
    }
}
