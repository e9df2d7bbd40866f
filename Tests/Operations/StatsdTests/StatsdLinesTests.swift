import ClusterAPI
import LocalAgent
import Statsd
import Testing
import Units

struct StatsdLinesTests {
    private func gauge(_ name: String, label: String? = nil) -> Metric {
        var metric = Metric(kind: .gauge, name: name, value: 3)
        metric.labels = label.map { [Metric.Label("server", $0)] } ?? []
        return metric
    }

    @Test func aCounterIsSentAsItsIncrease() {
        var lines = StatsdLines(StatsdSettings(), .statsd, hostName: "h")
        let sent = [5, 5, 7, 1].map { lines.packets([Metric(kind: .counter, name: "consul.raft.apply", value: $0)]) }
        #expect(sent == [["consul.raft.apply:5|c\n"], [], ["consul.raft.apply:2|c\n"], ["consul.raft.apply:1|c\n"]])
    }

    @Test func theMeanOfNewTimesStandsForAllOfThem() {
        var lines = StatsdLines(StatsdSettings(), .statsd, hostName: "h")
        let times = TimeSamples()
        let sent = [[10], [1, 3]].map { values in
            for value in values { times.add(.milliseconds(UInt64(value)), at: .start) }
            return lines.packets([Metric(name: "consul.kvs.apply", times.summary)])
        }
        #expect(sent == [["consul.kvs.apply:10|ms\n"], ["consul.kvs.apply:2|ms|@0.5\n"]])
    }

    @Test func noNumberHasAnExponent() {
        var lines = StatsdLines(StatsdSettings(), .dogstatsd, hostName: "h")
        let times = TimeSamples()
        for _ in 0..<25_000 { times.add(.milliseconds(2), at: .start) }
        #expect(lines.packets([Metric(name: "t", times.summary)]) == ["t:2|ms|@0.00004\n"])
        for (value, text) in [(-1.25e-7, "-0.000000125"), (1.5e20, "150000000000000000000"), (0.5, "0.5")] {
            #expect(lines.packets([Metric(kind: .gauge, name: "g", value: value)]) == ["g:\(text)|g\n"])
        }
    }

    @Test func aNegativeGaugeIsNoDecrease() {
        var lines = StatsdLines(StatsdSettings(), .statsd, hostName: "h")
        #expect(lines.packets([Metric(kind: .gauge, name: "g", value: -5)]) == ["g.h:0|g\ng.h:-5|g\n"])
    }

    @Test func aLabelEndsNoFieldAndNoLine() {
        var settings = StatsdSettings()
        settings.tags = ["env:test"]
        let sent = [StatsdLines.Dialect.statsd, .dogstatsd].map { dialect in
            var lines = StatsdLines(settings, dialect, hostName: "h")
            return lines.packets([self.gauge("consul.lag", label: "a:1|c\nb")])
        }
        #expect(sent == [["consul.h.lag.a_1_c_b:3|g\n"], ["consul.lag:3|g|#env:test,server:a:1_c_b\n"]])
    }

    @Test func theLongestFilterDecidesByTheNameWithItsPrefix() {
        var settings = StatsdSettings()
        (settings.prefix, settings.allowsByDefault) = ("shop", false)
        settings.filters = ["+shop.raft", "-shop.raft.leader", "+shop.both", "-shop.both", "xshop.state"]
        var lines = StatsdLines(settings, .dogstatsd, hostName: "h")
        let names = ["consul.raft.peers", "consul.raft.leader.x", "consul.both", "consul.state"]
        #expect(lines.packets(names.map { self.gauge($0) }) == ["shop.raft.peers:3|g\n"])
    }

    @Test func eachPacketFitsIntoOneFrame() {
        var lines = StatsdLines(StatsdSettings(), .dogstatsd, hostName: "h")
        let packets = lines.packets((0..<500).map { self.gauge("consul.n\($0)") })
        #expect(packets.allSatisfy { $0.utf8.count <= 1400 } && packets.joined().count { $0 == "\n" } == 500)
    }
}
