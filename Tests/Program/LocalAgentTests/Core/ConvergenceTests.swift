import LocalAgent
import Protocol
import Registry
import TestSupport
import Testing
import Units

/// After any sequence of events, the agent and the catalog become equal, and no confirmed change is lost.
@Suite(.timeLimit(.minutes(2))) struct ConvergenceTests {
    private static let names = ["web", "db", "cache"]

    @Test func agentAndCatalogAgreeInTheEnd() {
        var total = AgentWorld.Counts()
        for seed in scaled(seeds: 0..<UInt64(80)) {
            var world = AgentWorld(seed: seed)
            for _ in 0..<150 {
                self.act(&world)
                world.pass(.milliseconds(UInt64.random(in: 1...2_000, using: &world.random)))
            }
            self.rest(&world)
            let problems = world.problems + self.differences(world)
            #expect(problems.isEmpty, "seed \(seed)")
            total.acknowledged += world.counts.acknowledged
            total.restarts += world.counts.restarts
            total.lostAnswers += world.counts.lostAnswers
            total.takenNames += world.counts.takenNames
            total.rowsOfOthers += world.counts.rowsOfOthers
            total.lateWrites += world.counts.lateWrites
        }
        // Enough must have happened.
        #expect(total.acknowledged > scaled(1_000) && total.restarts > scaled(50) && total.lostAnswers > scaled(50))
        #expect(total.takenNames > scaled(20) && total.rowsOfOthers > scaled(50) && total.lateWrites >= scaled(4))
    }

    private func act(_ world: inout AgentWorld) {
        let name = Self.names.randomElement(using: &world.random) ?? ""
        switch Int.random(in: 0..<100, using: &world.random) {
        case 0..<35: world.request(name, port: UInt32.random(in: 1...9, using: &world.random))
        case 35..<50: world.request(name, port: nil)
        case 50..<65: world.report(name, ["passing", "warning", "critical"].randomElement(using: &world.random) ?? "")
        case 65..<68: world.restart()
        case 68..<76: self.meddle(&world, name)
        case 76..<82:
            if !world.isAway { world.awaySince = world.now }
            world.isAway = true
        case 82..<88: self.takeName(&world)
        case 88..<92: self.loseName(&world)
        default: world.isAway = false
        }
    }

    /// Somebody else changes this node's rows.
    private func meddle(_ world: inout AgentWorld, _ name: String) {
        guard world.owner == testNodeUUID else { return }
        world.meddledAt = world.now
        var command = LogCommand()
        switch Int.random(in: 0..<4, using: &world.random) {
        case 0:
            command.deregister.node = "n1"
            world.external = []
        case 1:
            command.deregister.node = "n1"
            command.deregister.serviceID = name
        case 2:
            // Otherwise the row would belong to somebody else.
            guard world.core.state.services.contains(where: { $0.id == name }) else { return }
            command = registration {
                $0.service.id = name
                $0.service.name = name
                $0.service.port = 99
            }
        default:
            world.counts.rowsOfOthers += 1
            let id = "external-\(world.counts.rowsOfOthers)"
            world.external.insert(id)
            command = registration {
                $0.service.id = id
                $0.service.name = "external"
            }
        }
        world.apply(command)
    }

    /// Another machine gets this one's name, because the agent could not reach any server for a while.
    private func takeName(_ world: inout AgentWorld) {
        guard world.isAway, world.now.since(world.awaySince) > .seconds(5), world.owner == testNodeUUID else { return }
        world.counts.takenNames += 1
        world.meddledAt = world.now
        world.external = []
        world.judge(alive: false)
        world.apply(
            registration {
                $0.skipNodeUpdate = false
                $0.node.id = strangerUUID
                $0.service.id = "web"
                $0.service.name = "web"
            })
        world.judge(alive: true)
    }

    private func loseName(_ world: inout AgentWorld) {
        if world.owner == strangerUUID { world.judge(alive: false) }
    }

    /// Ends all faults and waits.
    private func rest(_ world: inout AgentWorld) {
        world.hasFaults = false
        world.isAway = false
        self.loseName(&world)
        world.pass(.seconds(600))
        if !world.requests.isEmpty { world.problems.append("\(world.requests.count) callers were never answered") }
        // After a failed write, the disk may still have finished removals. The next start sends them again.
        world.restart()
        world.pass(.seconds(600))
    }

    private func differences(_ world: AgentWorld) -> [String] {
        var differences: [String] = []
        func compare(_ what: String, _ mine: Any, _ other: Any) {
            if "\(mine)" != "\(other)" { differences.append("\(what): \(mine) and \(other)") }
        }
        let state = world.core.state
        let catalog = CatalogNode("n1", in: world.registry)
        let services = catalog?.services.filter { !world.external.contains($0.id) } ?? []
        compare("rows that wait for the catalog", world.core.outOfSync, 0)
        compare("owner of the name", world.owner ?? "", testNodeUUID)
        compare(
            "services here and in the catalog", state.services.map { "\($0.id):\($0.port)" },
            services.map { "\($0.id):\($0.port)" }.sorted())
        compare(
            "checks here and in the catalog", state.checks.map { "\($0.id)=\($0.status)" },
            (catalog?.checks ?? []).filter { $0.id != "serfHealth" }.map { "\($0.id)=\($0.status)" }.sorted())
        compare("rows of others", (catalog?.services.count ?? 0) - services.count, world.external.count)
        compare(
            "services that were acknowledged", state.services.map { "\($0.id):\($0.port)" },
            world.histories.compactMap { id, history in history.last?.port.map { "\(id):\($0)" } }.sorted())
        compare(
            "services on disk", world.disk.filter { $0.kind == .service }.map(\.id).sorted(), state.services.map(\.id))
        compare("removals on disk", world.disk.filter { $0.kind == .removal }.map(\.id), [String]())
        return differences
    }
}
