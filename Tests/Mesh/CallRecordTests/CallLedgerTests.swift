import CallRecord
import TestSupport
import Testing
import Units

private let (hour, day): (UInt64, UInt64) = (3_600, 86_400)

private func table(_ pair: CallPair, _ counts: [CallCounts.Counter: UInt64], at time: UInt64) -> CallTable {
    var table = CallTable()
    table.add(CallCounts(counts), to: pair, at: time)
    return table
}

/// A leader, and the documents that outlast it.
private struct Cluster {
    var documents: [String: [UInt8]] = [:]
    var now: UInt64 = 1_800_000_000
    var history: UInt64 = 1
    var ledger: CallLedger
    var writes: [UInt64] = []

    init() { self.ledger = CallLedger(CallPages([:]), history: 1, at: self.now) }

    mutating func electLeader() {
        self.ledger = CallLedger(CallPages(self.documents), history: self.history, at: self.now)
    }

    /// A write that arrives although it seems to have failed makes the leader begin again.
    mutating func tick(arrives: Bool = true, isConfirmed: Bool = true) {
        self.ledger.tidy(at: self.now)
        guard self.ledger.isDue(at: self.now) else { return }
        let changes = self.ledger.write(at: self.now)
        guard arrives else { return self.ledger.wrote(nil) }
        self.writes.append(self.now)
        for (name, body) in changes { self.documents[name] = body.isEmpty ? nil : body }
        if isConfirmed { self.ledger.wrote(CallPages(self.documents)) } else { self.electLeader() }
    }

    mutating func hear(_ outbox: inout CallOutbox, arrives: Bool = true, isConfirmed: Bool = true) {
        let report = outbox.report(at: self.now)
        let receipt = arrives ? self.ledger.take(report, of: "n", at: self.now) : nil
        outbox.received(isConfirmed ? receipt : nil, at: self.now)
    }

    mutating func call(_ pair: CallPair, _ counts: [CallCounts.Counter: UInt64], from outbox: inout CallOutbox) {
        outbox.add(table(pair, counts, at: self.now))
        self.hear(&outbox)
        self.tick()
    }

    func calls(ofLast seconds: UInt64 = 35 * day) -> CallTable {
        self.ledger.calls(since: self.now - seconds, at: self.now).calls
    }
}

@Suite("The record of calls")
struct CallLedgerTests {
    private let pair = CallPair(source: "web", destination: "db")

    @Test(arguments: 1...40 as ClosedRange<UInt64>)
    func eachCallCountsOnceWhicheverLeadersReportsAndWritesFail(seed: UInt64) {
        var dice = SeededGenerator(seed: seed)
        var cluster = Cluster()
        var outboxes = (1...3).map { CallOutbox(run: $0) }
        var made: [CallPair: UInt64] = [:]
        for step in 0..<600 {
            let isCalm = step >= 590
            cluster.now += 10
            for node in outboxes.indices {
                if !isCalm, dice.chance(60) {
                    let pair = CallPair(source: "s\(Int.random(in: 0..<5, using: &dice))", destination: "d\(node)")
                    outboxes[node].add(table(pair, [.requests: 3], at: cluster.now))
                    made[pair, default: 0] += 3
                }
                cluster.hear(
                    &outboxes[node], arrives: isCalm || dice.chance(85), isConfirmed: isCalm || dice.chance(85))
            }
            cluster.tick(arrives: dice.chance(60), isConfirmed: isCalm || dice.chance(80))
            if !isCalm, dice.chance(3) { cluster.electLeader() }
        }
        let counted = Dictionary(uniqueKeysWithValues: cluster.calls().all.map { ($0.pair, $0.row.counts.calls) })
        #expect(counted == made)
        #expect(zip(cluster.writes, cluster.writes.dropFirst()).allSatisfy { $1 - $0 >= 60 })
    }

    @Test func aMonthlyJobStaysFor35DaysAndTheRecordDoesNotGrow() {
        var (cluster, outbox) = (Cluster(), CallOutbox(run: 1))
        let job = CallPair(source: "job", destination: "db")
        cluster.call(job, [.connections: 2], from: &outbox)
        for hours in 1...(50 * 24 as UInt64) {
            cluster.now += hour
            cluster.call(self.pair, [.requests: 1], from: &outbox)
            if hours == 35 * 24 {
                #expect(cluster.calls()[job]?.counts.calls == 2 && cluster.calls(ofLast: 30 * day)[job] == nil)
            }
            #expect(cluster.documents.count <= 1 + 48 + 37)
        }
        #expect(cluster.calls(ofLast: 60 * day)[job] == nil)
        #expect(cluster.calls(ofLast: 3 * hour)[self.pair]?.counts.calls == 4)
    }

    @Test func aRestoreAndANodeThatEndsWithItsLeaderLeaveGaps() {
        for isRestore in [true, false] {
            var (cluster, outbox) = (Cluster(), CallOutbox(run: 1))
            cluster.call(self.pair, [.requests: 1], from: &outbox)
            if isRestore { cluster.history += 1 }
            cluster.electLeader()
            if isRestore { cluster.hear(&outbox) }
            cluster.now += 120
            cluster.tick()
            #expect(cluster.calls()[CallPair(gapOf: "")] != nil)
        }
    }

    @Test func aLastReportThatIsRepeatedAfterAWriteCountsOnce() {
        for changesLeader in [false, true] {
            var (cluster, outbox) = (Cluster(), CallOutbox(run: 1))
            outbox.add(table(self.pair, [.requests: 1], at: cluster.now))
            var report = outbox.report(at: cluster.now)
            report.isLast = true
            _ = cluster.ledger.take(report, of: "n", at: cluster.now)
            cluster.tick()
            if changesLeader { cluster.electLeader() }
            _ = cluster.ledger.take(report, of: "n", at: cluster.now)
            cluster.now += 120
            cluster.tick()
            #expect(cluster.calls().all.map(\.row.counts.calls) == [1])
        }
    }

    @Test func aNodeThatReturnsWhenTheLeaderHasForgottenItCountsOnce() {
        var (cluster, outbox, other) = (Cluster(), CallOutbox(run: 1), CallOutbox(run: 2))
        cluster.call(self.pair, [.requests: 1], from: &outbox)
        cluster.now += 3 * day
        cluster.call(CallPair(source: "job", destination: "db"), [.requests: 1], from: &other)
        for _ in 0..<3 { cluster.hear(&outbox) }
        #expect(cluster.calls()[self.pair]?.counts.calls == 1)
    }

    @Test func aHeadThatCanNotBeReadLeavesAGapAndCountsNothingTwice() {
        var (cluster, outbox) = (Cluster(), CallOutbox(run: 1))
        let start = cluster.now
        cluster.call(self.pair, [.requests: 1], from: &outbox)
        cluster.documents[CallPages.headName] = Array("{".utf8)
        cluster.now += 10
        cluster.electLeader()
        for _ in 0..<3 { cluster.hear(&outbox) }
        cluster.call(self.pair, [.requests: 10], from: &outbox)
        cluster.electLeader()
        #expect(cluster.calls()[self.pair]?.counts.calls == 11)
        #expect(cluster.calls()[CallPair(gapOf: "")] != nil && cluster.ledger.began <= start)
    }

    /// Backups have these bytes.
    @Test func aStoredHeadIsRead() {
        let head = #"{"began":100,"written":200,"history":1,"cursors":[[7,3,200],[8,1,190,1]]}"#
        #expect(CallLedger(CallPages([CallPages.headName: Array(head.utf8)]), history: 1, at: 300).began == 100)
    }

    @Test func aFullOutboxLeavesAGapOnlyIfTheLeaderLacksWhatItHasDropped() {
        var (cluster, outbox) = (Cluster(), CallOutbox(run: 1))
        for _ in 0..<1_010 {
            outbox.add(table(self.pair, [.requests: 1], at: cluster.now))
            cluster.hear(&outbox)
        }
        #expect(cluster.calls().all.map(\.row.counts.calls) == [1_010])
        cluster.electLeader()
        for _ in 0..<2 { cluster.hear(&outbox) }
        #expect(cluster.calls()[self.pair]?.counts.calls == 1_000 && cluster.calls()[CallPair(gapOf: "")] != nil)
    }

    @Test func aNodeThatStopsBeforeItHasSentAllLeavesAGap() {
        var (cluster, outbox) = (Cluster(), CallOutbox(run: 1))
        outbox.add(table(self.pair, [.requests: 1], at: cluster.now))
        cluster.hear(&outbox, arrives: false)
        var report = outbox.report(at: cluster.now)
        report.isLast = true
        _ = cluster.ledger.take(report, of: "n", at: cluster.now)
        cluster.now += 60
        cluster.tick()
        #expect(cluster.calls().all.map(\.pair) == [CallPair(gapOf: "")])
    }

    @Test func theProxiesOfANodeThatFallsSilentOrRestartsCountAsStopped() {
        for restarts in [false, true] {
            var (cluster, outbox, next) = (Cluster(), CallOutbox(run: 1), CallOutbox(run: 2))
            var report = outbox.report(at: cluster.now)
            report.proxies = ["web-proxy": true]
            _ = cluster.ledger.take(report, of: "n", at: cluster.now)
            if restarts { cluster.hear(&next) } else { cluster.now += 60 }
            cluster.tick()
            #expect(cluster.calls().all.map(\.pair) == [CallPair(stopOf: "")])
        }
    }

    @Test func aDeniedPoolIsNewsAndADeniedStrangerIsNot() {
        var (cluster, outbox) = (Cluster(), CallOutbox(run: 1))
        let stranger = CallPair(source: "stranger", destination: "db")
        let denied: [CallCounts.Counter: UInt64] = [.receivedConnections: 5, .denied: 5]
        cluster.call(self.pair, [:], from: &outbox)
        for (pause, news) in [(2 * hour, [self.pair]), (2 * day, [])] {
            cluster.now += pause
            for pair in [self.pair, stranger] { cluster.call(pair, denied, from: &outbox) }
            #expect(cluster.ledger.formerlyAdmitted(of: [self.pair, stranger], at: cluster.now) == Set(news))
        }
    }

    @Test func oneServiceCanNotPushOutThePairsOfOthers() throws {
        var all = table(self.pair, [.requests: 1], at: 5)
        for number in 0..<3_000 {
            let name = "\(number)" + String(repeating: "x", count: 500)
            all.add(CallCounts([.requests: 1 << 40]), to: CallPair(source: "flood", destination: name), at: 5)
        }
        #expect(all.page.count <= CallTable.pageBytesMax)
        let kept = try #require(CallTable(bytes: all.page))
        #expect(kept[self.pair] != nil && kept[CallPair(gapOf: "")] != nil)
    }

    /// Backups have these bytes.
    @Test func aStoredPageIsReadAndDamagedOnesAreRefusedOrHarmless() throws {
        let page: [UInt8] = [1, 100, 3, 0, 3, 119, 101, 98, 2, 100, 98, 1, 2, 0, 0, 0, 0, 0, 0x81, 0x40, 0xAC, 2, 7]
        #expect(table(self.pair, [.requests: 300, .denied: 7], at: 100).bytes == page)
        let row = try #require(CallTable(bytes: page)?[self.pair])
        #expect(row == CallTable.Row(CallCounts([.requests: 300, .denied: 7]), at: 100))
        var cluster = Cluster()
        for bytes in Mutations(of: [page], words: [], count: 5_000) {
            guard let calls = CallTable(bytes: bytes) else { continue }
            var outbox = CallOutbox(run: 1)
            outbox.add(calls)
            cluster.electLeader()
            cluster.hear(&outbox)
            #expect(cluster.calls().count <= calls.count)
        }
    }

    @Test func theEndThatHasMissedNothingDecides() {
        #expect(CallCounts([.requests: 10, .receivedRequests: 4]).calls == 10)
        #expect(CallCounts([.requests: 4, .receivedRequests: 13, .retries: 3]).calls == 10)
        #expect(CallCounts([.connections: 10, .receivedRequests: 10]).calls == 10)
        #expect(CallCounts([.requests: 10, .refused: 6, .receivedRequests: 10]).denied == 0)
        #expect(CallCounts([.requests: 10, .refused: 6]).denied == 6)
    }

    @Test func timesMayBeginWithDays() {
        let texts = ["30d", "1d12h", "90s", "d", "1.5d", "0", "-1d", "1h2d", ""]
        #expect(texts.map(CallPages.seconds) == [30 * day, 36 * hour, 90, nil, nil, nil, nil, nil, nil])
    }
}
