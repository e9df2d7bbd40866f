import Protocol
import Units

/// The outcome of applying one log entry.
public struct Applied: Sendable {
    /// The result for the client that sent the request.
    public var result: LogResult
    /// The keys whose waiters must be woken. Empty when nothing changed.
    public var touched: [Touch]
    /// A restore took effect. Every waiter is woken and gets an answer, even though its index may have gone back.
    public var everythingTouched: Bool
    /// The request was a duplicate, so nothing was applied. `result` is the stored result of the first attempt, or it
    /// says that this result is no longer kept.
    public var wasDuplicate: Bool
    /// The changes, for the journal.
    public var changes: [Change]
    /// Not nil if `result` lacks its rows.
    public var deferred: DeferredResult?

    public init(
        result: LogResult, touched: [Touch] = [], everythingTouched: Bool = false, wasDuplicate: Bool = false,
        changes: [Change] = [], deferred: DeferredResult? = nil
    ) {
        self.result = result
        self.touched = touched
        self.everythingTouched = everythingTouched
        self.wasDuplicate = wasDuplicate
        self.changes = changes
        self.deferred = deferred
    }
}

/// The state that the commands of one entry share while they are applied.
struct ApplyContext {
    let index: UInt64
    /// The wall time from the entry's envelope, in nanoseconds since 1970.
    let now: UInt64
    var touched: [Touch] = []
    var everythingTouched = false
    /// The real result was too large to be made. The one that the client gets must not be kept in its place.
    var isResultLost = false
    /// Nobody reads the result, so it is only made if the state may keep it.
    var skipsLargeResult: Bool = false
    /// The command may change what a secondary datacenter has copied.
    var isShared: Bool = false
    var deferred: DeferredResult?
    /// How much of the limit of `CheckCopies` this entry has used.
    var copiedBytes = 0
    var changes: [Change] = []
    /// The sessions that were created or have ended, until their checks have followed.
    var sessionEvents: [(session: Session, isAlive: Bool)] = []
    /// The keys of the nodes whose services all have this entry's index already. A service that comes later gets it, too.
    var bumpedNodes: Set<ByteKey> = []
    /// The last node whose checks were touched, with its key.
    private var touchedNode: (name: String, key: ByteKey)?

    init(index: UInt64, now: UInt64) { (self.index, self.now) = (index, now) }

    /// The touches of a node's checks share one key, however long the name is.
    mutating func touchChecks(on node: String) {
        if let last = self.touchedNode, sameFolded(last.name, node) { return self.touch(.checks, last.key) }
        let key = foldedKey(node)
        self.touchedNode = (node, key)
        self.touch(.checks, key)
    }

    mutating func touch(_ table: Table, _ key: ByteKey, isPrefix: Bool = false) {
        self.touched.append(Touch(table: table, key: key, isPrefix: isPrefix))
    }
}

/// Why a command was not applied.
enum CommandFailure: Error {
    /// The command changed nothing; kind and text become its result.
    case refused(LogFailureKind, String)
    /// The server must stop.
    case stop(RegistryError)

    static func invalid(_ text: String) -> CommandFailure { .refused(.failureInvalid, text) }
}
