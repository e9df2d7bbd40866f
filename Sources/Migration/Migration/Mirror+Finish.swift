import ClusterAPI
import ConsulImport
import Logging
import NIOPosix
import Registry
import RestorePreview
import Synchronization
import Units

// The change of the owner. Each step is a compare-and-set of the record, and only the last one makes Serai the owner. Until then,
// any server may end the pause for writes, and Consul goes on.
extension Mirror {
    func finish() async throws {
        let asked: MigrationRecord = try await self.newest().record
        guard let request = asked.finish else { return }
        if asked.phase.holdsWrites {
            _ = try await asked.replace(by: asked.interrupted("Serai's leader has changed each time"), in: self.cluster)
            return
        }
        var obstacles: [String]
        do {
            let last: Translation
            (last, obstacles) = try await self.prepare(request)
            if obstacles.isEmpty { obstacles = try await self.takeOver(request, after: last) }
        } catch let failure as ConsulFailure {
            obstacles = [failure.description]
        }
        self.askForCopy()
        guard !obstacles.isEmpty else { return }
        let record: MigrationRecord = try await self.newest().record
        if record.finish == request { _ = try await record.replace(by: record.refusing(obstacles), in: self.cluster) }
    }

    /// Looks for what stands against the finish, while writes go on.
    private func prepare(_ request: FinishRequest) async throws -> (last: Translation, obstacles: [String]) {
        let first: Translation = try await self.copy()
        var found: [String] = try await self.obstacles(first, request, since: nil, PassedWrites())
        found += try await self.obstaclesElsewhere(first, request)
        if !found.isEmpty { return (first, found) }
        let end: Instant = SystemClock.now() + .milliseconds(UInt64(request.watchMilliseconds))
        while SystemClock.now() < end {
            self.state.withLock { $0.activity = "looking for writes that bypass Serai" }
            guard await pause(.milliseconds(100)) else { throw CancellationError() }
            guard try await self.newest().record.finish == request else { throw Outdated() }
            if self.state.withLock({ $0.wanted > $0.copied }) { try await self.copy() }
        }
        let began: Instant = SystemClock.now()
        let last: Translation = try await self.copy()
        let spent: UInt64 = SystemClock.now().since(began).rawValue / 1_000_000
        var obstacles: [String] = try await self.obstacles(
            last, request, since: first, await self.passedWrites(.seconds(2)))
        obstacles += try await self.obstaclesElsewhere(last, request)
        if spent > request.pauseMilliseconds {
            obstacles.append(
                "One copy of Consul's state takes \(spent) ms, and writes would wait that long. To allow it, run again with "
                    + "-max-pause=\(spent / 500 + 2)s")
        }
        return (last, obstacles)
    }

    /// - Returns: why Consul stays the owner. Empty if Serai has taken over, or if the finish begins again.
    private func takeOver(_ request: FinishRequest, after earlier: Translation) async throws -> [String] {
        let before: MigrationRecord = try await self.newest().record
        guard before.finish == request, before.phase == .following else { return [] }
        let began: Instant = SystemClock.now()
        self.state.withLock { $0.activity = "holding writes for the last copy" }
        let draining: MigrationRecord = try await self.step(from: before) { $0.phase = .draining }
        let passed: PassedWrites = await self.passedWrites(.milliseconds(500))
        var record: MigrationRecord = try await self.step(from: draining) { $0.phase = .copying }
        let last: Translation = try await self.translation(&record)
        async let atPrimary: String? = self.obstacleAtPrimary(of: before.federation)
        async let listed: [ByteKey: ConsulMember] = self.client.members()
        let obstacles: [String] = try await self.obstacles(last, request, since: earlier, passed)
        let members: [ByteKey: ConsulMember] = try await listed
        if !obstacles.isEmpty { return obstacles }

        let catalog: CatalogPlan = try await self.plan(last.state.catalog, members, self.newest().registry)
        let moving: [String] = catalog.owners.filter { $0.value == .undecided }.map(\.key.description)
        if !moving.isEmpty {
            return ["These machines are between both sides: \(listing(moving)). Try again when they run Serai"]
        }
        try await self.write(catalog, record)
        var comparisons: [Comparison] = try await self.write(
            record, CopyStamp(time: SystemClock.wallTime(), consulIndex: last.state.index)
        ) { try last.final(on: $0) }
        if let session = last.failedSession(in: try await self.newest().registry) {
            let why: String = "A check of the session \(session.id) on \(session.node) has failed. Try again"
            _ = try await record.replace(by: record.interrupted(why), in: self.cluster)
            return []
        }
        // The agents of moved nodes know better than Consul.
        let plan: CatalogPlan = try await self.plan(last.state.catalog, members, self.newest().registry)
        comparisons += plan.comparisons(of: [.consul]).map { comparison in
            var comparison: Comparison = comparison
            comparison.kind += " without an agent"
            return comparison
        }
        let unequal: [String] = comparisons.filter { !$0.isEqual }.map {
            "The \($0.kind) differ: \(listing($0.differing))"
        }
        if !unequal.isEmpty { return unequal }
        if let obstacle = await atPrimary { return [obstacle] }
        let pause: UInt64 = SystemClock.now().since(began).rawValue / 1_000_000
        var finished: MigrationRecord = record
        (finished.phase, finished.finish, finished.sealedAccess) = (.finished, nil, "")
        finished.outcome = FinishOutcome(id: request.id, pauseMilliseconds: pause, comparisons: comparisons)
        if let federation = record.federation, federation.isSecondary {
            finished.outcome?.primary = federation.primary
            try await self.becomeSecondary(of: federation.primary, from: record, to: finished)
        } else {
            _ = try await self.step(from: record) { $0 = finished }
        }
        self.logger.notice("the migration is finished: Serai owns all data", metadata: ["pause_ms": "\(pause)"])
        return []
    }

    private func step(from record: MigrationRecord, _ change: (inout MigrationRecord) -> Void) async throws
        -> MigrationRecord
    {
        var next: MigrationRecord = record
        change(&next)
        guard let stored = try await record.replace(by: next, in: self.cluster) else { throw Outdated() }
        return stored
    }

    private func obstacles(
        _ now: Translation, _ request: FinishRequest, since earlier: Translation?, _ passed: PassedWrites
    ) async throws -> [String] {
        let members: [ByteKey: ConsulMember] = try await self.client.members(withLeft: true)
        // The backup's token has all rights. This shows that the list of members is complete, too.
        try await self.client.demandAllRights()
        var found: [String] = []
        func add(_ names: [String], _ text: (String) -> String) {
            if !names.isEmpty { found.append(text(listing(names))) }
        }
        let agents: [ConsulMember] = members.values.filter { !$0.isServer && !$0.hasMoved }
        add(agents.filter(\.isAlive).map(\.name)) {
            "Consul still has client agents: \($0). Run serai migrate node there"
        }
        add(agents.filter { !$0.isAlive }.map(\.name)) {
            "Consul has client agents that are stopped or failed, and that may come back: \($0). Move them, or run consul force-leave -prune NAME"
        }
        let nodes: [ByteKey: ConsulNode] = now.state.catalog.nodes
        // The server that has listed the members may have missed one. Its leader has not.
        add(nodes.filter { $0.value.gossipCheck != nil && members[$0.key] == nil }.map(\.value.row.name)) {
            "Consul's catalog has agents that its gossip lacks: \($0). See consul members on each server, and try again"
        }
        found += now.usersOfServers
        if let earlier {
            let record: MigrationRecord? = self.cluster.currentView.flatMap { MigrationRecord(in: $0.registry) }
            let isSecondary: Bool = record?.federation?.isSecondary ?? false
            if passed.values == nil {
                self.logger.warning(
                    "the finish can't compare the values of keys, so it misses direct writes to those that others write",
                    metadata: ["reason": "too many writes, or a very long key"])
            }
            let changes: [String] = try await NIOThreadPool.singleton.runIfActive {
                passed.others(from: earlier, to: now, isSecondary: isSecondary)
            }
            add(changes) {
                "Others still write to Consul, without Serai: \($0). Give them the address of an agent of Serai"
            }
        }
        if !request.leavesOut {
            if let obstacle = now.dataplaneObstacle { found.append("\(obstacle), or accept it with -leave-out") }
            found += now.report.leftOut.map { note in
                let names: String = note.names.first.isEmpty ? "" : " (\(listing(note.names.first)))"
                return "This would be lost: \(note.text)\(names). Change it in Consul, or accept it with -leave-out"
            }
        }
        return found
    }
}
