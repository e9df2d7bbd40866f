import ClusterAPI
import Logging
import Synchronization
import Threads
import Units

/// The audit file of this process: takes events from all interfaces, and writes them on a thread of its own.
///
/// In enforced mode, call `admit` before a change. It takes a place among the lines that may wait, and the disk has room for
/// all of them. So a change that was admitted gets its line, even if the disk is full in the meantime.
public final class AuditTrail: Sendable {
    /// Called once, with false if the line could not be written.
    public typealias Completion = @Sendable (Bool) -> Void

    fileprivate struct Item: Sendable {
        var event: AuditEvent
        var time: UInt64
        var done: Completion?
    }

    public let settings: AuditSettings
    private let node: String
    private let waiting: Inbox<Item>
    private let state: AuditState
    private let thread: WorkerThread

    /// Opens the file. This call blocks.
    public init(_ settings: AuditSettings, node: String, logger: Logger) throws(AuditFailure) {
        let state = AuditState(placesMax: settings.isEnforced ? 1_024 : 16_384)
        let waiting = Inbox<Item>(limit: state.placesMax)
        var writer = AuditWriter(try AuditFile(settings), settings, node: node, state, logger)
        writer.open()
        self.settings = settings
        self.node = node
        self.waiting = waiting
        self.state = state
        // The thread takes the writer, because a copy would keep the first file open and locked.
        let opened: Mutex<AuditWriter?> = Mutex(writer)
        self.thread = WorkerThread(name: "serai-audit") {
            guard var writer = opened.withLock({ $0.take() }) else { return }
            while let items = waiting.take(timeout: writer.timeLimit) { writer.write(items) }
            writer.close()
        }
    }

    public var isEnforced: Bool { self.settings.isEnforced }

    /// How many lines are missing since the start, because the disk or the queue was full.
    public var missingCount: Int { self.state.missingCount }

    /// Call this before a change if `isEnforced`. Then call `write` once, or `withdraw` if the request changed nothing.
    public func admit() throws(AuditFailure) {
        if let obstacle = self.state.obstacle {
            throw AuditFailure("the change was not made: the audit file on \(self.node) can't be written: \(obstacle)")
        }
        if !self.state.reservePlace() {
            throw AuditFailure("the change was not made: too many lines are waiting for the audit file on \(self.node)")
        }
    }

    public func withdraw() { self.state.givePlace() }

    /// - Parameters:
    ///   - isAdmitted: true if `admit` has taken a place for this event.
    ///   - done: called when the line is written, and in enforced mode on the disk.
    public func write(_ event: AuditEvent, isAdmitted: Bool = false, done: Completion? = nil) {
        let time = SystemClock.wallTime()
        // While the disk is full, the rest of its room belongs to changes that were admitted before.
        guard isAdmitted || self.state.obstacle == nil && self.state.reservePlace(isRefusal: event.outcome == .refused)
        else {
            self.state.miss(at: time)
            done?(false)
            return
        }
        if self.waiting.post(Item(event: event.shortened, time: time, done: done), always: true) { return }
        self.state.givePlace()
        done?(false)
    }

    /// Returns when all waiting lines are written, or after 5 s. Later events are lost.
    public func close() {
        self.waiting.close()
        self.thread.join(timeout: .seconds(5))
    }
}

/// What the threads of requests and the thread of the file share.
private final class AuditState: Sendable {
    let placesMax: Int
    private let places = Atomic(0)
    private let missing = Atomic(0)
    private let others = Mutex(Others())

    private struct Others {
        var obstacle: String?
        var missed: (count: Int, since: UInt64)?
    }

    init(placesMax: Int) { self.placesMax = placesMax }

    /// Anybody can cause refusals, so they leave a quarter of the places to changes.
    func reservePlace(isRefusal: Bool = false) -> Bool {
        let most: Int = isRefusal ? self.placesMax / 4 * 3 : self.placesMax
        if self.places.wrappingAdd(1, ordering: .relaxed).oldValue < most { return true }
        self.givePlace()
        return false
    }

    func givePlace() { self.places.wrappingSubtract(1, ordering: .relaxed) }

    /// Why the file takes no lines. Nil if it does.
    var obstacle: String? {
        get { self.others.withLock { $0.obstacle } }
        set { self.others.withLock { $0.obstacle = newValue } }
    }

    var missingCount: Int { self.missing.load(ordering: .relaxed) }

    func count(missing: Int) { self.missing.wrappingAdd(missing, ordering: .relaxed) }

    /// Notes a line that found no place.
    func miss(at time: UInt64) {
        self.count(missing: 1)
        self.others.withLock { $0.missed = (($0.missed?.count ?? 0) + 1, $0.missed?.since ?? time) }
    }

    /// The lines that found no place since the last call.
    func takeMissed() -> (count: Int, since: UInt64)? {
        self.others.withLock { others in
            defer { others.missed = nil }
            return others.missed
        }
    }
}

/// The work of the thread.
private struct AuditWriter: Sendable {
    private var file: AuditFile
    private var chain: AuditChain
    private var repeats = AuditRepeats()
    /// True once the first line is written.
    private var isOpened = false
    private var missing: (count: Int, since: UInt64, reason: String)?
    private let node: String
    private let state: AuditState
    private let logger: Logger
    private let isEnforced: Bool
    /// Room for every line that may wait, twice: a batch of them may just have been written, and as many may follow
    /// before the disk is found full.
    private let room: Int
    /// The most lines in one write. A write is small, so that a disk that is nearly full still gets whole lines.
    private static let linesMax = 64

    init(_ file: AuditFile, _ settings: AuditSettings, node: String, _ state: AuditState, _ logger: Logger) {
        self.file = file
        self.chain = file.last
        self.node = node
        self.state = state
        self.logger = logger
        self.isEnforced = settings.isEnforced
        self.room = settings.isEnforced ? 2 * state.placesMax * AuditChain.lineMax : 0
    }

    /// Writes the first line. An agent also starts with a full disk, and then tries again each second.
    mutating func open() { self.lookForRoom() }

    /// How long the thread may sleep.
    var timeLimit: Nanoseconds {
        if !self.isOpened || self.missing != nil || self.state.obstacle != nil { return .seconds(1) }
        let now = SystemClock.now()
        return self.repeats.next.map { $0 > now ? $0.since(now) : .milliseconds(1) } ?? .seconds(3600)
    }

    mutating func write(_ items: [AuditTrail.Item]) {
        let (now, time) = (SystemClock.now(), SystemClock.wallTime())
        if !self.isOpened || self.missing != nil || self.state.obstacle != nil { self.lookForRoom() }
        if self.state.obstacle == nil {
            if let missed = self.state.takeMissed() {
                self.miss(
                    missed.count, since: missed.since, "too many lines waited, or the disk was full", isCounted: true)
            }
            self.file.rotateIfDue(reserve: self.room)
            let counted = self.repeats.due(at: now).map { ($0, time) }
            if self.missing != nil || !counted.isEmpty { self.write(counted, []) }
        }
        var records: [(AuditRecord, UInt64)] = []
        var written: [AuditTrail.Item] = []
        for item in items {
            if item.event.isCountable, !self.repeats.isNews(item.event, at: now, time: item.time) {
                item.done?(true)
                self.state.givePlace()
                continue
            }
            records.append((.request(item.event), item.time))
            written.append(item)
            if records.count == Self.linesMax {
                self.write(records, written)
                (records, written) = ([], [])
            }
        }
        if !records.isEmpty { self.write(records, written) }
        if self.isEnforced { self.lookForRoom() }
    }

    private mutating func write(_ records: [(AuditRecord, UInt64)], _ items: [AuditTrail.Item]) {
        var isWritten = true
        do throws(AuditFailure) {
            try self.append(records, withReport: self.state.obstacle == nil)
        } catch {
            isWritten = false
            if let first = records.first { self.miss(records.count, since: first.1, error.description) }
        }
        for item in items {
            item.done?(isWritten)
            self.state.givePlace()
        }
    }

    /// Writes all lines or none.
    /// - Parameter withReport: true to write first how many lines are missing.
    private mutating func append(_ records: [(AuditRecord, UInt64)], withReport: Bool) throws(AuditFailure) {
        var chain = self.chain
        var bytes: [UInt8] = []
        let now = SystemClock.wallTime()
        if !self.isOpened || self.file.torn > 0 {
            bytes += chain.line(.opened(torn: self.file.torn), at: now, node: self.node)
        }
        if withReport, let missing = self.missing {
            let record = AuditRecord.missing(missing.count, since: missing.since, reason: missing.reason)
            bytes += chain.line(record, at: now, node: self.node)
        }
        for (record, time) in records { bytes += chain.line(record, at: time, node: self.node) }
        if bytes.isEmpty { return }
        try self.file.write(bytes)
        self.chain = chain
        self.isOpened = true
        if withReport, let missing = self.missing {
            self.logger.notice("the audit file can be written again", metadata: ["missing": "\(missing.count)"])
            self.missing = nil
        }
        if self.isEnforced { try self.file.sync() }
    }

    private mutating func miss(_ count: Int, since: UInt64, _ reason: String, isCounted: Bool = false) {
        if !isCounted { self.state.count(missing: count) }
        if self.missing == nil {
            self.logger.error("some requests are missing in the audit file", metadata: ["reason": "\(reason)"])
        }
        self.missing = ((self.missing?.count ?? 0) + count, self.missing?.since ?? since, reason)
    }

    /// Writes what the file lacks about itself. In enforced mode, changes are admitted only if this succeeds and the disk
    /// has room for the lines of all that may be under way.
    private mutating func lookForRoom() {
        var obstacle: String?
        do throws(AuditFailure) {
            if self.isEnforced { try self.file.reserve(self.room) }
            try self.append([], withReport: true)
        } catch {
            obstacle = error.description
        }
        guard self.isEnforced else { return }
        let before = self.state.obstacle
        self.state.obstacle = obstacle
        if let obstacle, before == nil {
            self.logger.error(
                "changes are refused, because the audit file can't be written", metadata: ["reason": "\(obstacle)"])
        } else if obstacle == nil, before != nil {
            self.logger.notice("the audit file has room again: changes are accepted")
        }
    }

    mutating func close() {
        let time = SystemClock.wallTime()
        let counted = self.repeats.due(at: SystemClock.now(), isLast: true).map { ($0, time) }
        self.write(counted + [(.closed, time)], [])
        self.file.close()
    }
}
