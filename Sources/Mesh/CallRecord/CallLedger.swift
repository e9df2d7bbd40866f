/// The leader's record of calls: the stored pages, and what the nodes have reported since. Times are seconds since 1970.
///
/// A ledger belongs to one leader and one history. The next one begins with the stored pages, and the nodes send the rest again.
public struct CallLedger: Sendable {
    /// The last report of a node.
    public struct Node: Sendable {
        public var heard: UInt64
        /// See `CallReport.proxies`.
        public var proxies: [String: Bool]
        var open: [UInt8]
        var run: UInt64
        /// True if it stops, and has calls that this ledger lacks.
        var owesCalls: Bool
    }

    private struct Run {
        var stored: UInt64 = 0
        var held: UInt64 = 0
        var heard: UInt64
        var hasStopped: Bool = false
    }

    private typealias Span = CallPages.Span

    /// A node reports every 10 s. After this time, it counts as silent.
    public static let patience: UInt64 = 35
    /// How long a process is remembered after its last report. One that has stopped can only repeat that report, for some seconds.
    static let memory: UInt64 = 2 * Span.day
    private static let memoryOfStopped: UInt64 = 600
    private static let minutesKept: UInt64 = 15
    /// More would not fit into the head.
    private static let runsMax: Int = 10_000

    private var stored: CallPages
    private let history: UInt64
    private let loaded: UInt64
    private let hasLostCursors: Bool
    /// When the record began.
    public let began: UInt64
    private var runs: [UInt64: Run] = [:]
    /// The processes that ran at the last write, and have not reported to this ledger.
    private var awaited: Set<UInt64> = []
    public private(set) var nodes: [String: Node] = [:]
    private var pending: [Span: CallTable] = [:]
    private var writing: (hours: [Span: CallTable], held: [UInt64: UInt64])?
    /// The calls from `minutesBegin` on once more, for questions about short times. Only the present minute is not encoded.
    private var minutes: [Span: (pages: [[UInt8]], rest: CallTable)] = [:]
    private let minutesBegin: UInt64
    private var lastWrite: (time: UInt64, bytes: Int)
    private var hasCalls: Bool = false
    /// True if a node has stopped, and so can't send its calls again.
    private var isUrgent: Bool = false
    public var watch: FailureWatch = .init()

    public init(_ stored: CallPages, history: UInt64, at now: UInt64) {
        (self.stored, self.history, self.loaded) = (stored, history, now)
        let written: UInt64 = stored.head?.written ?? 0
        let began: UInt64 = stored.head?.began ?? min(stored.pages.keys.map(\.start).min() ?? now, now)
        (self.began, self.minutesBegin, self.lastWrite) = (began, written, (written, 0))
        self.hasLostCursors = stored.hasLostHead
        for cursor in stored.head?.cursors ?? [] {
            self.runs[cursor.run] = Run(
                stored: cursor.through, held: cursor.through, heard: cursor.heard, hasStopped: cursor.hasStopped)
            if !cursor.hasStopped, cursor.heard >= written.less(Self.patience) { self.awaited.insert(cursor.run) }
        }
        if stored.hasLostHead || stored.head?.history ?? history != history { self.addGap(at: now) }
    }

    // MARK: - Reports

    public mutating func take(_ report: CallReport, of node: String, at now: UInt64) -> CallReport.Receipt {
        var run: Run = self.runs[report.run] ?? Run(heard: now)
        if self.hasLostCursors, self.runs[report.run] == nil, now <= self.loaded + 3 * Self.patience {
            // The pages may have any of its batches.
            run.held = report.newest
            self.addGap(at: now)
        }
        if report.abandoned > run.held { self.addGap(at: now) }
        (run.held, run.heard) = (max(run.held, report.dropped), now)
        for batch in report.batches where batch.through > run.held && batch.after <= run.held {
            // The node has joined batches of which a former leader has stored some.
            if batch.after < run.held {
                self.addGap(at: now)
            } else {
                self.add(batch.calls, of: node, sentAt: report.now, now)
            }
            run.held = batch.through
        }
        for (pair, row) in report.underWay.stuck.all { self.watch.note(row.counts, of: pair, at: node, time: now) }
        run.hasStopped = run.hasStopped || report.isLast && run.held >= report.newest && !report.keepsBack
        self.runs[report.run] = run
        self.awaited.remove(report.run)
        self.isUrgent = self.isUrgent || report.isLast
        if let former = self.nodes.removeValue(forKey: node), former.run != report.run { self.lose(former, at: now) }
        if !run.hasStopped {
            self.nodes[node] = Node(
                heard: now, proxies: report.proxies, open: report.underWay.open.page, run: report.run,
                owesCalls: report.isLast)
        }
        return CallReport.Receipt(stored: run.stored, held: run.held)
    }

    /// The process of a node has fallen silent without a whole last report.
    private mutating func lose(_ node: Node, at now: UInt64) {
        if node.owesCalls { return self.addGap(at: now) }
        if !node.proxies.isEmpty { self.add(CallTable.Row(at: now), to: CallPair(stopOf: ""), at: now) }
    }

    private mutating func add(_ calls: CallTable, of node: String, sentAt clock: UInt64, _ now: UInt64) {
        for (pair, var row) in calls.all {
            (row.first, row.last) = (now.less(clock.less(row.first)), now.less(clock.less(row.last)))
            self.add(row, to: pair, at: now)
            self.hasCalls = true
            if !pair.source.isEmpty, now - row.last < 60 {
                self.watch.note(row.counts, of: pair, at: node, time: row.last)
            }
        }
    }

    private mutating func add(_ row: CallTable.Row, to pair: CallPair, at now: UInt64) {
        // Calls from a long outage share one hour, so their times can't make many tables.
        let hour: Span = .init(of: Span.hour, around: now - row.last > Span.hour ? now : row.last)
        self.pending[hour, default: CallTable()].add(row, to: pair)
        self.pending[hour]?.bound()
        guard now - row.last < Self.minutesKept * 60 else { return }
        let minute: Span = .init(of: 60, around: row.last)
        self.minutes[minute, default: ([], CallTable())].rest.add(row, to: pair)
        self.minutes[minute]?.rest.bound()
    }

    /// - Parameter service: empty for any.
    public mutating func addGap(of service: String = "", at now: UInt64) {
        self.add(CallTable.Row(at: now), to: CallPair(gapOf: service), at: now)
    }

    /// Call it every few seconds.
    public mutating func tidy(at now: UInt64) {
        for (minute, calls) in self.minutes where minute.end <= now && !calls.rest.isEmpty {
            var sum: CallTable = calls.rest
            for page in calls.pages { _ = sum.add(bytes: page) }
            self.minutes[minute] = ([sum.page], CallTable())
        }
        self.minutes = self.minutes.filter { $0.key.end + Self.minutesKept * 60 > now && $0.key.start <= now }
        for (name, node) in self.nodes where now.less(node.heard) > Self.patience {
            self.nodes[name] = nil
            self.lose(node, at: now)
        }
        self.watch.tidy(at: now)
        if !self.awaited.isEmpty, now > self.loaded + 3 * Self.patience {
            // These have ended with calls that only the former leader had.
            self.awaited = []
            self.addGap(at: self.loaded)
        }
    }

    // MARK: - Writing

    /// A write a minute for a small mesh. A large one adds about 4 KB a minute to the Raft log, and writes at least twice an hour.
    public func isDue(at now: UInt64) -> Bool {
        let pause: UInt64 = self.isUrgent ? 60 : UInt64(min(max(self.lastWrite.bytes / 4_096, 1), 30)) * 60
        let isWanted: Bool = self.hasCalls || self.stored.head == nil && !self.nodes.isEmpty
        return now < self.lastWrite.time
            || now - self.lastWrite.time >= (isWanted ? pause : Span.hour)
                && (isWanted || self.stored.head != nil && !self.pending.isEmpty)
    }

    /// True if a write would save something.
    public var hasNews: Bool { self.hasCalls || self.isUrgent || self.stored.head != nil && !self.pending.isEmpty }

    /// It must be followed by `wrote`, before the next one.
    /// - Returns: see `CallPages.changes`. They must be applied together, and only while the head is unchanged.
    public mutating func write(at now: UInt64) -> [String: [UInt8]] {
        let kept: [(key: UInt64, value: Run)] = self.runs
            .filter { now.less($0.value.heard) < ($0.value.hasStopped ? Self.memoryOfStopped : Self.memory) }
            .sorted { $0.value.heard > $1.value.heard }
        self.runs = Dictionary(uniqueKeysWithValues: kept.prefix(Self.runsMax).map { ($0.key, $0.value) })
        let cursors: [CallPages.Head.Cursor] = self.runs.map {
            .init(
                run: $0.key, through: $0.value.held, heard: self.awaited.contains($0.key) ? now : $0.value.heard,
                hasStopped: $0.value.hasStopped)
        }
        let changes: [String: [UInt8]] = self.stored.changes(
            adding: self.pending, .init(began: self.began, written: now, history: self.history, cursors: cursors))
        self.writing = (self.pending, self.runs.mapValues(\.held))
        (self.pending, self.hasCalls, self.isUrgent) = ([:], false, false)
        self.lastWrite = (now, changes.values.reduce(0) { $0 + $1.count })
        return changes
    }

    /// - Parameter pages: after the write. Nil if it has failed, or may have.
    public mutating func wrote(_ pages: CallPages?) {
        guard let (hours, held) = self.writing.take() else { return }
        guard let pages else {
            // While nothing can be written, all calls stay in one table.
            guard let newest = (Array(hours.keys) + self.pending.keys).max(by: { $0.start < $1.start }) else { return }
            var sum: CallTable = .init()
            for table in Array(hours.values) + self.pending.values { sum.add(table) }
            sum.bound()
            (self.pending, self.hasCalls) = ([newest: sum], true)
            return
        }
        self.stored = pages
        for (run, through) in held { self.runs[run]?.stored = through }
    }

    // MARK: - Reading

    /// The calls and gaps that were seen from `start` on. The counts begin with the minute, hour or day of that time.
    /// - Parameter service: leaves out the pairs in which it has no part.
    public func calls(since start: UInt64, about service: String? = nil, at now: UInt64) -> (
        calls: CallTable, start: UInt64
    ) {
        var (sum, earliest): (CallTable, UInt64) = (CallTable(), start)
        func add(_ span: Span, pages: [[UInt8]], tables: [CallTable]) {
            guard span.end > start else { return }
            earliest = min(earliest, span.start)
            for page in pages where !sum.add(bytes: page, about: service) { sum.addGap(at: min(span.end, now)) }
            for table in tables { sum.add(table) }
            sum.bound(to: 5 * CallTable.pairsMax)
        }
        if start > self.minutesBegin, now.less(start) < Self.minutesKept * 60 {
            for (span, minute) in self.minutes { add(span, pages: minute.pages, tables: [minute.rest]) }
        } else {
            for (span, page) in self.stored.pages { add(span, pages: [page], tables: []) }
            for hours in [self.writing?.hours ?? [:], self.pending] {
                for (span, table) in hours { add(span, pages: [], tables: [table]) }
            }
        }
        let found: CallTable = sum.filter { pair, row in
            row.last >= start - start % 60
                && (service == nil || pair.isGap || pair.source == service || pair.destination == service)
        }
        return (found, earliest)
    }

    /// See `CallsUnderWay.open`.
    public var open: CallTable {
        var sum: CallTable = .init()
        for node in self.nodes.values { _ = sum.add(bytes: node.open) }
        return sum
    }

    /// Those of the pairs whose denial is news: they have worked within a day, or were never denied before that.
    public func formerlyAdmitted(of pairs: Set<CallPair>, at now: UInt64) -> Set<CallPair> {
        let destinations: Set<String> = Set(pairs.map(\.destination))
        let service: String? = destinations.count == 1 ? destinations.first : nil
        var (lately, earlier, deniedEarlier): (Set<CallPair>, Set<CallPair>, Set<CallPair>) = ([], [], [])
        // In a sum, the denials would hide the hours in which a pair only had open connections.
        func look(at table: CallTable, of span: Span) {
            let whole: CallTable = table.withoutSubsets
            for pair in pairs {
                guard let counts = whole[pair]?.counts else { continue }
                if span.end + Span.day > now {
                    if counts.isAdmitted { lately.insert(pair) }
                    continue
                }
                if counts.isAdmitted { earlier.insert(pair) }
                if counts.denied > 0 { deniedEarlier.insert(pair) }
            }
        }
        for (span, page) in self.stored.pages {
            var table: CallTable = .init()
            if table.add(bytes: page, about: service) { look(at: table, of: span) }
        }
        for hours in [self.writing?.hours ?? [:], self.pending] {
            for (span, table) in hours { look(at: table, of: span) }
        }
        return lately.union(earlier.subtracting(deniedEarlier))
    }
}
