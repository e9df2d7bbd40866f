import APIModel
import HealthChecks
import LocalAgent
import Protocol
import Testing
import Units

/// An agent with one TTL check, whose disk answers when the test says so.
private struct Heartbeats {
    static let ttl = Nanoseconds.seconds(30)
    var script = Script()
    var disk: [StoredRow] = []
    var writing: [StoredChange]?
    var syncs = 0
    /// The time that the last runner has got.
    var remaining: Nanoseconds?

    init(ttl: Nanoseconds = Self.ttl) {
        self.start()
        let check = ttlCheck("c") { $0.ttl = ttl }
        self.tell { $0.request(.putCheck(check, configured: false), token: 1, at: $1) }
        self.finishWrites()
    }

    mutating func start() {
        (self.script.core, self.writing, self.remaining) = (Script().core, nil, nil)
        let (rows, wallTime) = (self.disk, self.script.wallTime)
        self.tell { $0.start(rows, token: 0, wallTime: wallTime, at: $1) }
    }

    mutating func report(_ status: String, _ output: String = "") {
        let wallTime = self.script.wallTime
        self.tell { $0.updateCheck("c", status: status, output: output, token: 2, wallTime: wallTime, at: $1) }
    }

    mutating func pass(_ time: Nanoseconds) {
        self.script.now = self.script.now + time
        self.script.wallTime += time.rawValue
    }

    mutating func finishWrites() { while self.writing != nil { self.finishWrite() } }

    mutating func finishWrite(failure: String? = nil) {
        guard let changes = self.writing else { return }
        (self.writing, self.syncs) = (nil, self.syncs + 1)
        for case .put(var row) in changes where failure == nil {
            // The renewal has a file of its own, so it outlives the row.
            row.renewal = self.disk.first { $0.kind == row.kind }?.renewal
            self.disk = self.disk.filter { $0.kind != row.kind } + [row]
        }
        self.tell { $0.stored(failure: failure, at: $1) }
    }

    mutating func tell(_ act: (inout AgentCore, Instant) -> [AgentDirective]) {
        for directive in act(&self.script.core, self.script.now) {
            if case .store(let changes) = directive { self.writing = changes }
            if case .renew(_, let renewal) = directive,
                let place = self.disk.firstIndex(where: { $0.kind == .checkState })
            {
                self.disk[place].renewal = renewal
            }
            if case .startCheck(_, _, .probe(let plan, _)) = directive, case .ttl(let remaining, _) = plan.kind {
                self.remaining = remaining
            }
        }
    }
}

@Suite struct RenewalTests {
    @Test func onlyAReportThatChangesSomethingSyncsTheDisk() {
        var agent = Heartbeats()
        var syncs: [Int] = []
        for (status, output) in [
            ("passing", ""), ("passing", ""), ("passing", "a"), ("warning", "a"), ("warning", "a"),
        ] {
            agent.syncs = 0
            agent.pass(.seconds(1))
            agent.report(status, output)
            agent.finishWrites()
            syncs.append(agent.syncs)
        }
        #expect(syncs == [1, 0, 1, 1, 0])
    }

    @Test(arguments: [1, 25, 59, 61, 3600] as [UInt64]) func aPowerCutTakesLessThanAMinute(interval: UInt64) {
        var agent = Heartbeats(ttl: .seconds(86_400))
        agent.syncs = 0
        for _ in 0..<100 {
            agent.pass(.seconds(interval))
            agent.report("passing")
            agent.finishWrites()
        }
        #expect(agent.syncs <= 1 + 100 * Int(interval) / 60)
        for place in agent.disk.indices { agent.disk[place].renewal = nil }
        agent.start()
        #expect(agent.remaining ?? .zero > .seconds(86_400 - 60))
    }

    @Test(arguments: [false, true]) func aFailureThatTheDiskRefusedOutlastsACrash(diskRecovers: Bool) {
        var agent = Heartbeats()
        agent.report("passing")
        agent.finishWrites()
        agent.pass(.seconds(1))
        agent.report("warning")
        for _ in 0..<3 {
            agent.finishWrite(failure: "full")
            agent.pass(.seconds(2))
            agent.tell { $0.tick(isInCatalog: true, at: $1) }
        }
        if diskRecovers { agent.finishWrites() }
        agent.start()
        #expect(agent.script.core.state.checks.map(\.status) == [diskRecovers ? "warning" : "critical"])
    }

    @Test(arguments: [false, true]) func onlyAProgramRestartsTheTimeByRegistering(configured: Bool) {
        var agent = Heartbeats()
        let check = ttlCheck("c") { $0.ttl = Heartbeats.ttl }
        for token in UInt64(3)...4 {
            agent.remaining = nil
            agent.tell { $0.request(.putCheck(check, configured: configured), token: token, at: $1) }
            agent.finishWrites()
        }
        #expect(agent.remaining == (configured ? nil : Heartbeats.ttl))
    }

    /// A stop must also work for a version that reads no renewals.
    @Test(arguments: UInt64(1)...200) func aRestartNeitherShortensNorLengthensTheTime(seed: UInt64) {
        var (agent, random) = (Heartbeats(), SplitMix64(seed: seed))
        for _ in 0..<10 {
            for _ in 0..<Int.random(in: 0..<6, using: &random) {
                agent.report(Int.random(in: 0..<5, using: &random) == 0 ? "warning" : "passing")
                agent.pass(.milliseconds(UInt64.random(in: 1...20_000, using: &random)))
                if Bool.random(using: &random) {
                    agent.finishWrite(failure: Bool.random(using: &random) ? nil : "full")
                }
            }
            let status = Bool.random(using: &random) ? "warning" : "passing"
            agent.report(status)
            if Bool.random(using: &random) {
                agent.tell { $0.stop(at: $1) }
                agent.finishWrites()
                for place in agent.disk.indices { agent.disk[place].renewal = nil }
            }
            agent.finishWrites()
            let pause = Nanoseconds.milliseconds(UInt64.random(in: 1...45_000, using: &random))
            agent.pass(pause)
            agent.start()
            #expect(agent.script.core.state.checks.map(\.status) == [pause < Heartbeats.ttl ? status : "critical"])
            if pause < Heartbeats.ttl { #expect(agent.remaining?.rawValue == Heartbeats.ttl.rawValue - pause.rawValue) }
        }
    }
}
