import Foundation
import LocalAgent
import Testing

@Suite("Who calls whom")
struct TrafficTests {
    private let pair = TrafficPair(source: "web", destination: "api")

    private func requests(_ count: UInt64) -> TrafficCounts {
        var counts = TrafficCounts()
        counts.requests = count
        return counts
    }

    @Test func aServerKnowsTheLastMinutesAndTheLastDay() {
        let store = TrafficStore()
        #expect(store.isEmpty)
        let noon: UInt64 = 1_800_000_000 / 86_400 * 86_400
        store.record([self.pair: self.requests(1)], at: noon)
        store.record([self.pair: self.requests(10)], at: noon + 600)
        store.record([self.pair: self.requests(100)], at: noon + 7200)
        let now = noon + 7230
        #expect(store.traffic(ofLast: 60, at: now)[self.pair] == self.requests(100))
        #expect(store.traffic(ofLast: 86_400, at: now)[self.pair] == self.requests(111))
        let next = TrafficStore()
        #expect(next.restore(store.stored))
        #expect(next.traffic(ofLast: 86_400, at: now) == store.traffic(ofLast: 86_400, at: now))
        // A day later, new calls make room.
        store.record([self.pair: self.requests(1000)], at: now + 86_400)
        #expect(store.traffic(ofLast: 86_400, at: now + 86_400)[self.pair] == self.requests(1100))
        #expect(!next.restore(Array("[]".utf8)))
    }

    @Test func whatWasNotSentComesWithTheNextNews() {
        let tally = TrafficTally(most: 1)
        tally.add(self.requests(2), to: self.pair)
        tally.add(self.requests(2), to: TrafficPair(source: "web", destination: "db"))
        let news = tally.takeNews()
        #expect(news == [self.pair: self.requests(2)])
        #expect(tally.takeNews().isEmpty)
        tally.add(self.requests(3), to: self.pair)
        tally.putBack(news)
        #expect(tally.takeNews() == [self.pair: self.requests(5)])
        #expect(tally.metrics.first { $0.name == "serai.mesh.requests" }?.value == 5)
    }

    @Test func subsetsTravelInRowsThatOlderNodesAddUp() throws {
        let canary = TrafficPair(source: "web", destination: "api", subset: "v2")
        let traffic: Traffic = [self.pair: self.requests(9), canary: self.requests(1)]
        let bytes = TrafficReport(traffic).bytes
        #expect(TrafficReport(bytes: bytes)?.traffic == traffic)
        #expect(traffic.withoutSubsets == [self.pair: self.requests(10)])
        // As releases up to 0.3.0 read it, and write it.
        let older = String(decoding: bytes, as: UTF8.self).replacingOccurrences(of: "Subset", with: "Unknown")
        #expect(TrafficReport(bytes: Array(older.utf8))?.traffic == traffic.withoutSubsets)
        let tally = TrafficTally()
        for (pair, counts) in traffic { tally.add(counts, to: pair) }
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
