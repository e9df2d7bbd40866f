import Dialing
import Testing
import Units

/// A core, its clock, and the jobs that it has started and not stopped.
private struct Bench {
    var core: DialCore<Void>
    var now = Instant.start + .seconds(100)
    var jobs: [DialJob] = []
    var disconnected: [String] = []

    init(_ settings: DialSettings, _ addresses: [String]) {
        self.core = DialCore(settings, now: self.now)
        self.obey(self.core.dial(addresses, now: self.now))
    }

    var work: [String] { self.jobs.map { "\($0.kind) \($0.address)" }.sorted() }

    mutating func obey(_ directives: [DialDirective]) {
        for directive in directives {
            switch directive {
            case .start(let job): self.jobs.append(job)
            case .stop(let job): self.jobs.removeAll { $0 == job }
            case .disconnect(let address): self.disconnected.append(address)
            }
        }
    }

    mutating func finish(_ kind: DialJob.Kind, _ address: String, _ outcome: DialOutcome<Void>, jitter: UInt64 = 0)
        throws
    {
        let job = try #require(self.jobs.first { $0.kind == kind && $0.address == address })
        self.now = max(self.now, job.start)
        self.obey(self.core.finish(job, outcome, began: job.start, now: self.now, jitter: jitter))
    }

    mutating func fail(_ address: String, _ kind: DialFailure.Kind, _ text: String = "", jitter: UInt64 = 0) throws {
        try self.finish(.probe, address, .failed(DialFailure(kind, text)), jitter: jitter)
    }
}

@Suite struct DialCoreTests {
    @Test func aRefusalIsReportedBeforeALongerTextOfADeadServer() throws {
        var bench = Bench(.datacenter, ["a", "b", "c"])
        try bench.fail("a", .unreachable, "can't reach a, for a reason that takes many words")
        try bench.fail("c", .refused, "old key")
        try bench.fail("b", .refused, "key")
        #expect(bench.core.reach.failure == "key")
        #expect(bench.core.reach.failure(besides: ["b", "c"]).hasPrefix("can't reach"))
    }

    @Test func theBackoffGrowsToItsLimitAndAResponseResetsIt() throws {
        var bench = Bench(.datacenter, ["a"])
        func pause(jitter: UInt64 = 0) throws -> Nanoseconds {
            try bench.fail("a", .unreachable, jitter: jitter)
            return bench.jobs[0].start.since(bench.now)
        }
        #expect(try [pause(), pause(), pause()] == [.milliseconds(200), .milliseconds(400), .milliseconds(400)])
        for _ in 0..<100 { #expect(try (.milliseconds(401) ... .milliseconds(500)).contains(pause(jitter: .max))) }
        try bench.finish(.probe, "a", .answered((), .leader))
        #expect(try pause() == .milliseconds(200))
    }

    @Test func requestsPreferTheLeaderAndViewsStayWithAFollower() throws {
        var bench = Bench(.datacenter, ["a", "b", "c"])
        for (address, standing) in [("a", Standing.leaderless), ("b", .follower), ("c", .leader)] {
            try bench.finish(.probe, address, .answered((), standing))
        }
        #expect(bench.core.reach.usable == ["c", "b", "a"])
        #expect(["a", "b"].map(bench.core.reach.source(after:)) == ["c", "b"])
    }

    @Test func aCallerIsDialedOnlyWhileTheStoredAddressesLeadToNoLeader() throws {
        var bench = Bench(.datacenter, ["a"])
        try bench.finish(.probe, "a", .answered((), .leader))
        bench.obey(bench.core.noteCall(from: "z", now: bench.now))
        #expect(bench.work == ["probe a"])
        try bench.fail("a", .unreachable)
        #expect(bench.work == ["probe a", "probe z"])
        bench.now = bench.now + .seconds(30)
        try bench.fail("a", .unreachable)
        #expect(bench.work == ["probe a"])
    }

    @Test func aConversationOutlastsItsAddressInTheRecord() throws {
        var bench = Bench(.peer, ["a", "b"])
        try bench.finish(.probe, "b", .answered((), .follower))
        bench.obey(bench.core.dial(["c"], now: bench.now))
        #expect(bench.work == ["converse b", "probe b"])
        try bench.finish(.converse, "b", .failed(DialFailure(.declined, "")))
        #expect(bench.work == ["probe c"])
    }

    @Test func aConversationThatFailsAtOnceDoesNotSpeedUpTheProbes() throws {
        var bench = Bench(.peer, ["a", "b"])
        try bench.finish(.probe, "b", .answered((), .follower))
        try bench.finish(.converse, "b", .failed(DialFailure(.declined, "")))
        #expect(bench.jobs.map { $0.start.since(bench.now) } == [.milliseconds(500), .milliseconds(500)])
    }

    @Test(arguments: [DialSettings.Purpose.peer, .datacenter])
    func onlyAPeerLeavesAServerThatDeclines(purpose: DialSettings.Purpose) throws {
        var bench = Bench(purpose == .peer ? .peer : .datacenter, ["balancer"])
        try bench.fail("balancer", .declined)
        #expect(bench.disconnected == (purpose == .peer ? ["balancer"] : []))
    }

    @Test(arguments: [nil, false, true] as [Bool?]) func onlyARecordedDeletionEndsAPeering(isDeleted: Bool?) throws {
        var bench = Bench(.peer, ["a"])
        try bench.fail("a", .disowned)
        try bench.finish(.inquire, "a", .inquired(isDeleted: isDeleted))
        #expect(bench.work == [isDeleted == true ? "end a" : "probe a"])
    }
}
