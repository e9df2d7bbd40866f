import PersistentMap
import Protocol
import SwiftProtobuf
import Units

/// What the registry remembers about one requester. A requester is one run of a process; its id is random and never reused.
///
/// A request with a sequence number at or below the floor is answered "forgotten" and never applied: either its result
/// was dropped, or the requester said that it no longer waits for it. Above the floor, a number with a stored result is
/// a retry, and a number without one has not been applied yet. Requests may arrive in any order.
struct ClientWindow: Sendable, Equatable {
    var floor: UInt64 = 0
    /// The number of stored results, all with sequence numbers above the floor.
    var kept: UInt64 = 0
    /// The wall time (from the envelope) and the log index of the requester's latest request.
    var seenWall: UInt64 = 0
    var seenIndex: UInt64 = 0
}

struct ResultKey: Comparable, CanonicalRow {
    var client: UInt64
    var sequence: UInt64

    static func < (left: ResultKey, right: ResultKey) -> Bool {
        left.client != right.client ? left.client < right.client : left.sequence < right.sequence
    }

    func write<Sink: RowSink>(to sink: inout Sink) {
        sink.number(self.client)
        sink.number(self.sequence)
    }
}

/// A compact result: nearly all results are only true or false.
enum StoredResult: Sendable, Equatable {
    case plain(index: UInt64, ok: Bool)
    /// A `LogResult`, encoded with sorted maps.
    case encoded([UInt8])
    /// The request was applied, but its result was too large to keep, or had an erased value.
    case tooLarge

    /// The size of a result that has more than 4 KiB; 0 for all others.
    var largeBytes: Int { if case .encoded(let bytes) = self, bytes.count > 4096 { bytes.count } else { 0 } }
}

struct RequestIdentity {
    let client: UInt64
    let sequence: UInt64
    /// The requester no longer waits for requests below this sequence number.
    let lowest: UInt64

    init(_ envelope: LogEnvelope) {
        self.client = envelope.client
        self.sequence = envelope.sequence
        self.lowest = min(envelope.lowestOutstanding, envelope.sequence)
    }

    /// A request without a client id or sequence number is applied each time it is committed.
    var isDeduplicated: Bool { self.client != 0 && self.sequence != 0 }
}

enum KnownResult {
    case unheard
    case known(LogResult)
    case forgotten
}

extension Registry {
    static let resultsPerClient: UInt64 = 4096
    /// A result with a longer encoding is not kept. A retry of its request is answered "forgotten".
    static let largestKeptResult = ByteCount.kibibytes(256)
    /// From `boundedLevel` on, a large result is not kept while the kept large ones have this size. A request of 200
    /// bytes could otherwise add 256 KiB to the state for an hour, again and again.
    static let largestKeptResults = ByteCount.mebibytes(32)
    /// A requester that sends nothing for this long loses its stored results, but keeps its floor.
    static let resultsOutlive = Nanoseconds.seconds(3600)
    /// A requester that sends nothing for this long also loses its floor. The time is far beyond any request's
    /// deadline. A leader's clock may jump, however, so `floorOutlivesEntries` log entries must have passed as well.
    static let floorOutlives = Nanoseconds.seconds(24 * 3600)
    static let floorOutlivesEntries: UInt64 = 1_000_000

    func recall(_ asked: RequestIdentity) -> KnownResult {
        guard asked.isDeduplicated, let window = self.clients.get(asked.client) else { return .unheard }
        if asked.sequence <= window.floor { return .forgotten }
        let stored = self.results.get(ResultKey(client: asked.client, sequence: asked.sequence))
        switch stored {
        case nil: return .unheard
        case .plain(let index, let ok)?:
            var result = LogResult.ok(ok)
            result.index = index
            return .known(result)
        case .encoded(let bytes)?:
            guard let result = try? LogResult(serializedBytes: bytes) else { return .forgotten }
            return .known(result)
        case .tooLarge?: return .forgotten
        }
    }

    /// Stores a new result, raises the floor to what the request allows, and enforces the limit of results per client.
    mutating func settle(
        _ asked: RequestIdentity, fresh: LogResult?, _ context: ApplyContext
    ) throws(RegistryError) {
        guard asked.isDeduplicated else { return }
        let known = self.clients.get(asked.client)
        guard fresh != nil || known != nil else { return }
        var window = known ?? ClientWindow()
        if let fresh {
            var stored = context.isResultLost ? .tooLarge : try Self.stored(fresh)
            if self.keepsEnoughResults, self.featureLevel >= Self.boundedLevel, stored.largeBytes > 0 {
                stored = .tooLarge
            }
            let count = self.results.count
            self.loadResult(ResultKey(client: asked.client, sequence: asked.sequence), stored)
            invariant(
                asked.sequence > window.floor && self.results.count == count + 1,
                "entry \(context.index) applies request \(asked.sequence) again: \(window)")
            window.kept += 1
        }
        window.seenWall = context.now
        window.seenIndex = context.index
        if asked.lowest > 0, asked.lowest - 1 > window.floor {
            self.dropResults(of: asked.client, &window, below: asked.lowest, atMost: window.kept)
            window.floor = asked.lowest - 1
        }
        if window.kept > Self.resultsPerClient {
            self.dropResults(of: asked.client, &window, below: .max, atMost: window.kept - Self.resultsPerClient)
        }
        invariant(
            window.floor >= known?.floor ?? 0 && window.kept <= Self.resultsPerClient,
            "entry \(context.index) changes \(known ?? ClientWindow()) to \(window)")
        self.clients.set(asked.client, window)
    }

    /// True when further large results must not be kept.
    public var keepsEnoughResults: Bool { self.largeResultBytes >= Self.largestKeptResults.rawValue }

    mutating func loadResult(_ key: ResultKey, _ result: StoredResult) {
        self.largeResultBytes += result.largeBytes
        self.results.set(key, result)
    }

    private static func stored(_ result: LogResult) throws(RegistryError) -> StoredResult {
        if case .ok(let ok) = result.kind { return .plain(index: result.index, ok: ok) }
        if case .txn(let txn) = result.kind {
            // An encoded row has at least 4 bytes beside its content. This saves encoding megabytes to learn their size.
            var room: Int = Self.largestKeptResult.rawValue - 4 * txn.rows.count
            for row in txn.rows {
                if case .kv(let pair) = row.kind { room -= pair.key.count + pair.value.count }
                if room < 0 { return .tooLarge }
            }
        }
        var options = BinaryEncodingOptions()
        options.useDeterministicOrdering = true
        do {
            let bytes: [UInt8] = try result.serializedBytes(options: options)
            return bytes.count > Self.largestKeptResult.rawValue ? .tooLarge : .encoded(bytes)
        } catch {
            throw .badRow("the result of entry \(result.index) can't be encoded: \(error)")
        }
    }

    /// Drops the lowest sequence numbers first and raises the floor to the highest that was dropped.
    private mutating func dropResults(
        of client: UInt64, _ window: inout ClientWindow, below: UInt64, atMost: UInt64
    ) {
        var left = atMost
        while left > 0, window.kept > 0,
            let oldest = self.results.rows.lowerBound(ResultKey(client: client, sequence: window.floor))?.key,
            oldest.client == client, oldest.sequence < below
        {
            self.largeResultBytes -= self.results.remove(oldest)?.largeBytes ?? 0
            window.floor = oldest.sequence
            window.kept -= 1
            left -= 1
        }
        invariant(self.largeResultBytes >= 0, "\(self.results.count) results have \(self.largeResultBytes) bytes")
    }

    /// Removes the old data of one requester. Does nothing if the requester was active recently.
    mutating func tidyClient(_ client: UInt64, _ window: ClientWindow, _ context: ApplyContext) {
        invariant(window.seenIndex <= context.index, "entry \(context.index) is behind \(window)")
        let idle = distance(context.now, window.seenWall)
        if window.kept > 0 {
            guard idle > Self.resultsOutlive.rawValue else { return }
            var window = window
            self.dropResults(of: client, &window, below: .max, atMost: Self.resultsDroppedAtOnce)
            self.clients.set(client, window)
        } else if idle > Self.floorOutlives.rawValue, context.index - window.seenIndex > Self.floorOutlivesEntries {
            invariant(
                self.results.rows.lowerBound(ResultKey(client: client, sequence: 0))?.key.client != client,
                "entry \(context.index) forgets a requester that has results: \(window)")
            self.clients.remove(client)
        }
    }

    static let resultsDroppedAtOnce: UInt64 = 64
}

/// The absolute difference of two wall times. A clock that goes back can therefore not keep anything alive forever.
func distance(_ left: UInt64, _ right: UInt64) -> UInt64 {
    left > right ? left - right : right - left
}
