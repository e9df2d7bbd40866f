import CallRecord
import EnvoyMetrics
import TestSupport
import Testing

@Suite("Envoy's report of its metrics")
struct MetricsMessageTests {
    /// A field with bytes. All lengths are below 128.
    private func field(_ number: UInt8, _ content: [UInt8]) -> [UInt8] {
        [number << 3 | 2, UInt8(content.count)] + content
    }

    private func family(_ name: String, _ value: Double, type: UInt8 = 0) -> [UInt8] {
        let bits = withUnsafeBytes(of: value.bitPattern.littleEndian) { Array($0) }
        let metric = self.field(type == 0 ? 3 : 2, [1 << 3 | 1] + bits)
        return self.field(2, self.field(1, Array(name.utf8)) + [3 << 3, type] + self.field(4, metric))
    }

    private var message: [UInt8] {
        self.field(1, self.field(1, self.field(1, Array("web-proxy".utf8))))
            + self.family("cluster.api.upstream_rq_completed", 12) + self.family("cluster.api.upstream_rq_5xx", 3)
            + self.family("cluster.api.upstream_rq_active", 9, type: 1) + self.family("listener.upstream_cx_total", 5)
            + self.family("cluster.db.upstream_cx_total", 2) + self.family("cluster.db.upstream_rq_403", .nan)
    }

    @Test func onlyTheCountersOfClustersAreRead() throws {
        let found = try #require(MetricsMessage(self.message))
        #expect(found.proxy == "web-proxy")
        let (api, db) = (
            ClusterCounts([.completed: 12, .serverErrors: 3, .active: 9]), ClusterCounts([.connections: 2])
        )
        #expect(found.clusters == ["api": api, "db": db])
    }

    @Test func aProxyNamesOnlyTheCallersOfItsOwnServices() throws {
        let names = [
            "r.db/dc/dc1/svc/web", "e.db/dc/dc1/svc/web", "e.db/dc/dc2/svc/web", "d.db@west/dc/dc1/svc/a%2Fb", "c.db",
            "r.api/dc/dc1/svc/web",
        ]
        let found = try #require(MetricsMessage(names.flatMap { self.family("wasmcustom.0serai." + $0, 2) }))
        var proxy = CountingProxy(service: "db")
        (proxy.datacenter, proxy.destinations) = ("dc1", ["db"])
        let rows = CountedCalls(found, isFirst: false, by: proxy).calls.news.all
        let wanted: [CallPair: CallCounts] = [
            CallPair(source: "web", destination: "db"): CallCounts([.receivedRequests: 2]),
            CallPair(source: "web", destination: "db", sourcePlace: "dc2"): CallCounts([.receivedErrors: 2]),
            CallPair(source: "a/b", destination: "db", sourcePlace: "peer:west"): CallCounts([.denied: 2]),
            CallPair(gapOf: "db"): CallCounts(),
        ]
        #expect(Dictionary(uniqueKeysWithValues: rows.map { ($0.pair, $0.row.counts) }) == wanted)
    }

    @Test func theAddressesOfServicesOutsideAreRead() throws {
        let families = [
            self.family("cluster.outside~bank.update_attempt", 1), self.family("cluster.api.membership_change", 1),
            self.family("cluster.outside~mail.membership_total", 2, type: 1),
            self.family("cluster.outside~mail.membership_change", 1),
        ]
        let found = try #require(MetricsMessage(families.flatMap { $0 })).addresses
        #expect(found.mapValues(\.count) == ["outside~bank": 0, "outside~mail": 2])
        #expect(found.mapValues(\.haveChanged) == ["outside~bank": false, "outside~mail": true])
    }

    @Test func brokenBytesAreRefused() {
        #expect(MetricsMessage([]) != nil)
        for length in 1..<10 { #expect(MetricsMessage(Array(self.message.prefix(length))) == nil) }
        let extremes = [-1, 1e300, .infinity, 1.8e19].flatMap { value in
            self.family("cluster.api.upstream_rq_5xx", value)
                + self.family("cluster.outside~a.membership_total", value, type: 1)
                + self.family("cluster.upstream_cx_total", value)
                + self.family("cluster.outside~a.membership_change", value)
        }
        let mutations = Mutations(of: [self.message, extremes], words: ["cluster.", "outside~", "."], count: 20_000)
        #expect(mutations.count { MetricsMessage($0) != nil } > scaled(500))
    }
}
