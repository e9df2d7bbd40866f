import APIFixtures
import CallRecord
import Foundation
import TestSupport
import Testing

@Suite("Plans of intentions", .inOneRole("only servers make plans"))
struct CallPlanTests {
    private let place = CallsFixture()

    private func plan(_ body: String) async -> Reply {
        await self.place.fixture.ask("POST", "/v1/connect/calls/plan", body)
    }

    @Test(arguments: [
        (#"{"Intentions":[{"Source":"web","Destination":"db","Acton":"allow"}]}"#, #"no field "Acton""#),
        (#"{"Intentions":[{"Source":"web","Destination":"db","action":"allow"}]}"#, #"no field "action""#),
        (#"{"Intentions":[{"Source":"web","Destination":"db","Action":true}]}"#, "Its Action is allow"),
        (#"{"Intentions":[{"Source":"web","Destination":"db","Action":null}]}"#, "Its Action is allow"),
        (#"{"Intentions":["web"]}"#, "must be an object"),
        (#"{"DeletedEntries":["db"],"Entrys":[]}"#, #"no field "Entrys""#),
    ])
    func whatIsNotUnderstoodIsRefused(body: String, text: String) async {
        let reply = await self.plan(body)
        #expect(reply.status == 400 && reply.body.contains(text), "\(reply.short)")
    }

    @Test func anEntryThatCanNotBeReadDeniesEveryoneUntilItIsReplaced() async {
        await self.place.write(intentionsOf: "*", #"{"Name":"web","Action":"allow"}"#)
        self.place.damage("service-intentions", "db")
        await self.place.report([.requests: 1, .refused: 1])
        let deletion = await self.plan(#"{"DeletedEntries":["db"]}"#)
        #expect(deletion.body.contains(#""Now":"denied""#) && deletion.body.contains(#""Then":"allowed""#))
        let single = await self.plan(#"{"Intentions":[{"Source":"web","Destination":"db","Action":"deny"}]}"#)
        #expect(single.status == 400 && single.body.contains("newer version"))
    }
}
