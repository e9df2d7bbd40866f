import CallRecord
import Certificates
import ClusterAPI
import FoundationEssentials
import LocalAgent
import Logging
import MeshPolicy
import Protocol
import Registry
import Units

/// The record of calls on a server. The leader keeps a `CallLedger` and writes it to the Raft log. Other servers ask the leader.
public actor CallKeeper {
    /// What a server asks of the leader.
    public enum Request: Sendable, Codable {
        case report(CallReport, node: String)
        case summary(CallSummary.Question)
        /// Writes what is only in memory.
        case save
    }

    /// The leader's term and history, and the index of the stored head. A ledger is valid while they stay.
    private struct Basis: Equatable {
        var term: UInt64
        var history: UInt64
        var head: UInt64
    }

    private struct Failures {
        let relaying: LastingFailure
        let loading: LastingFailure
        let storing: LastingFailure
        let journal: LastingFailure
        let watching: LastingFailure

        init(_ logger: Logger, _ now: @escaping @Sendable () -> UInt64) {
            func failure(_ message: Logger.Message) -> LastingFailure { .init(message, logger: logger, now: now) }
            self.relaying = failure("the leader refuses this server's requests about calls: the record lacks its calls")
            self.loading = failure("can't load the record of calls: failing calls are not found meanwhile")
            self.storing = failure("can't store the record of calls: the nodes keep their calls meanwhile")
            self.journal = failure("can't read the journal: findings about failing calls lack the change before them")
            self.watching = failure("too many pairs have failed calls: the failures of further pairs are not found")
        }
    }

    private let server: any ServerAPI
    private let clusterID: String
    private let term: @Sendable () -> UInt64?
    public nonisolated let isServer: @Sendable (_ node: String) -> Bool
    private let logger: Logger
    private let failures: Failures
    private var ledger: CallLedger?
    private var basis: Basis?
    private var writing: Task<Void, Never>?
    private var judge: FailureJudge
    private let sums: CallSums = .init()
    /// The nodes and ids of the proxies that were silent at the last look.
    private var silent: Set<[String]> = []

    private static let timeout: Nanoseconds = .seconds(2)
    static var now: UInt64 { SystemClock.wallTime() / 1_000_000_000 }

    /// - Parameters:
    ///   - term: nil unless this server leads.
    ///   - fallback: applies between services if no intention matches.
    ///   - steadyTime: in seconds. It decides when a failure has lasted long enough for a warning.
    public init(
        _ server: any ServerAPI, clusterID: String, fallback: Intention.Action,
        term: @escaping @Sendable () -> UInt64?, isServer: @escaping @Sendable (String) -> Bool, logger: Logger,
        steadyTime: @escaping @Sendable () -> UInt64 = { SystemClock.now().rawValue / 1_000_000_000 }
    ) {
        (self.server, self.clusterID, self.term, self.isServer) = (server, clusterID, term, isServer)
        (self.judge, self.logger) = (FailureJudge(fallback: fallback), logger)
        self.failures = Failures(logger, steadyTime)
    }

    // MARK: - On any server

    /// Nil if no leader has taken the report.
    public nonisolated func take(_ report: CallReport, of node: String) async -> CallReport.Receipt? {
        if self.term() != nil { return await self.add(report, of: node) }
        return await self.askLeader(.report(report, node: node))
    }

    /// Without a leader, the answer has only the stored calls.
    public nonisolated func summary(_ question: CallSummary.Question) async throws(ClusterError) -> CallSummary {
        let current: CallSummary? =
            self.term() == nil ? await self.askLeader(.summary(question)) : await self.ownSummary(question)
        if let current { return current }
        let registry: Registry = try await self.server.view(.stale, timeout: Self.timeout).registry
        guard var stored = await self.sums.summary(question, of: self.newLedger(registry)) else {
            throw .overloaded(leaderOnly: false)
        }
        stored.isCurrent = false
        return stored
    }

    /// Call it before a backup is made.
    public nonisolated func saveAtLeader() async {
        if self.term() != nil { return await self.save() }
        // A mesh has a record from its first seconds on.
        guard self.server.currentView?.reading({ $0.callsHead }) ?? 0 != 0 else { return }
        let _: Bool? = await self.askLeader(.save)
    }

    /// Nil unless this server leads.
    public nonisolated func answer(_ request: Request) async -> [UInt8]? {
        switch request {
        case .report(let report, let node): return await self.add(report, of: node).map { MeshWire.encode($0) }
        case .summary(let question): return await self.ownSummary(question).map { MeshWire.encode($0) }
        case .save:
            await self.save()
            return MeshWire.encode(true)
        }
    }

    private nonisolated func askLeader<Answer: Decodable>(_ request: Request) async -> Answer? {
        let address: String = await self.server.leaderAddress()
        let query: String = if case .summary = request { "?summary" } else { "" }
        let http: PeerHTTPRequest = .init("POST", "\(NodePath.calls)\(query)", body: MeshWire.encode(request))
        guard !address.isEmpty, let answer = await self.server.ask(http, ofServerAt: address, timeout: Self.timeout)
        else { return nil }
        self.failures.relaying.note(answer)
        return answer.status == 200 ? MeshWire.decode(Answer.self, answer.body) : nil
    }

    // MARK: - On the leader

    /// Empty unless this server leads.
    public var failing: [FailingCalls] { self.term() == nil ? [] : self.judge.failing }

    /// How many proxies run and don't report. 0 unless this server leads.
    public var silentCount: Int {
        guard self.term() != nil, let registry = self.server.currentView?.registry else { return 0 }
        // A proxy that has just started was not silent at the last look. There are no looks until the first proxy reports.
        let hasNoRecord: Bool = self.ledger == nil && registry.callsHead == 0
        return registry.silentProxies(reports: self.ledger?.nodes ?? [:]).count { one in
            (one.reason == .agent || one.reason == .proxy) && (hasNoRecord || self.silent.contains([one.node, one.id]))
        }
    }

    /// One series for each pair that fails.
    public var metrics: [Metric] {
        self.failing.prefix(100).map { one in
            var metric: Metric = .gauge("serai.mesh.failing", 1)
            let pair: CallPair = one.pair
            metric.labels = [
                .init("source", CallPair.text(pair.source, at: pair.sourcePlace)),
                .init("destination", CallPair.text(pair.destination, at: pair.destinationPlace)),
                .init("subset", pair.subset), .init("cause", one.cause.rawValue),
            ]
            return metric
        }
    }

    /// Runs until cancelled.
    public func run() async {
        for round in UInt64.zero... {
            do { try await Task.sleep(for: .seconds(5)) } catch { return }
            await self.review(looksForSilence: round.isMultiple(of: 12))
        }
    }

    /// One round of `run`: finds the failing calls, and writes the record if that is due.
    public func review(looksForSilence: Bool) async {
        guard self.ledger != nil || self.server.currentView?.reading({ $0.callsHead }) ?? 0 != 0,
            await self.load(), let registry = self.server.currentView?.registry
        else { return }
        if self.ledger?.watch.isFull == true {
            self.failures.watching.note("at most \(FailureWatch.pairsMax) are watched", isCertain: true)
        }
        self.ledger?.tidy(at: Self.now)
        if looksForSilence { self.noteSilence(in: registry) }
        if let ledger = self.ledger {
            self.judge = await self.judge.updated(by: ledger, registry, self.server, at: Self.now)
            switch self.judge.journal {
            case .success?: self.failures.journal.end()
            case .failure(let error)?: self.failures.journal.note("\(error)")
            case nil: break
            }
        }
        if self.ledger?.isDue(at: Self.now) == true { await self.write() }
    }

    /// Writes what is only in memory, if this server leads.
    public func save() async {
        await self.writing?.value
        if self.ledger?.hasNews == true, await self.load() { await self.write() }
    }

    private func add(_ report: CallReport, of node: String) async -> CallReport.Receipt? {
        guard await self.load() else { return nil }
        return self.ledger?.take(report, of: node.asciiLowercased, at: Self.now)
    }

    /// The sums take a while, so reports don't wait for them.
    private nonisolated func ownSummary(_ question: CallSummary.Question) async -> CallSummary? {
        guard await self.load(), let ledger = await self.ledger, let registry = self.server.currentView?.registry else {
            return nil
        }
        guard var summary = await self.sums.summary(question, of: ledger) else { return nil }
        if question.seconds > 0 { summary.silent = registry.silentProxies(reports: ledger.nodes) }
        summary.failing = await self.failing
        return summary
    }

    /// A proxy that is silent at two looks, a minute apart, makes a gap.
    private func noteSilence(in registry: Registry) {
        let found: [CallSummary.Silence] = registry.silentProxies(reports: self.ledger?.nodes ?? [:])
        for one in found where self.silent.contains([one.node, one.id]) {
            for service in one.services { self.ledger?.addGap(of: service, at: Self.now) }
        }
        self.silent = Set(found.map { [$0.node, $0.id] })
    }

    private func basis(of registry: Registry) -> Basis? {
        self.term().map {
            Basis(
                term: $0, history: registry.history(ofCluster: self.clusterID)?.rawValue ?? 0, head: registry.callsHead)
        }
    }

    private var isLoaded: Bool {
        guard var present = self.server.currentView.flatMap({ self.basis(of: $0.registry) }), let known = self.basis
        else { return false }
        if self.writing != nil { present.head = known.head }
        return present == known
    }

    /// - Returns: true if this server leads, and has a valid ledger.
    private func load() async -> Bool {
        if self.isLoaded { return true }
        if let term = self.term() {
            do throws(ClusterError) {
                let registry: Registry = try await self.server.view(.default, timeout: Self.timeout).registry
                if self.term() == term {
                    if !self.isLoaded { self.reset(to: registry) }
                    return self.ledger != nil
                }
            } catch {
                if self.term() == term { self.failures.loading.note("\(error)") }
            }
        }
        if self.term() == nil { self.reset(to: nil) }
        return false
    }

    private func reset(to registry: Registry?) {
        self.basis = registry.flatMap { self.basis(of: $0) }
        self.ledger = self.basis == nil ? nil : registry.map { self.newLedger($0) }
        (self.judge, self.silent) = (FailureJudge(fallback: self.judge.fallback), [])
        for one in [self.failures.loading, self.failures.storing, self.failures.journal, self.failures.watching] {
            one.end()
        }
        if self.ledger != nil, registry?.callPages.hasLostHead == true {
            self.logger.warning(
                "can't read the head of the record of calls: the calls that were not stored are missing")
        }
    }

    private nonisolated func newLedger(_ registry: Registry) -> CallLedger {
        CallLedger(
            registry.callPages, history: registry.history(ofCluster: self.clusterID)?.rawValue ?? 0, at: Self.now)
    }

    private func write() async {
        guard self.writing == nil, let basis = self.basis, let changes = self.ledger?.write(at: Self.now) else {
            return
        }
        let task: Task<Void, Never> = Task {
            let after: Registry? = await self.store(changes, ifHeadIs: basis.head)
            self.writing = nil
            guard self.basis == basis else { return }
            // If a write arrives after all, the head differs, and a new ledger begins.
            self.ledger?.wrote(after?.callPages)
            guard let after else { return }
            self.basis?.head = after.callsHead
            // The state machine leaves out a page that it refuses, and still takes the head.
            if let lost = changes.keys.first(where: { after.callsDocument($0) != changes[$0] }) {
                self.failures.storing.note("the page \(lost) was left out, and its calls are lost", isCertain: true)
                self.ledger?.addGap(at: Self.now)
            } else {
                self.failures.storing.end()
            }
        }
        self.writing = task
        await task.value
    }

    /// - Returns: a state with the new head. Nil if that is not known to be stored.
    private func store(_ changes: [String: [UInt8]], ifHeadIs index: UInt64) async -> Registry? {
        var head: Document = .init(kind: Registry.callsKind, name: CallPages.headName, body: [])
        head.modifyIndex = index
        let commands: [LogCommand] = changes.sorted { $0.key < $1.key }.map { name, body in
            body.isEmpty
                ? DocumentStore.deleting(Registry.callsKind, name)
                : DocumentStore.putting(Document(kind: Registry.callsKind, name: name, body: body))
        }
        var command: LogCommand = DocumentStore.sharing(commands, ifUnchanged: [head])
        command.copy.isShared = false
        do throws(ClusterError) {
            let result: LogResult = try await self.server.propose(
                command, identity: self.server.identity.nodeName, timeout: Self.timeout)
            let registry: Registry = try await self.server.view(.default, timeout: Self.timeout).registry
            if registry.callsDocument(CallPages.headName) == changes[CallPages.headName] { return registry }
            // Another head comes from a restore, or from an earlier write that has arrived after all.
            if registry.callsHead == index {
                var reason: String = "the state machine has not taken the write"
                if case .failure(let failure)? = result.kind { reason += ": \(failure.text)" }
                self.failures.storing.note(reason, isCertain: true)
            }
        } catch {
            if self.term() != nil { self.failures.storing.note("\(error)") }
        }
        return nil
    }
}
