import Migration
import Testing

struct ConsulFederationTests {
    private func reply(_ phase: MigrationPhase?, agents: Int? = nil, primary: String = "dc1") -> ConsulFederation.Reply
    {
        var standing: ConsulFederation.Standing = .init()
        standing.phase = phase
        standing.agents = agents
        standing.primary = primary
        standing.hasCopy = phase != nil
        return .response(standing)
    }

    @Test func eachStepWaitsForTheOtherDatacenters() {
        // The reply, and whether a machine may move, a secondary may finish, and the primary may finish.
        var rows: [(ConsulFederation.Reply?, [Bool])] = []
        rows.append((nil, [false, false, false]))
        rows.append((.silence, [false, false, false]))
        rows.append((self.reply(nil), [false, false, false]))
        rows.append((self.reply(.following, agents: 0, primary: "dc3"), [false, false, false]))
        rows.append((self.reply(.following), [true, false, false]))
        rows.append((self.reply(.following, agents: 1), [true, false, false]))
        rows.append((self.reply(.following, agents: 0), [true, true, false]))
        rows.append((self.reply(.finished), [true, true, true]))
        let primary: ConsulFederation = .init(own: "dc1", primary: "dc1", others: ["dc3"])
        let secondary: ConsulFederation = .init(own: "dc2", primary: "dc1", others: ["dc3"])
        for (reply, allowed) in rows {
            var replies: [String: ConsulFederation.Reply] = [:]
            replies["dc3"] = reply
            let found: [Bool] = [
                primary.obstaclesToMove(replies).isEmpty, secondary.obstaclesToFinish(replies).isEmpty,
                primary.obstaclesToFinish(replies).isEmpty,
            ]
            #expect(found == allowed)
        }
    }

    @Test func aSecondaryNeedsANewCopyAtThePrimary() {
        let secondary: ConsulFederation = .init(own: "dc2", primary: "dc1", others: ["dc1"])
        let refused: [ConsulFederation.Reply?] = [
            nil, .silence, self.reply(nil), self.reply(.following), self.reply(.following, agents: 0, primary: "dc3"),
        ]
        for reply in refused { #expect(secondary.obstacleToFollow(reply) != nil) }
        #expect(secondary.obstacleToFollow(self.reply(.following, agents: 0)) == nil)
        #expect(secondary.obstacleToFollow(self.reply(.finished)) == nil)
    }

    @Test func aLinkedDatacenterCountsAlthoughConsulHasForgottenIt() {
        let primary: ConsulFederation = .init(own: "dc1", primary: "dc1", others: [])
        #expect(primary.obstaclesToFinish(["dc2": self.reply(.following, agents: 0)]).count == 1)
        #expect(primary.obstaclesToFinish(["dc2": self.reply(nil)]).isEmpty)
    }

    @Test func aPrimaryThatHasFinishedFirstMayLackRevocations() {
        let secondary: ConsulFederation = .init(own: "dc2", primary: "dc1", others: ["dc1"])
        #expect(secondary.doubtAboutRevocations(self.reply(.finished)) != nil)
        #expect(secondary.doubtAboutRevocations(self.reply(.following, agents: 0)) == nil)
    }
}
