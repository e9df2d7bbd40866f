import APIFixtures
import LocalAgent
import Registry
import TestSupport
import Testing

/// Random tokens send random writes. Each row that differs afterwards must be one that the token may write.
@Suite(.inOneRole("servers check the writes to the cluster, and `AgentFixture` has both ways of an agent's own"))
struct RowRightsPropertyTests {
    private struct Writer {
        var secret: String
        var rules: PlainRules
    }

    /// What happened, so that a test can't pass because nothing did.
    private struct Tally {
        var changing: [String: Int] = [:]
        var refused: [String: Int] = [:]
        /// Writes of the management token that the oracle forbids to another one.
        var caught = 0

        mutating func add(_ write: RandomWrites.Write, _ reply: Reply, hasChanged: Bool) {
            if hasChanged { self.changing[write.kind, default: 0] += 1 }
            if reply.body.contains("Permission denied") { self.refused[write.kind, default: 0] += 1 }
        }

        func expect(_ floors: [String: Int]) {
            for (kind, floor) in floors {
                #expect(self.changing[kind] ?? 0 >= scaled(floor), "\(kind): \(self)")
                #expect(self.refused[kind] ?? 0 >= scaled(floor), "\(kind): \(self)")
            }
            #expect(self.caught >= scaled(30))
        }
    }

    private func writers(_ fixture: AgentFixture, _ random: inout SeededGenerator) async -> [Writer] {
        var writers: [Writer] = []
        for _ in 0..<8 {
            let rules = PlainRules(&random)
            writers.append(Writer(secret: await fixture.token(rules.text), rules: rules))
        }
        return writers
    }

    @Test("A write to the cluster changes only rows that its token may write")
    func cluster() async throws {
        var tally = Tally()
        for seed in scaled(seeds: 1...4 as ClosedRange<UInt64>) {
            let fixture = try await AgentFixture()
            await fixture.agent.stop()
            var writes = RandomWrites(seed: seed)
            let writers = await self.writers(fixture, &writes.random)
            var before = OwnedRows(fixture.link.registry)
            for step in 0..<400 {
                let (write, writer) = (writes.ofCluster(), writes.random.pick(writers))
                let isRoot = step < 20 || writes.random.chance(25)
                let index = fixture.link.registry.appliedIndex
                let reply = await fixture.ask(
                    write.method, write.target, write.body, as: isRoot ? fixture.root : writer.secret)
                let after = fixture.link.registry.appliedIndex == index ? before : OwnedRows(fixture.link.registry)
                let trespasses = before.trespasses(to: after, by: writer.rules)
                if isRoot {
                    #expect(!reply.body.contains("Permission denied"), "\(write)")
                    if !trespasses.isEmpty { tally.caught += 1 }
                } else {
                    try #require(trespasses == [], "seed \(seed), step \(step): \(write)\n\(writer.rules.text)")
                    tally.add(write, reply, hasChanged: !before.differences(to: after).isEmpty)
                }
                if write.method == "POST", reply.status == 200 {
                    writes.ids[write.kind, default: []].append(reply.text("ID"))
                }
                writes.ids["session"] = fixture.link.registry.allSessions().value
                    .sorted { $0.createIndex < $1.createIndex }.map(\.id)
                before = after
            }
        }
        tally.expect([
            "register": 40, "deregister": 10, "txn": 15, "session": 8, "intention": 10, "entry": 8, "query": 8,
            "other": 8,
        ])
    }

    @Test("The same holds while earlier writes are still under way")
    func races() async throws {
        var lateRefusals = 0
        for seed in scaled(seeds: 5...8 as ClosedRange<UInt64>) {
            let fixture = try await AgentFixture()
            await fixture.agent.stop()
            let cluster = fixture.link.cluster
            var writes = RandomWrites(seed: seed)
            let writers = await self.writers(fixture, &writes.random)
            var before = OwnedRows(cluster.committed)
            for step in 0..<300 {
                if step % 25 == 0 { cluster.holdWrites() }
                let (write, writer) = (writes.ofCluster(), writes.random.pick(writers))
                let (isRoot, index) = (step < 20 || writes.random.chance(40), cluster.committed.appliedIndex)
                let reply = await fixture.ask(
                    write.method, write.target, write.body, as: isRoot ? fixture.root : writer.secret)
                let after = cluster.committed.appliedIndex == index ? before : OwnedRows(cluster.committed)
                let trespasses = isRoot ? [] : before.trespasses(to: after, by: writer.rules)
                try #require(trespasses == [], "seed \(seed), step \(step): \(write)\n\(writer.rules.text)")
                if write.method == "POST", reply.status == 200 {
                    writes.ids[write.kind, default: []].append(reply.text("ID"))
                }
                writes.ids["session"] = cluster.committed.allSessions().value
                    .sorted { $0.createIndex < $1.createIndex }.map(\.id)
                before = after
            }
            lateRefusals += cluster.lateRefusals
        }
        #expect(lateRefusals >= scaled(5))
    }

    /// Rows on the agent's node that it has not registered.
    private static let byHand = """
        {"Node":"s1","Address":"10.0.0.1","SkipNodeUpdate":true,"Service":{"ID":"Y","Service":"vault"},
         "Checks":[{"CheckID":"D","ServiceID":"Y"},{"CheckID":"service:X"}]}
        """

    @Test(
        "A write to an agent changes only rows that its token may write, there and in the catalog",
        arguments: [false, true])
    func agent(isServer: Bool) async throws {
        var tally = Tally()
        for seed in scaled(seeds: 1...5 as ClosedRange<UInt64>) {
            let fixture = try await AgentFixture(isServer: isServer)
            var writes = RandomWrites(seed: seed)
            let writers = await self.writers(fixture, &writes.random)
            #expect(await fixture.put("catalog/register", Self.byHand, as: fixture.root).status == 200)
            var foreign = OwnedRows(fixture.link.registry)
            foreign.rows["node s1"] = nil
            for place in foreign.rows.keys { foreign.rows[place]?.removers.append(Right("node", "s1")) }
            for step in 0..<80 {
                let (write, writer) = (writes.ofAgent(), writes.random.pick(writers))
                let isRoot = writes.random.chance(step < 30 ? 10 : 40)
                let before = await self.localRows(fixture)
                let reply = await fixture.put(write.target, write.body, as: isRoot ? fixture.root : writer.secret)
                let after = await self.localRows(fixture)
                var trespasses = before.trespasses(to: after, by: writer.rules)
                if isRoot {
                    if !trespasses.isEmpty { tally.caught += 1 }
                    trespasses = []
                } else {
                    tally.add(write, reply, hasChanged: !before.differences(to: after).isEmpty)
                }
                // The catalog gets this after everything that the request has caused.
                try await fixture.agent.request(.maintainNode(enabled: step % 2 == 0, reason: ""))
                // The agent repeats refused registrations later, each with its own token. Removals have none.
                for sent in fixture.link.takeWrites() {
                    var now = OwnedRows(sent.after)
                    // A check of the node in place of a service's check is a removal, and a row of the node's own.
                    now.rows = now.rows.filter { place, row in
                        guard let stored = foreign.rows[place] else { return false }
                        return row.owner.kind != "node" || stored.owner.kind == "node"
                    }
                    let senders =
                        (isRoot ? [nil] : [writer.rules])
                        + (sent.token.isEmpty ? [] : [writers.first { $0.secret == sent.token }?.rules])
                    let verdicts = senders.map { rules in rules.map { foreign.trespasses(to: now, by: $0) } ?? [] }
                    if !verdicts.contains([]) { trespasses += verdicts[0] }
                    for place in foreign.differences(to: now) { foreign.rows[place] = nil }
                }
                try #require(trespasses == [], "seed \(seed), step \(step): \(write)\n\(writer.rules.text)")
            }
            await fixture.agent.stop()
        }
        tally.expect(["register": 20, "deregister": 6, "check": 8])
    }

    private func localRows(_ fixture: AgentFixture) async -> OwnedRows {
        let state = await fixture.agent.state()
        var rows = OwnedRows()
        rows.add(state.services, state.checks, on: "s1", as: "local ")
        return rows
    }
}
