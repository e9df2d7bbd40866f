import ClusterAPI
import Registry

/// Where a read gets its state, and where it waits for a change.
public enum ReadSource: Sendable {
    /// The state of this server.
    case server
    /// The view of one topic, as a client agent keeps it. A cache hit is a view that existed before the request.
    case view(ViewTopic, isCacheHit: Bool)
    /// No view of the other datacenter may answer, so each state is fetched from there.
    case fetched

    var isFetched: Bool {
        if case .fetched = self { true } else { false }
    }

    var isView: Bool {
        if case .view = self { true } else { false }
    }
}

/// How far a read has come, and how it may wait. The handler of a blocking query runs once in each phase:
///
///     onLoop ── needs a task ──▶ parkable
///       │ parked                    │ parked
///       └────────▶ resumed ◀────────┘
///
/// A resumed read may be parked again. A read in `inTask` or `prefetched` is never parked.
enum ReadPhase: Sendable {
    /// The read waits in its task, because no connection can hold it.
    case inTask
    /// The fast path has missed the cache. Its state satisfies the request's options, so the handler uses it.
    case prefetched(ReadView)
    /// The handler runs on the connection's event loop. It only tries to park the read.
    case onLoop
    /// The handler runs in a task. The connection can hold the read while it waits.
    case parkable
    /// The read was parked. Something has changed since, or the wait has timed out.
    case resumed(BlockingWait)

    var isOnLoop: Bool {
        if case .onLoop = self { true } else { false }
    }

    var allowsParking: Bool {
        switch self {
        case .onLoop, .parkable, .resumed: true
        case .inTask, .prefetched: false
        }
    }

    /// The wait that a resumed read continues.
    var wait: BlockingWait? {
        if case .resumed(let wait) = self { wait } else { nil }
    }
}

/// How one run of a handler has ended.
enum ReadResult: Sendable {
    /// The response is ready to be sent.
    case response
    /// The connection holds the read until something changes.
    case parked(ParkedRead)
    /// The event loop could not park the read. Only `ReadPhase.onLoop` has this result.
    case needsTask
}
