import AccessPolicy
import Authentication
import CallRecord
import Certificates
import ClusterAPI
import Diagnosis
import MeshCA
import MeshPolicy
import Registry
import Synchronization
import Units

/// The doctor's part on a server. It measures only when it is asked.
public final class Examiner: Sendable {
    /// The rule of a feature. It must return within a second. The state is nil while the server may not show it.
    public typealias Check = @Sendable (Registry?) async -> Remarks

    private let server: any ExaminedServer
    private let callers: any CallerDirectory
    private let check: SelfCheck
    private let authority: MeshAuthorityService?
    private let checks: [Check]
    private let failingCalls: @Sendable () async -> [FailingCalls]
    private let machine: MachineTests
    private let started: Instant = SystemClock.now()
    private let notices: AgentNotices = .init()
    private let newLeaders: Mutex<[(name: String, at: Instant)]> = Mutex([])
    private let examination: SharedWork<Examination> = SharedWork()
    private let catalog: SharedWork<CatalogFacts?> = SharedWork()

    /// The time limit for each part of an examination except the links.
    private static let time: Nanoseconds = .seconds(2)

    public init(
        _ server: any ExaminedServer, callers: any CallerDirectory, check: SelfCheck, authority: MeshAuthorityService?,
        checks: [Check], failingCalls: @escaping @Sendable () async -> [FailingCalls] = { [] }
    ) {
        self.failingCalls = failingCalls
        self.server = server
        self.callers = callers
        self.check = check
        self.authority = authority
        let sync: Check = { $0?.syncRemarks ?? Remarks() }
        let pods: Check = { $0?.podRemarks ?? Remarks() }
        self.checks = checks + [sync, pods]
        // The log may have a disk of its own.
        self.machine = MachineTests(folder: "\(check.folder)/raft")
    }

    /// Notes the changes of the leader, and forgets agents that have gone. Runs until cancelled.
    public func run() async {
        var term: UInt64?
        for second in UInt64.zero... {
            do { try await EverySecond.shared.next() } catch { return }
            if second.isMultiple(of: 60) { self.notices.keep(Set(self.server.leasedAgents)) }
            guard let leader = self.server.leaderInTerm else { continue }
            if let term, term != leader.term {
                self.newLeaders.withLock { $0 = $0.suffix(15) + [(leader.name, SystemClock.now())] }
            }
            term = leader.term
        }
    }

    public func record(_ notice: AgentNotice, of agent: String) { self.notices.record(notice, of: agent) }

    public var standing: ServerStatus {
        let now: Instant = SystemClock.now()
        var standing: ServerStatus = self.server.raftServerStatus
        standing.version = SeraiVersion.number
        standing.copyHosts = self.server.copyHosts
        standing.uptime = now.since(self.started).inMilliseconds
        standing.behind = min(standing.behind, standing.uptime)
        standing.wallTime = SystemClock.wallMilliseconds
        standing.newLeaders = self.newLeaders.withLock { $0 }
            .filter { now.since($0.at).inMilliseconds < ServerStatus.memory }.map(\.name)
        return standing
    }

    /// The standing, and an examination if this server finds that the token may have one. Takes at most 3 s.
    public func answer(token: String, from sender: TokenSender) async -> ServerAnswer {
        let verdict: Result<Caller, AccessRefusal>? = await self.callers.verdict(
            token, from: sender, within: .milliseconds(500))
        guard case .success(let caller) = verdict else {
            var answer: ServerAnswer = .init(self.standing)
            if case .failure(let refusal) = verdict { answer.refusal = refusal.text }
            return answer
        }
        let examination: Examination = await self.examination.result { await self.examine() }
        var answer: ServerAnswer = .init(self.standing, examination.seen(by: caller))
        answer.seesServices = caller.permits(AccessQuestion(.read, .service, .all))
        return answer
    }

    private func examine() async -> Examination {
        async let links: [LinkFacts] = self.testLinks()
        async let disk: MachineTests.Disk = self.machine.testDisk(within: Self.time)
        async let stalled: Int = self.machine.testProcessor()
        async let own: [Trouble]? = within(Self.time) { await self.check.troubles() }
        async let catalog: CatalogFacts?? = within(Self.time) {
            await self.catalog.result { await self.readCatalog() }
        }
        async let remarks: Remarks = self.remarks()
        async let calls: [FailingCalls]? = within(Self.time, self.failingCalls)
        var found: Examination = .init()
        (found.links, found.stalled, found.catalog) = await (links, stalled, catalog ?? nil)
        (found.fastestSync, found.diskFailure) = await (disk.fastest?.inMilliseconds, disk.failure)
        (found.remarks, found.failingCalls) = await (remarks, calls.map { Array($0.prefix(Finding.mostSubjects)) })
        found.load = MachineTests.load
        found.troubles[self.server.identity.nodeName] = await own
        self.addAgents(to: &found)
        return found
    }

    private func testLinks() async -> [LinkFacts] {
        let standing: ServerStatus = self.server.raftServerStatus
        return await withTaskGroup(of: LinkFacts.self) { group in
            for member in standing.members where member.id != standing.id {
                group.addTask { await LinkTest(server: self.server, member: member).run() }
            }
            return await group.reduce(into: []) { $0.append($1) }
        }
    }

    private func remarks() async -> Remarks {
        let registry: Registry? = self.server.currentView?.registry
        return await withTaskGroup(of: Remarks?.self) { group in
            for check in self.checks { group.addTask { await within(Self.time) { await check(registry) } } }
            var all: Remarks = .init()
            for await case let remarks? in group {
                all.findings += remarks.findings
                all.notes += remarks.notes
                all.news += remarks.news
            }
            return Remarks(
                findings: all.findings.sorted { $0.code < $1.code }, notes: all.notes.sorted(), news: all.news.sorted())
        }
    }

    private func readCatalog() async -> CatalogFacts? {
        guard let registry = self.server.currentView?.registry else { return nil }
        let datacenter: String = self.server.identity.datacenter
        var asked: [DiscoveryChain.Target] = []
        var facts: CatalogFacts = .init(registry, datacenter: datacenter) { target in
            asked.append(target)
            return .unhealthy
        }
        if !asked.isEmpty {
            let far: [String: TargetHealth] = await self.server.health(ofFar: asked, policy: registry)
            facts.deadRoutes = DeadRoute.all(in: registry, datacenter: datacenter) { far[$0.id] ?? .unknown }
        }
        facts.authoritySeconds = self.authority?.endWithoutOperator.map { $0.rawValue - UnixSeconds.now().rawValue }
        facts.primaryAuthorityFailure = MeshAuthorityService.troubleWithPrimary(in: registry)
        if let trouble = VaultTrouble(in: registry) {
            (facts.vaultFailure, facts.isVaultSealed) = (trouble.reason, trouble.isSealed)
            facts.vaultAwaitsNewRoot = trouble.awaitsNewRoot
        }
        let contact: Nanoseconds = AutopilotSettings.stored(in: registry).settings.lastContactThreshold
        facts.slowCall = max(contact.inMilliseconds / 2, CatalogFacts.usualSlowCall)
        return facts
    }

    private func addAgents(to found: inout Examination) {
        let (now, wallTime): (Instant, Int64) = (SystemClock.now(), SystemClock.wallMilliseconds)
        let name: String = self.server.identity.nodeName
        found.leases = self.server.leasedAgents
        let leased: Set<String> = Set(found.leases)
        var tokens: [String: [String: String]] = [name: self.callers.slots.current.inUse]
        for (agent, entry) in self.notices.all {
            let troubles: [Trouble] = entry.troubles(at: now)
            if !troubles.isEmpty { found.troubles[agent, default: []] += troubles }
            guard leased.contains(agent) else { continue }
            found.clocks[agent] = entry.clock(at: now, wallTime: wallTime)
            tokens[agent] = entry.notice.tokens
        }
        // A server that lags does not know the newest tokens.
        guard let callers = self.callers as? ServerCallers, let view = self.server.currentView,
            view.lastContact < .seconds(1)
        else { return }
        for (node, own) in tokens {
            for (slot, secret) in own.sorted(by: { $0.key < $1.key }) where callers.known(secret) == nil {
                found.troubles[node, default: []].append(
                    Trouble(.ownTokenRefused, slot, "acl.tokens.\(slot) is unknown, deleted or expired"))
            }
        }
        for (sender, count) in callers.refusedSenders {
            found.troubles[sender.agent.isEmpty ? name : sender.agent, default: []].append(
                Trouble(.clientTokenRefused, sender.address, "\(count) requests from \(sender.address) were refused"))
        }
    }
}

extension CallerDirectory {
    /// The caller if its token may ask the doctor, or why not. Nil if that can't be found out in time.
    public func verdict(
        _ token: String, from sender: TokenSender, within time: Nanoseconds
    ) async -> Result<Caller, AccessRefusal>? {
        @Sendable func judge(_ caller: Caller) -> Result<Caller, AccessRefusal> {
            caller.permits(.read(.operator)) ? .success(caller) : .failure(caller.refusal(of: .read(.operator)))
        }
        if let caller = self.known(token) { return judge(caller) }
        let verdict: Result<Caller, AccessRefusal>?? = await within(time) {
            do throws(CallerFailure) {
                return judge(try await self.find(token, from: sender))
            } catch {
                return if case .refused(let refusal) = error { .failure(refusal) } else { nil }
            }
        }
        return verdict ?? nil
    }
}
