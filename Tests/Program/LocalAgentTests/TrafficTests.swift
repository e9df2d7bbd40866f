import Foundation
import LocalAgent
import Testing
import Units

@Suite("Who calls whom")
struct TrafficTests {
    private let pair = TrafficPair(source: "web", destination: "api")

    private func requests(_ count: UInt64) -> TrafficCounts {
        var counts = TrafficCounts()
        counts.requests = count
        return counts
    }

    private func job(_ number: UInt64) -> TrafficPair { TrafficPair(source: "job-\(number)", destination: "api") }

    /// Nil if the store writes nothing.
    private func saved(_ store: TrafficStore) throws -> [UInt8]? {
        var file: [UInt8]?
        try store.save { file = $0 }
        return file
    }

    private func sources(_ tally: TrafficTally) -> [String] {
        tally.metrics.filter { $0.name == "serai.mesh.requests" }.map { $0.labels[0].value }
    }

    @Test func aSeriesEndsSoonAfterItsProxyOrADayAfterItsLastCall() {
        let tally = TrafficTally()
        for pair in [self.pair, self.job(1)] { tally.add(self.requests(1), to: pair, at: .start) }
        for (seconds, left) in [(UInt64(60), ["job-1", "web"]), (300, ["web"]), (86_400, [])] {
            tally.endIdleSeries(callers: ["web"], at: .start + .seconds(seconds))
            #expect(self.sources(tally) == left)
        }
    }

    @Test func aFullTallyCountsNewPairsAndItsNewsStayBounded() {
        let tally = TrafficTally(most: 4)
        for number: UInt64 in 1...9 {
            tally.add(self.requests(1), to: self.job(number), at: .start + .seconds(number))
            tally.putBack([self.job(100 + number): self.requests(1)])
        }
        #expect(self.sources(tally) == ["job-6", "job-7", "job-8", "job-9"])
        #expect(tally.takeNews().count == 4)
    }

    @Test func inAFullHourThePairsWithTheFewestCallsGiveWay() {
        let store = TrafficStore()
        store.record([self.pair: self.requests(50)], at: 0)
        for number: UInt64 in 1...20_000 { store.record([self.job(number): self.requests(1)], at: 0) }
        let traffic: Traffic = store.traffic(ofLast: 3600, at: 0)
        #expect(traffic[self.pair] == self.requests(50))
        #expect(traffic[self.job(20_000)] != nil)
        #expect(traffic.count == 15_001)
        store.record(traffic, at: 3600)
        #expect(store.savingPause > .seconds(300))
    }

    @Test func oldTrafficLeavesTheFileWithoutNewCalls() throws {
        let store = TrafficStore()
        #expect(try self.saved(store) == nil)
        store.record([self.pair: self.requests(1)], at: 0)
        #expect(throws: CancellationError.self) { try store.save { _ in throw CancellationError() } }
        #expect(try self.saved(store) != nil)
        store.expire(at: 60)
        #expect(try self.saved(store) == nil)
        store.expire(at: 2 * 86_400)
        #expect(!String(decoding: try #require(try self.saved(store)), as: UTF8.self).contains("web"))
    }

    @Test func aServerKnowsTheLastMinutesAndTheLastDay() throws {
        let store = TrafficStore()
        let noon: UInt64 = 1_800_000_000 / 86_400 * 86_400
        store.record([self.pair: self.requests(1)], at: noon)
        store.record([self.pair: self.requests(10)], at: noon + 600)
        store.record([self.pair: self.requests(100)], at: noon + 7200)
        let now = noon + 7230
        #expect(store.traffic(ofLast: 60, at: now)[self.pair] == self.requests(100))
        #expect(store.traffic(ofLast: 86_400, at: now)[self.pair] == self.requests(111))
        let next = TrafficStore()
        #expect(next.restore(try #require(try self.saved(store))))
        #expect(next.traffic(ofLast: 86_400, at: now) == store.traffic(ofLast: 86_400, at: now))
        // A day later, new calls make room.
        store.record([self.pair: self.requests(1000)], at: now + 86_400)
        #expect(store.traffic(ofLast: 86_400, at: now + 86_400)[self.pair] == self.requests(1100))
        #expect(!next.restore(Array("[]".utf8)))
    }

    @Test func whatWasNotSentComesWithTheNextNews() {
        let tally = TrafficTally(most: 1)
        tally.add(self.requests(2), to: self.pair, at: .start)
        let news = tally.takeNews()
        #expect(news == [self.pair: self.requests(2)])
        #expect(tally.takeNews().isEmpty)
        tally.add(self.requests(3), to: self.pair, at: .start)
        tally.putBack(news)
        #expect(tally.takeNews() == [self.pair: self.requests(5)])
        #expect(tally.metrics.first { $0.name == "serai.mesh.requests" }?.value == 5)
    }

    @Test func subsetsTravelInRowsOfTheirOwn() throws {
        let canary = TrafficPair(source: "web", destination: "api", subset: "v2")
        let traffic: Traffic = [self.pair: self.requests(9), canary: self.requests(1)]
        let bytes = TrafficReport(traffic).bytes
        #expect(TrafficReport(bytes: bytes)?.traffic == traffic)
        #expect(traffic.withoutSubsets == [self.pair: self.requests(10)])
        // As releases up to 0.3.0 have stored it.
        let older = String(decoding: bytes, as: UTF8.self).replacingOccurrences(of: "Subset", with: "Unknown")
        #expect(TrafficReport(bytes: Array(older.utf8))?.traffic == traffic.withoutSubsets)
        let tally = TrafficTally()
        for (pair, counts) in traffic { tally.add(counts, to: pair, at: .start) }
        #expect(tally.metrics.filter { $0.name == "serai.mesh.requests" }.map(\.value) == [10])
    }

    @Test func aReportThatIsNoneIsRefused() {
        #expect(TrafficReport(bytes: Array("{}".utf8)) == nil)
        // Services have shorter names.
        let long = TrafficPair(source: String(repeating: "a", count: 513), destination: "api")
        #expect(TrafficReport([long: self.requests(7)]).traffic.isEmpty)
        #expect(TrafficReport(bytes: TrafficReport([self.pair: self.requests(7)]).bytes)?.traffic.count == 1)
    }
}
