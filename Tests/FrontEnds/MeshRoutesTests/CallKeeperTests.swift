import APIFixtures
import CallRecord
import Calls
import ClusterAPI
import Foundation
import Logging
import Protocol
import Registry
import TestSupport
import Testing
import Units

@Suite("What the leader says about the record of calls", .inOneRole("only the leader keeps the record"))
struct CallKeeperTests {
    private let place = CallsFixture()

    private func warnsOnce(_ text: String) -> Bool { self.place.warnings.map { $0.contains(text) } == [true] }

    @Test(arguments: [(0, CallCause.refused), (10, CallCause.denied)] as [(UInt64, CallCause)])
    func theDestinationTellsAPermissionFromTheServicesOwn403(denied: UInt64, cause: CallCause) async {
        await self.place.write(#"{"Kind":"service-defaults","Name":"db","Protocol":"http"}"#)
        await self.place.write(
            intentionsOf: "db", #"{"Name":"web","Permissions":[{"Action":"allow","HTTP":{"PathPrefix":"/v1"}}]}"#)
        await self.place.keepFailing([.requests: 10, .refused: 10, .receivedRequests: 10, .denied: denied])
        await self.place.keeper.review(looksForSilence: false)
        #expect(await self.place.keeper.failing.map(\.cause) == [cause])
        #expect(self.place.warnings == [])
    }

    @Test func aStoppedProxyIsNamedAndIsNoGap() async {
        await self.place.report([:], of: [CallPair(stopOf: "web")])
        let all = await self.place.fixture.get("/v1/connect/calls").body
        #expect(all.contains("Proxies of web have stopped") && !all.contains("In between"))
        #expect(all.contains(#""Stopped":["web"]"#))
        #expect(await self.place.fixture.get("/v1/connect/calls?destination=db").body.contains(#""Stopped":[]"#))
    }

    @Test func aWriteThatIsNotTakenIsOneWarning() async {
        await self.place.report([.requests: 1])
        self.place.fixture.cluster.holdWrites()
        await self.place.keeper.save()
        #expect(self.warnsOnce("can't store the record of calls"))
    }

    @Test func aHeadThatCanNotBeReadIsOneWarningAndAGap() async {
        self.place.damage(Registry.callsKind, CallPages.headName)
        for _ in 0..<2 { await self.place.report([.requests: 1]) }
        #expect(self.warnsOnce("can't read the head"))
        #expect(await self.place.fixture.get("/v1/connect/calls").body.contains("any service may be missing"))
    }

    @Test func aLoadIsAWarningOnlyIfItKeepsFailing() async {
        self.place.fixture.cluster.fail(.noLeader)
        for (pause, count) in [(UInt64(0), 0), (10, 0), (30, 1), (30, 1)] {
            self.place.pass(seconds: pause)
            await self.place.report([.requests: 1])
            #expect(self.place.warnings.count == count)
        }
        #expect(self.warnsOnce("can't load the record of calls"))
    }

    @Test func aJournalThatKeepsFailingIsAWarning() async {
        await self.place.keepFailing([.requests: 10, .error: 10])
        await self.place.keeper.save()
        self.place.fixture.cluster.fail(.refused(.failed, "no journal"))
        await self.place.keeper.review(looksForSilence: false)
        #expect(self.place.warnings == [])
        self.place.pass(seconds: 30)
        for ago: UInt64 in [20, 10, 0] {
            await self.place.report(
                [.requests: 10, .error: 10], of: [CallPair(source: "job", destination: "db")], ago: ago)
        }
        await self.place.keeper.review(looksForSilence: false)
        #expect(self.warnsOnce("can't read the journal"))
    }

    @Test func aFullWatchIsOneWarning() async {
        let pairs = (0...FailureWatch.pairsMax).map { CallPair(source: "s\($0)", destination: "db") }
        await self.place.report([.requests: 1, .error: 1], of: pairs)
        for _ in 0..<2 { await self.place.keeper.review(looksForSilence: false) }
        #expect(self.warnsOnce("too many pairs"))
    }

    @Test(arguments: [(403, 1), (400, 1), (404, 0), (503, 0)] as [(UInt32, Int)])
    func lastingRefusalsOfReportsAreOneWarningAndOutagesNone(status: UInt32, count: Int) {
        let log = LogLines()
        var logger = Logger(label: "test") { _ in log }
        logger.logLevel = .warning
        let failure = LastingFailure("refused", logger: logger, now: self.place.now)
        var answer = PeerHTTPResponse()
        answer.status = status
        for _ in 0..<10 {
            failure.note(answer)
            self.place.pass(seconds: 10)
        }
        #expect(log.all.count == count)
    }

    @Test func proxiesThatDoNotReportAreCounted() async {
        let proxy = #"{"Kind":"connect-proxy","Service":"web-proxy","Port":1,"Proxy":{"DestinationServiceName":"web"}}"#
        let reply = await self.place.fixture.put(
            "/v1/catalog/register", #"{"Node":"n","Address":"10.0.0.2","Service":\#(proxy)}"#)
        #expect(reply.short == "200 true")
        #expect(await self.place.keeper.silentCount == 1)
        await self.place.report([.requests: 1])
        await self.place.keeper.review(looksForSilence: true)
        #expect(await self.place.keeper.silentCount == 1)
    }
}
