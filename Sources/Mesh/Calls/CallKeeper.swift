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

    private let server: any ServerAPI
    private let clusterID: String
    private let term: @Sendable () -> UInt64?
    public nonisolated let isServer: @Sendable (_ node: String) -> Bool
    private let logger: Logger
    private var ledger: CallLedger?
    private var basis: Basis?
    private var writing: Task<Void, Never>?
    private var hasFailedToWrite: Bool = false
    private var judge: FailureJudge
    private let sums: CallSums = .init()
    /// The nodes and ids of the proxies that were silent at the last look.
    private var silent: Set<[String]> = []

    private static let timeout: Nanoseconds = .seconds(2)
    static var now: UInt64 { SystemClock.wallTime() / 1_000_000_000 }

    /// - Parameters:
    ///   - term: nil unless this server leads.
    ///   - fallback: applies between services if no intention matches.
    public init(
        _ server: any ServerAPI, clusterID: String, fallback: Intention.Action,
        term: @escaping @Sendable () -> UInt64?, isServer: @escaping @Sendable (String) -> Bool, logger: Logger
    ) {
        (self.server, self.clusterID, self.term, self.isServer) = (server, clusterID, term, isServer)
        (self.judge, self.logger) = (FailureJudge(fallback: fallback), logger)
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
        guard !address.isEmpty, let answer = await self.server.ask(http, ofServerAt: address, timeout: Self.timeout),
            answer.status == 200
        else { return nil }
        return MeshWire.decode(Answer.self, answer.body)
    }

    // MARK: - On the leader

    /// Empty unless this server leads.
    public var failing: [FailingCalls] { self.term() == nil ? [] : self.judge.failing }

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
            guard self.ledger != nil || self.server.currentView?.reading({ $0.callsHead }) ?? 0 != 0,
                await self.load(), let registry = self.server.currentView?.registry
            else { continue }
            self.ledger?.tidy(at: Self.now)
            if round.isMultiple(of: 12) { self.noteSilence(in: registry) }
            if let ledger = self.ledger {
                self.judge = await self.judge.updated(by: ledger, registry, self.server, at: Self.now)
            }
            if self.ledger?.isDue(at: Self.now) == true { await self.write() }
        }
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
        guard let term = self.term(), let view = try? await self.server.view(.default, timeout: Self.timeout),
            self.term() == term
        else {
            if self.term() == nil { self.reset(to: nil) }
            return false
        }
        if !self.isLoaded { self.reset(to: view.registry) }
        return self.ledger != nil
    }

    private func reset(to registry: Registry?) {
        self.basis = registry.flatMap { self.basis(of: $0) }
        self.ledger = self.basis == nil ? nil : registry.map { self.newLedger($0) }
        (self.judge, self.silent) = (FailureJudge(fallback: self.judge.fallback), [])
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
            if let after { self.basis?.head = after.callsHead }
        }
        self.writing = task
        await task.value
    }

    /// - Returns: a state with the changes. Nil if they are not known to be stored.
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
            _ = try await self.server.propose(command, identity: self.server.identity.nodeName, timeout: Self.timeout)
            let registry: Registry = try await self.server.view(.default, timeout: Self.timeout).registry
            self.hasFailedToWrite = false
            let stored: Document? = registry.document(Registry.callsKind, namedExactly: CallPages.headName).value
            return stored?.body == changes[CallPages.headName] ? registry : nil
        } catch {
            self.logger.log(
                level: self.hasFailedToWrite || self.term() == nil ? .debug : .warning,
                "can't store the record of calls: the nodes keep their calls meanwhile",
                metadata: ["reason": "\(error)"])
            self.hasFailedToWrite = true
            return nil
        }
    }
}
