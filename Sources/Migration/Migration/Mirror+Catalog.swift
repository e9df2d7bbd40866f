import ClusterAPI
import ConsulImport
import JSON
import NIOPosix
import Protocol
import Registry
import Synchronization
import Units

// Keeps both catalogs equal. Each round compares them anew, so a lost write or a new leader needs no repair.
extension Mirror {
    /// The gossip tells of a moved machine within this time. If Consul's own agent is still alive then, it has returned.
    private static var returnTime: Nanoseconds { .seconds(3) }

    func followCatalog() async {
        var index: UInt64 = 0
        var rest: Nanoseconds = .zero
        while await pause(max(rest, .milliseconds(20))) {
            do {
                let answer: PeerHTTPResponse = try await self.client.wait(
                    for: "/v1/internal/ui/nodes", after: index, seconds: 5)
                let began: Instant = SystemClock.now()
                if answer.index != index || index == 0 { try await self.apply(catalog: answer, after: index) }
                // The last change of a large catalog may be followed by many more. A longer time was a wait for Consul.
                (index, rest) = (answer.index, min(SystemClock.now().since(began), .seconds(2)))
                self.state.withLock { $0.catalogAt = began }
                self.note("follow Consul's catalog", nil)
            } catch {
                self.note("follow Consul's catalog", error)
                (index, rest) = (0, .seconds(1))
            }
        }
    }

    /// - Parameter index: that of the answer before; 0 after a failure.
    private func apply(catalog answer: PeerHTTPResponse, after index: UInt64) async throws {
        try await self.client.demandAllRights()
        // Another cluster may have taken the address. Only a backup tells.
        if index == 0 || answer.index < index {
            let wanted: UInt64 = self.askForCopy()
            while self.state.withLock({ $0.copied }) < wanted {
                guard await pause(.milliseconds(20)) else { throw CancellationError() }
            }
        }
        let catalog: ConsulCatalog = try await NIOThreadPool.singleton.runIfActive {
            ConsulCatalog(nodes: try answer.json.elements)
        }
        guard catalog.nodes.values.contains(where: \.isServer) else { throw ConsulFailure("its catalog has no server") }
        self.state.withLock { ($0.catalog, $0.version) = (catalog, $0.version + 1) }
    }

    /// This list has no blocking query.
    func followMembers() async {
        var rest: Nanoseconds = .zero
        while await pause(rest) {
            let began: Instant = SystemClock.now()
            _ = await self.readMembers()
            rest = min(max(Nanoseconds(10 * SystemClock.now().since(began).rawValue), .milliseconds(500)), .seconds(2))
        }
    }

    private func readMembers() async -> [ByteKey: ConsulMember]? {
        do throws(ConsulFailure) {
            let members: [ByteKey: ConsulMember] = try await self.client.members()
            if self.state.withLock({ $0.members != members }) {
                try await self.client.demandAllRights()
                self.state.withLock { ($0.members, $0.version) = (members, $0.version + 1) }
            }
            self.note("read Consul's members", nil)
            return members
        } catch {
            self.note("read Consul's members", error)
            return nil
        }
    }

    func reconcileCatalogs() async {
        var seen: [UInt64] = []
        var (next, rest): (Instant, Nanoseconds) = (.start, .zero)
        var contestedSince: [ByteKey: Instant] = [:]
        var sent: [String: (version: [UInt64], at: Instant)] = [:]
        while await pause(max(rest, .milliseconds(20))) {
            let (state, now): (State, Instant) = (self.state.withLock { $0 }, SystemClock.now())
            guard let catalog = state.catalog, let members = state.members,
                let index = self.cluster.currentView?.reading({ $0.catalogIndex }),
                seen != [state.version, index] || now >= next
            else { continue }
            (seen, next) = ([state.version, index], now + .seconds(contestedSince.isEmpty ? 5 : 1))
            do {
                let (record, registry) = try await self.newest()
                guard record.phase == .following, record.indexFloor > 0 else { throw Outdated() }
                // Old members would take a machine that moves while Consul is away for one that has returned.
                let isFresh: Bool = state.troubles["read Consul's members"] == nil
                let returned: Set<ByteKey> = Set(
                    contestedSince.filter { isFresh && now.since($0.value) >= Self.returnTime }.keys)
                let plan: CatalogPlan = try await self.plan(catalog, members, registry, returned: returned)
                rest = min(SystemClock.now().since(now), .seconds(2))
                contestedSince = Dictionary(
                    uniqueKeysWithValues: plan.contested.map { ($0, contestedSince[$0] ?? now) })
                if !isFresh { contestedSince = [:] }
                self.state.withLock { $0.plan = plan }
                // The machine may just have moved again. Its agent would lose its node.
                if !returned.isEmpty {
                    let latest: [ByteKey: ConsulMember]? = await self.readMembers()
                    if returned.contains(where: { latest?[$0] != members[$0] }) { throw Outdated() }
                }
                try await self.write(plan, record)
                // With an old picture of Consul's catalog, a push would repeat itself.
                if state.troubles["follow Consul's catalog"] != nil { continue }
                // A machine may just have gone back. A push would restore what its agent has removed since.
                let latest: [ByteKey: ConsulMember]? = plan.pushes.isEmpty ? members : await self.readMembers()
                rest = min(SystemClock.now().since(now), .seconds(2))
                let current: [[CatalogPlan.Push]] = plan.pushes.filter { pushes in
                    pushes.first?.node.map { latest?[$0] == members[$0] } ?? true
                }
                await self.push(current, sent: &sent)
            } catch {
                if !(error is Outdated) { self.note("copy Consul's catalog", error) }
                next = now + .milliseconds(200)
            }
        }
    }

    func plan(
        _ catalog: ConsulCatalog, _ members: [ByteKey: ConsulMember], _ registry: Registry, returned: Set<ByteKey> = []
    ) async throws -> CatalogPlan {
        let datacenter: String = self.cluster.identity.datacenter
        let memory: CatalogPlan.Memory = self.state.withLock { $0.plan?.memory } ?? CatalogPlan.Memory()
        return try await NIOThreadPool.singleton.runIfActive {
            CatalogPlan(
                consul: catalog, members: members, serai: registry, returned: returned, datacenter: datacenter,
                after: memory)
        }
    }

    func write(_ plan: CatalogPlan, _ record: MigrationRecord) async throws {
        var refusal: ConsulFailure?
        for copy in plan.copies {
            for case .failure(let failure)? in try await self.propose(copy, record).batch.results.map(\.kind) {
                refusal = ConsulFailure("Serai refuses a row: \(failure.text)")
            }
        }
        self.note("copy Consul's catalog", refusal)
    }

    /// - Parameter sent: the pushes that were made. The same one is repeated only after a while.
    private func push(_ all: [[CatalogPlan.Push]], sent: inout [String: (version: [UInt64], at: Instant)]) async {
        let now: Instant = SystemClock.now()
        let subjects: Set<String> = Set(all.joined().map(\.subject))
        sent = sent.filter { subjects.contains($0.key) && now.since($0.value.at) < .seconds(30) }
        var due: ArraySlice<[CatalogPlan.Push]> = all.map { $0.filter { sent[$0.subject]?.version != $0.version } }
            .filter { !$0.isEmpty }[...]
        if all.isEmpty { self.note("register in Consul", nil) }
        while !due.isEmpty, !Task.isCancelled {
            let results: [(CatalogPlan.Push, ConsulFailure?)] = await withTaskGroup { group in
                for pushes in due.prefix(16) { group.addTask { await self.send(pushes) } }
                return await group.reduce(into: []) { $0 += $1 }
            }
            due = due.dropFirst(16)
            for (push, failure) in results {
                // A push that has failed is repeated in two seconds.
                let at: Instant =
                    failure == nil ? now : Instant(nanoseconds: now.rawValue - min(now.rawValue, 28_000_000_000))
                sent[push.subject] = (push.version, at)
                guard let failure else { continue }
                self.note("register in Consul", ConsulFailure("\(push.subject): \(failure)"))
                if failure.status == 0 { due = [] }
            }
        }
    }

    private func send(_ pushes: [CatalogPlan.Push]) async -> [(CatalogPlan.Push, ConsulFailure?)] {
        var results: [(CatalogPlan.Push, ConsulFailure?)] = []
        for push in pushes where results.last?.1?.status != 0 {
            do throws(ConsulFailure) {
                try await self.client.demand("PUT", "/v1/catalog/\(push.path)", body: push.body)
                results.append((push, nil))
            } catch {
                results.append((push, error))
            }
        }
        return results
    }
}
