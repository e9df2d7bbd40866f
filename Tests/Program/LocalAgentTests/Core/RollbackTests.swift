import ClusterAPI
import LocalAgent
import Protocol
import Testing
import Units

/// The catalog has rows on this node that the agent does not know.
struct RollbackTests {
    private func catalog(
        id: String = testNodeUUID, own: Set<RowKey> = [.service("shop"), .check("alive")],
        _ change: (inout LogCheck) -> Void = { _ in }
    ) -> CatalogNode {
        var (service, check) = (LogService(), LogCheck())
        (service.id, service.name) = ("shop", "shop")
        (check.id, check.serviceID, check.status) = ("alive", "shop", "passing")
        change(&check)
        var found = catalogNode(id: id, services: [service], checks: [check])
        found.ownRows = own
        return found
    }

    private func removals(_ lines: [String]) -> [String] {
        lines.flatMap { $0.split(separator: " ") }.filter { $0.hasPrefix("-") }.map {
            String($0.dropFirst().prefix(while: \.isLetter))
        }
    }

    private func firstSync(_ found: CatalogNode, inherits: Bool = false) -> [String] {
        var agent = Script { $0.inheritsStatuses = inherits }
        _ = agent.start()
        return self.removals(agent.read(found))
    }

    @Test func whatTheAgentOnceWroteIsRemoved() {
        #expect(self.firstSync(self.catalog(own: [.service("shop")])) == ["shop"])
        #expect(self.firstSync(self.catalog(own: [.check("alive")])) == ["shop", "alive"])
        #expect(self.firstSync(self.catalog(own: [.check("alive")]) { $0.serviceID = "" }) == ["alive"])
    }

    @Test func aRollbackWithoutARestartIsNoticedAtTheNextFullSync() {
        var agent = Script.synced()
        #expect(agent.pass(.seconds(121)).contains("read"))
        #expect(self.removals(agent.read(self.catalog())) == ["shop", "alive"])
    }

    @Test func rowsOfOthersStay() {
        #expect(self.firstSync(self.catalog(own: [])).isEmpty)
        #expect(self.firstSync(self.catalog(), inherits: true).isEmpty)
        #expect(self.firstSync(self.catalog(id: strangerUUID)).isEmpty)
    }
}
