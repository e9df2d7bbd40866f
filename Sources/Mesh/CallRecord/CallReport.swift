/// What a proxy, or all proxies of a node, do at this moment.
public struct CallsUnderWay: Sendable, Codable {
    /// The open connections and streams, as `connections` and `receivedConnections`.
    public var open: CallTable = .init()
    /// The calls that wait for a connection in vain. They have not failed yet, so only `FailureWatch` counts them.
    public var stuck: CallTable = .init()

    public init() {}
}

/// What a built-in proxy tells its agent.
public struct ProxyCalls: Sendable, Codable {
    /// Random. A report without an answer is sent again, and must count once.
    public var id: UInt64 = 0
    /// The calls since its last report.
    public var news: CallTable = .init()
    public var underWay: CallsUnderWay = .init()
    /// Those that the proxy stands for, in lower case. The agent adds them.
    public var services: Set<String> = []

    private enum CodingKeys: String, CodingKey { case id, news, underWay }

    public init() {}
}

/// What a node tells the leader. Its times are those of the node's own steady clock.
public struct CallReport: Sendable, Codable {
    /// The calls between two numbers of the node's sequence.
    struct Batch: Sendable, Codable {
        var after: UInt64
        var through: UInt64
        var calls: CallTable
    }

    /// The leader's answer, as numbers of the node's sequence.
    public struct Receipt: Sendable, Codable, Equatable {
        /// The calls up to this number are in the Raft log.
        var stored: UInt64
        /// Those up to this one are at least in the leader's memory.
        var held: UInt64
    }

    /// Random for each process.
    var run: UInt64
    var now: UInt64
    /// The node no longer has the calls up to this number.
    var dropped: UInt64
    /// The last batch that it had to drop before it was stored. 0 if there is none.
    var abandoned: UInt64
    /// The end of the node's sequence, and whether it has further calls that are in no batch yet.
    var newest: UInt64
    var keepsBack: Bool
    var batches: [Batch]
    public var underWay: CallsUnderWay = .init()
    /// The proxies that report, by id: true for those that also name their callers, or have none.
    public var proxies: [String: Bool] = [:]
    /// True if the node stops.
    public var isLast: Bool = false
}

/// Keeps the calls of one node until they are in the Raft log. So each is counted once, whichever leaders fail.
public struct CallOutbox: Sendable {
    private struct Kept {
        var after: UInt64
        var through: UInt64
        var sealed: UInt64
        var page: [UInt8]
    }

    private let run: UInt64
    private var news: CallTable = .init()
    private var kept: [Kept] = []
    private var newest: UInt64 = 0
    private var abandoned: UInt64 = 0
    /// What the leader has. Nil after a report without a receipt.
    private var held: UInt64? = 0
    /// True if the last report has left out the news.
    private var hasKeptBack: Bool = false

    /// A leader writes at least twice an hour. This is for one that can't.
    private static let keptBytesMax: Int = 8 << 20
    private static let keptMax: Int = 1_000

    public init(run: UInt64) { self.run = run }

    public var isEmpty: Bool { self.news.isEmpty && self.kept.isEmpty }
    /// True if the leader is known to lack calls of an earlier report.
    public var isBehind: Bool { self.held.map { $0 < self.newest || self.hasKeptBack } ?? false }

    public mutating func add(_ calls: CallTable) {
        self.news.add(calls)
        self.news.bound()
    }

    /// It must be followed by `received`.
    public mutating func report(at now: UInt64) -> CallReport {
        // While no leader answers, the news add up in one table.
        self.hasKeptBack = self.held == nil && !self.news.isEmpty
        if self.held != nil, !self.news.isEmpty {
            self.kept.append(Kept(after: self.newest, through: self.newest + 1, sealed: now, page: self.news.page))
            (self.news, self.newest) = (CallTable(), self.newest + 1)
        }
        while self.kept.count > Self.keptMax || self.kept.reduce(0, { $0 + $1.page.count }) > Self.keptBytesMax {
            self.abandoned = self.kept.removeFirst().through
        }
        // The leader may have stored these, and has forgotten this process since. They would count twice.
        while let oldest = self.kept.first, now.less(oldest.sealed) >= CallLedger.memory {
            self.abandoned = self.kept.removeFirst().through
        }
        var (batches, bytes): ([CallReport.Batch], Int) = ([], 0)
        for one in self.kept where one.through > self.held ?? .max {
            bytes += one.page.count
            guard bytes <= CallTable.pageBytesMax, let calls = CallTable(bytes: one.page) else { break }
            batches.append(.init(after: one.after, through: one.through, calls: calls))
        }
        return CallReport(
            run: self.run, now: now, dropped: self.kept.first?.after ?? self.newest, abandoned: self.abandoned,
            newest: self.newest, keepsBack: self.hasKeptBack, batches: batches)
    }

    /// - Parameter receipt: nil if none has come.
    public mutating func received(_ receipt: CallReport.Receipt?, at now: UInt64) {
        self.held = receipt?.held
        guard let receipt else { return }
        self.kept.removeAll { $0.through <= receipt.stored }
        if self.abandoned <= receipt.stored { self.abandoned = 0 }
        // A new leader gets the older batches of all nodes at once, so each node joins its own.
        let older: [Int] = self.kept.indices.filter {
            self.kept[$0].after >= receipt.held && self.kept[$0].sealed + 60 < now
        }
        guard let first = older.first, let last = older.last, first < last else { return }
        var sum: CallTable = .init()
        for one in self.kept[first...last] { _ = sum.add(bytes: one.page) }
        var joined: Kept = self.kept[last]
        (joined.after, joined.sealed, joined.page) = (self.kept[first].after, self.kept[first].sealed, sum.page)
        self.kept.replaceSubrange(first...last, with: [joined])
    }
}
