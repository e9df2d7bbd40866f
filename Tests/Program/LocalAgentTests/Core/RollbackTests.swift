import ClusterAPI
import Foundation
import LocalAgent
import Protocol
import Testing
import Units

/// The catalog has rows on this node that the agent does not know.
struct RollbackTests {
    private func catalog(id: String = testNodeUUID, _ change: (inout LogCheck) -> Void = { _ in }) -> CatalogNode {
        var (service, check) = (LogService(), LogCheck())
        (service.id, service.name) = ("shop", "shop")
        (check.id, check.serviceID, check.status) = ("alive", "shop", "passing")
        (check.type, check.interval, check.timeout) = ("ttl", "0s", "0s")
        change(&check)
        var found = catalogNode(id: id, services: [service], checks: [check])
        (found.node.meta[SeraiVersion.metaKey], found.recentChecks) = (SeraiVersion.number, ["alive"])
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

    @Test func whatTheAgentOnceCheckedIsRemoved() {
        #expect(self.firstSync(self.catalog()) == ["shop"])
        #expect(self.firstSync(self.catalog { $0.serviceID = "" }) == ["alive"])
    }

    @Test func aRollbackWithoutARestartIsNoticedAtTheNextFullSync() {
        var agent = Script.synced()
        #expect(agent.pass(.seconds(121)).contains("read"))
        #expect(self.removals(agent.read(self.catalog())) == ["shop"])
    }

    @Test func rowsOfOthersStay() {
        #expect(self.firstSync(self.catalog { ($0.interval, $0.timeout) = ("", "") }).isEmpty)
        #expect(self.firstSync(self.catalog { $0.definitionJson = .init(Array("{}".utf8)) }).isEmpty)
        #expect(self.firstSync(self.catalog(), inherits: true).isEmpty)
        #expect(self.firstSync(self.catalog(id: strangerUUID)).isEmpty)
        var (beforeUpgrade, afterUpgrade) = (self.catalog(), self.catalog())
        (beforeUpgrade.node.meta[SeraiVersion.metaKey], afterUpgrade.recentChecks) = ("0.4.0", [])
        #expect(self.firstSync(beforeUpgrade).isEmpty && self.firstSync(afterUpgrade).isEmpty)
    }
}
