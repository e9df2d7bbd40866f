import AccessPolicy
import Certificates
import ClusterAPI
import ConsulImport
import ConsulRecords
import JSON
import Logging
import MeshCA
import MeshPolicy
import NIOPosix
import Protocol
import Registry
import RestorePreview
import Synchronization
import Units

/// The leader's work while Consul owns the data. Keys, sessions and documents come from Consul's backups, because only they
/// have the secrets. The catalog changes too often for that: `Mirror+Catalog.swift` follows it by a blocking query.
final class Mirror: Sendable {
    struct State {
        /// This counter rises when a copy is wanted. `copied` follows when one that began afterwards has ended.
        var wanted: UInt64 = 1
        var copied: UInt64 = 0
        /// The mirror does not rest until `copied` reaches this.
        var urgent: UInt64 = 0
        /// When the last complete copy began.
        var copiedAt: Instant?
        var comparisons: [Comparison] = []
        var report: ImportReport?

        var catalog: ConsulCatalog?
        var members: [ByteKey: ConsulMember]?
        /// The version rises with each change of `catalog` or `members`.
        var version: UInt64 = 0
        var catalogAt: Instant?
        var plan: CatalogPlan?

        var activity: String = ""
        /// The troubles, by the part that has them.
        var troubles: [String: String] = [:]
    }

    let cluster: any ServerAPI
    let client: ConsulClient
    let links: @Sendable () -> (any DatacenterAPI)?
    let logger: Logger
    let state: Mutex<State> = Mutex(State())
    /// Asks all servers what they have passed on to Consul. They answer when none of these writes is under way.
    let passedWrites: @Sendable (_ timeout: Nanoseconds) async -> PassedWrites
    private let sealer: Sealer

    static let copying: String = "copy Consul's records"
    /// Nobody reads the mirror's keys while Consul answers, so they may be this old.
    private static let longestPause: Nanoseconds = .seconds(30)

    init(
        cluster: any ServerAPI, sealer: Sealer, client: ConsulClient,
        links: @escaping @Sendable () -> (any DatacenterAPI)?, logger: Logger,
        passedWrites: @escaping @Sendable (Nanoseconds) async -> PassedWrites
    ) {
        (self.cluster, self.sealer, self.client, self.logger) = (cluster, sealer, client, logger)
        self.links = links
        self.passedWrites = passedWrites
    }

    /// Runs until cancelled.
    func run() async {
        let access: [String] = ["tokens", "policies", "roles", "auth-methods", "binding-rules"].map { "/v1/acl/\($0)" }
        let entries: [String] = ConfigEntry.Kind.allCases.map { "/v1/config/\($0.rawValue)" }
        await withDiscardingTaskGroup { group in
            for path in access + entries + ["/v1/connect/intentions", "/v1/connect/ca/roots", "/v1/query"] {
                group.addTask { await self.watch(path) }
            }
            group.addTask { await self.followCatalog() }
            group.addTask { await self.followMembers() }
            group.addTask { await self.reconcileCatalogs() }
            await self.copyRecords()
        }
    }

    /// Returns when a copy that has begun after this call is in the log, or after `time`.
    func catchUp(within time: Nanoseconds) async {
        _ = await self.hasCopied(self.askForCopy(), by: SystemClock.now() + time)
    }

    /// Catches up without a rest for Consul.
    /// - Returns: false if the time was too short.
    func copiesAtOnce(within time: Nanoseconds) async -> Bool {
        let (wanted, end): (UInt64, Instant) = (self.askForCopy(), SystemClock.now() + time)
        self.state.withLock { $0.urgent = max($0.urgent, wanted) }
        return await self.hasCopied(wanted, by: end)
    }

    private func hasCopied(_ wanted: UInt64, by end: Instant) async -> Bool {
        while self.state.withLock({ $0.copied }) < wanted {
            guard SystemClock.now() < end, await pause(.milliseconds(20)) else { return false }
        }
        return true
    }

    @discardableResult
    func askForCopy() -> UInt64 {
        self.state.withLock { state in
            state.wanted += 1
            return state.wanted
        }
    }

    /// Logs a trouble when it begins and when it ends.
    func note(_ part: String, _ trouble: (any Error)?) {
        if Task.isCancelled { return }
        let text: String? = trouble.map { "\($0)" }
        let before: String? = self.state.withLock { exchange(&$0.troubles[part], with: text) }
        if let text, before == nil {
            self.logger.warning("the migration can't \(part)", metadata: ["reason": "\(text)"])
        } else if text == nil, before != nil {
            self.logger.notice("the migration can \(part) again")
        }
    }

    private func watch(_ path: String) async {
        var index: UInt64 = 0
        repeat {
            do throws(ConsulFailure) {
                let found: UInt64 = max(try await self.client.wait(for: path, after: index, seconds: 60).index, 1)
                if found != index { self.askForCopy() }
                index = found
            } catch {
                // This version of Consul may not have the list.
                let isMissing: Bool =
                    [400, 401, 404].contains(error.status) || error.description.contains("invalid config")
                _ = await pause(.seconds(isMissing ? 300 : 2))
            }
        } while await pause(.milliseconds(100))
    }

    // MARK: - Keys, sessions and documents

    private func copyRecords() async {
        var (earliest, latest): (Instant, Instant) = (.start, .start)
        var lastSpent: UInt64 = 0
        while await pause(.milliseconds(20)) {
            guard let registry = self.cluster.currentView?.registry, let record = MigrationRecord(in: registry),
                record.phase != .finished
            else { continue }
            let began: Instant = SystemClock.now()
            let isWanted: Bool = self.state.withLock { $0.wanted > $0.copied }
            let isUrgent: Bool = self.state.withLock { $0.urgent > $0.copied }
            guard record.finish != nil || isUrgent || began >= (isWanted ? earliest : latest) else { continue }
            do {
                if record.finish != nil { try await self.finish() } else { try await self.copy() }
                self.note(Self.copying, nil)
                // A backup is work for Consul's leader. It gets four times as long to rest. One slow copy is only a stall.
                let now: UInt64 = record.finish == nil ? SystemClock.now().since(began).rawValue : 0
                let spent: UInt64 = min(now, exchange(&lastSpent, with: now))
                earliest = SystemClock.now() + max(Nanoseconds(4 * spent), .milliseconds(100))
                latest = SystemClock.now() + max(Nanoseconds(20 * spent), Self.longestPause)
            } catch {
                self.note(Self.copying, error is Outdated ? nil : error)
                _ = await pause(error is Outdated ? .milliseconds(50) : .seconds(2))
                (earliest, latest) = (.start, .start)
            }
            self.state.withLock { $0.activity = "" }
        }
    }

    /// The record has changed during a copy.
    struct Outdated: Error {}

    /// The newest record with its state.
    func newest() async throws -> (record: MigrationRecord, registry: Registry) {
        let registry: Registry = try await self.cluster.view(.default, timeout: .seconds(10)).registry
        guard let record = MigrationRecord(in: registry), record.phase != .finished else { throw Outdated() }
        return (record, registry)
    }

    /// Makes the mirror equal to Consul's present state.
    @discardableResult
    func copy() async throws -> Translation {
        let (wanted, began): (UInt64, Instant) = (self.state.withLock { $0.wanted }, SystemClock.now())
        var record: MigrationRecord = try await self.newest().record
        guard record.phase == .following else { throw Outdated() }
        if record.indexFloor == 0 { try await self.demandAllServers() }
        let time: UInt64 = SystemClock.wallTime()
        let translation: Translation = try await self.translation(&record)
        let comparisons: [Comparison] = try await self.write(
            record, CopyStamp(time: time, consulIndex: translation.state.index)
        ) { _ in try translation.mirrored() }
        if record.mayGoBack == true {
            var next: MigrationRecord = record
            (next.mayGoBack, next.consulIndex) = (nil, translation.state.index)
            guard try await record.replace(by: next, in: self.cluster) != nil else { throw Outdated() }
        }
        let known: [ImportReport.Note] = self.state.withLock { $0.report?.leftOut } ?? []
        for note in translation.report.leftOut where !known.contains(note) {
            self.logger.warning(
                "the migration leaves out records of Consul, so moved machines lack them",
                metadata: ["which": "\(note.text)", "names": "\(listing(note.names.first))"])
        }
        self.note("share the mesh's CA", translation.meshObstacle.map { ConsulFailure($0) })
        self.state.withLock { state in
            (state.copied, state.copiedAt, state.comparisons) = (wanted, began, comparisons)
            state.report = translation.report
        }
        return translation
    }

    /// A server that has missed the start would apply writes to Serai, and the next copy would drop them. No machine moves
    /// before the first copy, so that one waits for all servers. A server that starts later passes writes on from the beginning.
    private func demandAllServers() async throws {
        var unaware: [String] = []
        for _ in 0..<10 {
            unaware = await self.cluster.askOthers(
                MigrationPath.request("PUT", MigrationPath.active), timeout: .seconds(1)
            ).filter { $0.answer?.text != "true" }.map(\.name)
            if unaware.isEmpty { return }
            guard await pause(.milliseconds(50)) else { break }
        }
        throw ConsulFailure(
            "the first copy waits for these servers of Serai: \(listing(unaware)). Start or remove them")
    }

    /// Reads Consul's state, and lifts Serai's indexes above it if they are not.
    func translation(_ record: inout MigrationRecord) async throws -> Translation {
        let bytes: Atomic<Int> = Atomic(0)
        let state: ConsulState = try await self.client.state(seeing: nil) { [self] count in
            let total: Int = bytes.add(count, ordering: .relaxed).newValue
            if total > 1 << 20 { self.state.withLock { $0.activity = "reading Consul's backup: \(total >> 20) MiB" } }
        }
        try await self.demandSameCluster(state, record)
        // Consul may go on for a while without a copy.
        if state.index + 10_000_000 >= record.indexFloor {
            var raised: MigrationRecord = record
            (raised.indexFloor, raised.consulIndex) = (state.indexFloor, state.index)
            var copy: LogCopy = .init()
            (copy.indexFloor, copy.commands) = (state.indexFloor, [DocumentStore.putting(raised.document)])
            raised.modifyIndex = try await self.propose(copy, record).index
            record = raised
        }
        let target: Translation.Target = .init(
            present: try await self.newest().registry, sealer: self.sealer,
            datacenter: self.cluster.identity.datacenter,
            now: SystemClock.wallTime())
        return try await NIOThreadPool.singleton.runIfActive { Translation(state, for: target) }
    }

    /// The copy may be all that is left of a lost Consul. So an empty or foreign one must not replace it.
    private func demandSameCluster(_ state: ConsulState, _ record: MigrationRecord) async throws {
        let present: Registry = try await self.newest().registry
        var known: UInt64 = record.consulIndex
        do {
            known = try CopyStamp.found(in: present)?.consulIndex ?? known
            self.note("compare Consul's index with the last copy", nil)
        } catch {
            // This copy replaces the stamp, so it must go on.
            self.note("compare Consul's index with the last copy", error)
        }
        if state.index < known {
            guard record.mayGoBack == true else {
                throw ConsulFailure(
                    "Consul's index has gone back to \(state.index): another cluster responds at its address. If you have "
                        + "restored a backup there, run serai migrate start again")
            }
            let isRelated: Bool = try await NIOThreadPool.singleton.runIfActive { Self.isRelated(state, to: present) }
            guard isRelated else {
                throw ConsulFailure(
                    "Consul's index has gone back to \(state.index), and it has none of the copy's keys or tokens. Restore its backup there"
                )
            }
        }
    }

    /// True if both have a key, a token or the mesh's trust domain in common, or if the copy has nothing to lose.
    private static func isRelated(_ state: ConsulState, to present: Registry) -> Bool {
        let tokens: Set<String> = Set(present.documents(AccessToken.kind).value.map(\.name)).subtracting([
            ReservedID.anonymous
        ])
        let entries: [Document] = ConfigEntry.Kind.allCases.flatMap { present.documents($0.rawValue).value }
        if present.kvCount == 0, tokens.isEmpty, entries.isEmpty { return true }
        let domain: String? = present.document(MeshAuthorityState.kind, MeshAuthorityState.name).value.flatMap {
            try? MeshAuthorityState(json: $0.body).trustDomain
        }
        return !self.births(in: present).isDisjoint(with: self.births(in: state.keys))
            || state.records[.token, default: []].contains { tokens.contains($0.text("AccessorID")) }
            || state.records[.authorityConfig, default: []].contains {
                MeshAuthority.trustDomain(ofCluster: $0.text("ClusterID")) == domain
            }
    }

    /// The keys with the indexes of their creation. A restore keeps both.
    private static func births(in registry: Registry) -> Set<String> {
        var found: Set<String> = []
        registry.forEachRow(.restorable) { row in
            if case .kv(let entry) = row { found.insert("\(entry.createIndex) \(entry.key.description)") }
        }
        return found
    }

    /// Writes the difference, and compares both sides afterwards.
    /// - Parameter rows: makes the wanted rows from the present state.
    func write(
        _ record: MigrationRecord, _ stamp: CopyStamp, rows: @escaping @Sendable (Registry) throws -> Registry
    ) async throws -> [Comparison] {
        let present: Registry = try await self.newest().registry
        let (wanted, copies): (Registry, [LogCopy]) = try await NIOThreadPool.singleton.runIfActive {
            let wanted: Registry = try rows(present)
            return (wanted, try stamp.added(to: RowCopy(from: present, to: wanted).copies, over: present))
        }
        try await self.holdSecondariesAfterRollback(from: present, to: wanted, stamp, record)
        for (place, copy) in copies.enumerated() {
            if copies.count > 8 {
                self.state.withLock { $0.activity = "writing the copy: \(100 * place / copies.count) %" }
            }
            try await self.propose(copy, record)
        }
        let result: Registry = try await self.newest().registry
        return try await NIOThreadPool.singleton.runIfActive { Comparison.ofRecords(consul: wanted, serai: result) }
    }

    /// - Throws: `Outdated` if a condition of the copy does not hold.
    @discardableResult
    func propose(_ copy: LogCopy, _ record: MigrationRecord) async throws -> LogResult {
        var command: LogCommand = .init()
        command.copy = copy
        command.copy.conditions.append(record.unchanged)
        let result: LogResult = try await self.cluster.propose(
            command, identity: MigrationRecord.kind, timeout: .seconds(30))
        if case .ok? = result.kind { throw Outdated() }
        if case .failure(let failure)? = result.kind { throw ConsulFailure("Serai refuses the copy: \(failure.text)") }
        return result
    }

    /// Each text begins with "can't".
    var troubles: [String] {
        let state: State = self.state.withLock { $0 }
        var found: [String] = state.troubles.map { "can't \($0.key): \($0.value)" }.sorted()
        if found.isEmpty, let age = state.catalogAt.map({ SystemClock.now().since($0) }), age > .seconds(30) {
            found = ["can't follow Consul's catalog: the copy is \(age.rawValue / 1_000_000_000) s old"]
        }
        let lost: [String] = (state.members ?? [:]).values.filter { member in
            member.hasMoved && !member.isAlive
                && state.plan?.serai.check(Registry.agentCheckID, onNode: member.name)?.status == .passing
        }.map(\.name)
        if !lost.isEmpty {
            found.append(
                "can't keep \(listing(lost)) in Consul's gossip, so sessions fail there. The agent's log says why")
        }
        return found
    }

    func describe(in status: inout MigrationStatus) {
        let (state, now): (State, Instant) = (self.state.withLock { $0 }, SystemClock.now())
        status.catalogAgeMilliseconds = state.catalogAt.map { now.since($0).rawValue / 1_000_000 }
        if let time = state.copiedAt { status.recordsAgeMilliseconds = now.since(time).rawValue / 1_000_000 }
        status.comparisons = state.comparisons + (state.plan?.comparisons(of: [.consul, .serai, .undecided]) ?? [])
        (status.report, status.activity) = (state.report, state.activity)
        status.troubles += self.troubles
        guard let plan = state.plan else { return }
        for (key, owner) in plan.owners.sorted(by: { $0.key < $1.key }) {
            if owner == .serai, let node = plan.serai.node(named: key.description).value {
                status.machines.append(
                    .init(
                        name: node.name, address: node.address, agent: "serai",
                        isServer: plan.serai.instance("consul", onNode: node.name) != nil,
                        isAlive: plan.serai.check(Registry.agentCheckID, onNode: node.name)?.status == .passing))
            } else if let member = state.members?[key] {
                status.machines.append(
                    .init(
                        name: member.name, address: member.address, agent: member.hasMoved ? "serai" : "consul",
                        isServer: member.isServer, isAlive: member.isAlive))
            }
        }
    }
}

/// - Returns: false if the task is cancelled.
func pause(_ time: Nanoseconds) async -> Bool { (try? await Task.sleep(nanoseconds: time.rawValue)) != nil }
