import APIFixtures
import CallRecord
import Calls
import ClusterAPI
import Logging
import MeshPolicy
import Protocol
import Registry
import Synchronization
import Testing

/// The API of a leader with a record of calls, and the warnings of that record.
struct CallsFixture {
    private final class Clock: Sendable { let seconds = Atomic<UInt64>(0) }

    static let pair = CallPair(source: "web", destination: "db")

    let fixture: APIFixture
    let keeper: CallKeeper
    private let log: LogLines
    private let clock: Clock

    init() {
        let (fixture, log, clock) = (APIFixture(), LogLines(), Clock())
        var logger = Logger(label: "test") { _ in log }
        logger.logLevel = .warning
        let keeper = CallKeeper(
            fixture.cluster, clusterID: "", fallback: .deny, term: { 1 }, isServer: { _ in false }, logger: logger,
            steadyTime: { clock.seconds.load(ordering: .relaxed) })
        fixture.serverMesh.change { $0.calls = keeper }
        (self.fixture, self.keeper, self.log, self.clock) = (fixture, keeper, log, clock)
    }

    var warnings: [String] { self.log.all }

    var now: @Sendable () -> UInt64 { { [clock = self.clock] in clock.seconds.load(ordering: .relaxed) } }

    func pass(seconds: UInt64) { self.clock.seconds.add(seconds, ordering: .relaxed) }

    /// A new process reports calls that were so many seconds ago.
    func report(_ counts: [CallCounts.Counter: UInt64], of pairs: [CallPair] = [CallsFixture.pair], ago: UInt64 = 0)
        async
    {
        var (calls, outbox) = (CallTable(), CallOutbox(run: .random(in: 0...UInt64.max)))
        for pair in pairs { calls.add(CallCounts(counts), to: pair, at: 100 - ago) }
        outbox.add(calls)
        _ = await self.keeper.take(outbox.report(at: 100), of: "s1")
    }

    /// The pair has worked, and has had these counts for 20 s.
    func keepFailing(_ counts: [CallCounts.Counter: UInt64]) async {
        await self.report([.requests: 10, .receivedRequests: 10], ago: 30)
        for ago: UInt64 in [20, 10, 0] { await self.report(counts, ago: ago) }
    }

    func write(_ entry: String) async { #expect(await self.fixture.put("/v1/config", entry).short == "200 true") }

    func write(intentionsOf name: String, _ source: String) async {
        await self.write(#"{"Kind":"service-intentions","Name":"\#(name)","Sources":[\#(source)]}"#)
    }

    /// Stores a document that nobody can read.
    func damage(_ kind: String, _ name: String) {
        self.fixture.cluster.apply(DocumentStore.putting(Document(kind: kind, name: name, body: Array("{".utf8))))
    }
}
