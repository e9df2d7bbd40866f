import APIFixtures
import AccessPolicy
import Compatibility
import HTTPAPI
import TestSupport
import Testing

/// Every route, asked by callers without a token, with a wrong one, with all rights but one, and with just enough.
@Suite(.inBothRoles) struct AccessTableTests {
    @Test("Every route of the compatibility list is in the table")
    func complete() throws {
        let offered = try CompatibilityList.read(.route).filter(\.isOffered).flatMap { line in
            let words = line.name.split(separator: " ")
            return words.dropLast().map { "\($0) \(words.last ?? "")" }
        }
        #expect(Set(AccessRow.all.map(\.route)).symmetricDifference(offered).sorted() == [])
    }

    @Test("Every route refuses strangers and whoever lacks one right, and answers whoever has just the rights")
    func rights() async {
        for row in AccessRow.all {
            let world = await AccessWorld()
            await self.strangers(row, world)
            for need in row.needs {
                let token = await world.token(need.rulesWithout)
                let reply = await world.ask(row, as: token)
                #expect(self.isRefused(reply, row), "\(row.route) without \(need): \(reply.short)")
                if case .named = row.refusal {
                    #expect(reply.body.contains("'\(need.resource.name):\(need.action.name)'"), "\(row.route)")
                }
            }
            if !row.ends { continue }
            let enough = await world.ask(row, as: world.token(row.rules))
            #expect(self.isAnswered(enough, row), "\(row.route) with \(row.needs): \(enough.short)")
            let other = await AccessWorld()
            let all = await other.ask(row, as: other.management)
            #expect(self.isAnswered(all, row), "\(row.route) with all rights: \(all.short)")
        }
    }

    private func strangers(_ row: AccessRow, _ world: AccessWorld) async {
        let nobody = await world.ask(row, as: "")
        let isRight = row.needs.isEmpty ? self.isAnswered(nobody, row) : self.isRefused(nobody, row)
        #expect(isRight, "\(row.route) without a token: \(nobody.short)")
        for (what, token) in [("unknown", "11111111-0000-4000-8000-000000000001"), ("expired", world.expired)] {
            let reply = await world.ask(row, as: token)
            let isRight = row.stranger.map { reply.short.hasPrefix($0) } ?? self.isAnswered(reply, row)
            #expect(isRight, "\(row.route), \(what) token: \(reply.short)")
        }
    }

    private func isRefused(_ reply: Reply, _ row: AccessRow) -> Bool {
        switch row.refusal {
        case .named: reply.short.hasPrefix("403 Permission denied: ")
        case .hides(let text): reply.status == 200 && !reply.body.contains(text)
        case .says(let text): reply.short.hasPrefix(text)
        }
    }

    private func isAnswered(_ reply: Reply, _ row: AccessRow) -> Bool {
        if case .hides(let text) = row.refusal, !reply.body.contains(text) { return false }
        guard let answer = row.answer else { return reply.status != 403 }
        return reply.short.hasPrefix(answer)
    }
}
