import ClusterAPI
import Dialing
import Synchronization
import Transport
import Units

/// The shell of a `DialCore`, for links and for peerings. It has the clock, the tasks and the connections, and decides nothing.
public final class Dialer<Answer: Sendable>: Sendable {
    private let core: Mutex<DialCore<Answer>>
    private let pool: PeerPool
    /// Each job that ends adds a few, and begins only when it is taken from here. So the queue stays short.
    private let directives: AsyncStream<DialDirective>
    private let queue: AsyncStream<DialDirective>.Continuation

    public init(_ settings: DialSettings, pool: PeerPool) {
        self.core = Mutex(DialCore(settings, now: SystemClock.now()))
        self.pool = pool
        (self.directives, self.queue) = AsyncStream.makeStream()
    }

    public var reach: Reachability<Answer> { self.core.withLock { $0.reach } }
    var isClosed: Bool { self.core.withLock { $0.isClosed } }

    public func dial(_ addresses: [String], formers: [String] = []) {
        self.tell { $0.dial(addresses, formers: formers, now: $1) }
    }

    func noteCall(from address: String) { self.tell { $0.noteCall(from: address, now: $1) } }

    public func close() {
        self.tell { $0.close(now: $1) }
        self.queue.finish()
    }

    /// Runs until the dialer is closed. Nothing is dialed before.
    public func run(_ work: @escaping @Sendable (DialJob) async -> DialOutcome<Answer>) async {
        var tasks: [Int: Task<Void, Never>] = [:]
        for await directive in self.directives {
            switch directive {
            case .start(let job): tasks[job.id] = Task { await self.perform(job, work) }
            case .stop(let job): tasks.removeValue(forKey: job.id)?.cancel()
            case .disconnect(let address): self.pool.close(address)
            }
        }
        for task in tasks.values { task.cancel() }
    }

    private func perform(_ job: DialJob, _ work: (DialJob) async -> DialOutcome<Answer>) async {
        try? await Task.sleep(nanoseconds: job.start.since(SystemClock.now()).rawValue)
        if Task.isCancelled { return }
        let began: Instant = SystemClock.now()
        let outcome: DialOutcome<Answer> = await work(job)
        self.tell { $0.finish(job, outcome, began: began, now: $1, jitter: .random(in: 0 ... .max)) }
    }

    /// The lock keeps the directives in the core's order.
    private func tell(_ input: (inout DialCore<Answer>, Instant) -> [DialDirective]) {
        self.core.withLock { core in
            for directive in input(&core, SystemClock.now()) { self.queue.yield(directive) }
        }
    }
}

extension TransportError {
    public var dialKind: DialFailure.Kind {
        switch self {
        case .refused(_, _, .removed): .disowned
        case .refused(_, _, .unable): .declined
        case .refused, .tls, .thisNode: .refused
        case .timedOut(sent: true): .timedOut
        default: .unreachable
        }
    }
}
