import ClusterAPI
import DequeModule
import NIOCore
import Synchronization
import Threads
import Units

/// The threads for the work of clients, apart from the event loops and from the cooperative pool.
///
/// A job can't be interrupted, so there are more threads than processors, and no account gets all of them. A light account starts
/// at once beside long jobs of others. Among heavy accounts, the one that has used least goes first.
public final class WorkerPool: Sendable {
    public static let shared = WorkerPool(processors: System.coreCount)

    /// What all callers together may do on the event loops instead of here. The cluster's own traffic needs those loops too.
    let loopBudget: LoopBudget = .init(partOfCore: 3)

    /// The pool's part of a lane. Unchecked: it is used only under the pool's lock.
    final class Queue: @unchecked Sendable {
        fileprivate var jobs: Deque<(job: UnownedJob, stay: LoopStay?, since: Instant)> = []
        fileprivate var running: Int = 0
        /// True while the lane is in a list of the pool or of its group.
        fileprivate var isListed: Bool = false
        /// A vital lane is judged by itself.
        fileprivate lazy var ownGroup = Group()
    }

    /// The pool's part of an account. Unchecked: it is used only under the pool's lock.
    final class Group: @unchecked Sendable {
        fileprivate var usage = Usage()
        fileprivate var running: Int = 0
        /// The lanes that wait for one of the group's jobs to end.
        fileprivate var stalled: [Lane] = []
    }

    private struct Turn: Sendable {
        let lane: Lane
        let job: UnownedJob
        let stay: LoopStay?
        let isHeavy: Bool
    }

    private struct State {
        var light: Deque<Lane> = []
        /// This list is short, because each of its accounts has used a twentieth of a processor.
        var heavy: [Lane] = []
        var running: Int = 0
        var runningHeavy: Int = 0
        var idle: [Inbox<Turn>] = []
    }

    /// The part of a processor from which an account is heavy.
    private static var heavyShare: Double { 0.05 }

    /// A batch ends after the job with which it has used this CPU time.
    private static var batchSeconds: Double { 0.001 }

    private let threadsOfLane: Int
    /// One more, so that one costly route does not hold up the other requests of its account.
    private var threadsOfGroup: Int { self.threadsOfLane + 1 }
    private var threadsOfHeavy: Int { self.threadsOfGroup + 1 }
    private var threads: Int { 3 * self.threadsOfGroup + 1 }
    private let state: Mutex<State> = Mutex(State())

    /// Threads start when they are needed, and never end.
    public init(processors: Int) { self.threadsOfLane = max(processors - 1, 1) }

    func add(_ job: UnownedJob, of stay: LoopStay?, to lane: Lane) {
        let now: Instant = SystemClock.now()
        let started: (Turn, Inbox<Turn>?)? = self.state.withLock { state in
            lane.queue.jobs.append((job, stay, now))
            lane.backlog.store(lane.queue.jobs.count, ordering: .relaxed)
            self.list(lane, &state, now)
            return self.next(&state, now).map { ($0, state.idle.popLast()) }
        }
        if let (turn, worker) = started { self.start(turn, on: worker) }
    }

    // MARK: - Choosing

    private func list(_ lane: Lane, _ state: inout State, _ now: Instant) {
        if lane.queue.isListed || lane.queue.jobs.isEmpty || lane.queue.running >= self.threadsOfLane { return }
        lane.queue.isListed = true
        if lane.load(at: now) > Self.heavyShare { state.heavy.append(lane) } else { state.light.append(lane) }
    }

    private func next(_ state: inout State, _ now: Instant) -> Turn? {
        while state.running < self.threads, let (lane, isHeavy) = self.nextLane(&state, now) {
            let group: Group = lane.group
            if group.running >= self.threadsOfGroup {
                group.stalled.append(lane)
                continue
            }
            let (job, stay, since): (UnownedJob, LoopStay?, Instant) = lane.queue.jobs.removeFirst()
            lane.backlog.store(lane.queue.jobs.count, ordering: .relaxed)
            lane.delay.store(now.since(since).rawValue, ordering: .relaxed)
            // A limit that refuses requests says more than this delay.
            if isHeavy, now.since(since) > .seconds(2), lane.account.slowedBy(at: now) ?? .processor == .processor {
                lane.account.noteSlowed(by: .processor, at: now)
            }
            lane.queue.isListed = false
            lane.queue.running += 1
            group.running += 1
            state.running += 1
            if isHeavy { state.runningHeavy += 1 }
            self.list(lane, &state, now)
            return Turn(lane: lane, job: job, stay: stay, isHeavy: isHeavy)
        }
        return nil
    }

    /// Heavy lanes always have one thread, however many light ones there are.
    private func nextLane(_ state: inout State, _ now: Instant) -> (lane: Lane, isHeavy: Bool)? {
        if state.runningHeavy < (state.light.isEmpty ? self.threadsOfHeavy : 1), !state.heavy.isEmpty {
            let loads: [Double] = state.heavy.map { $0.load(at: now) }
            let least: Int = loads.indices.min { loads[$0] < loads[$1] } ?? 0
            return (state.heavy.remove(at: least), true)
        }
        return state.light.popFirst().map { ($0, false) }
    }

    private func end(_ turn: Turn, seconds: Double, _ state: inout State, _ now: Instant) {
        let (lane, group): (Lane, Group) = (turn.lane, turn.lane.group)
        group.usage.age(to: now)
        group.usage.time += seconds
        group.running -= 1
        lane.queue.running -= 1
        state.running -= 1
        if turn.isHeavy { state.runningHeavy -= 1 }
        if lane.queue.jobs.isEmpty { lane.delay.store(0, ordering: .relaxed) }
        for stalled in exchange(&group.stalled, with: []) {
            stalled.queue.isListed = false
            self.list(stalled, &state, now)
        }
        self.list(lane, &state, now)
    }

    // MARK: - Threads

    private func start(_ turn: Turn, on idle: Inbox<Turn>?) {
        let inbox: Inbox<Turn> = idle ?? Inbox(limit: 1)
        inbox.post(turn, always: true)
        if idle == nil { _ = WorkerThread(name: "serai-worker") { self.work(inbox) } }
    }

    private func work(_ inbox: Inbox<Turn>) {
        var stint = Stint()
        let batch = JobBatch()
        while let given = inbox.take(timeout: .seconds(3600)) {
            var next: Turn? = given.first
            var held: Double = 0
            while let turn = next {
                let seconds: Double = stint.run(in: turn.lane) {
                    batch.run(turn.job, on: turn.stay?.asUnownedTaskExecutor() ?? turn.lane.asUnownedTaskExecutor())
                }
                next = self.finish(turn, seconds: seconds, inbox)
                held += seconds
                if next?.lane === turn.lane, held < Self.batchSeconds { continue }
                batch.end()
                held = 0
            }
        }
    }

    /// - Returns: the thread's next turn. Without one, the thread is idle.
    private func finish(_ turn: Turn, seconds: Double, _ inbox: Inbox<Turn>) -> Turn? {
        let now: Instant = SystemClock.now()
        turn.lane.noteWork(seconds: seconds, at: now)
        var further: [(Turn, Inbox<Turn>?)] = []
        let own: Turn? = self.state.withLock { state in
            self.end(turn, seconds: seconds, &state, now)
            guard let own = self.next(&state, now) else {
                state.idle.append(inbox)
                return nil
            }
            while let other = self.next(&state, now) { further.append((other, state.idle.popLast())) }
            return own
        }
        for (turn, worker) in further { self.start(turn, on: worker) }
        return own
    }
}

extension Lane {
    fileprivate var group: WorkerPool.Group { self.isVital ? self.queue.ownGroup : self.account.turns }

    /// The part of a processor that the group uses.
    fileprivate func load(at now: Instant) -> Double { self.group.usage.perSecond(at: now).time }
}
