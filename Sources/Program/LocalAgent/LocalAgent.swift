import APIModel
import ClusterAPI
import Diagnosis
import HealthChecks
import Logging
import Protocol
import Synchronization
import Threads
import Units

/// Manages the services and checks of this machine. They come from the API or from the configuration. The agent stores them on
/// disk, runs the checks, and keeps the catalog up to date.
///
/// `AgentCore` makes all decisions, and documents the guarantees. This actor passes events to it and carries out its directives. It
/// contains the clock, the disk, the connection to the servers, the runners of the checks, and the waiting callers.
public actor LocalAgent: LocalAgentAPI {
    private var core: AgentCore { didSet { self.lastState.withLock { $0 = nil } } }
    /// Lets readers skip this actor while the core is unchanged.
    private let lastState: Mutex<LocalState?> = Mutex(nil)
    let settings: LocalAgentSettings
    let cluster: any NodeAPI
    private let catalog: any CatalogReader
    private let store: any LocalStateStore
    private let process: any ProcessControlAPI
    let logger: Logger
    public nonisolated let exposedChecks: ExposedChecks?

    private var isStarted = false
    private var runners: [ByteKey: any RunningCheck] = [:]
    /// The checks that wait for `startChecks`, by their ids. Nil once checks start at once.
    private var heldChecks: [ByteKey: (run: UInt64, task: CheckTask)]?
    /// Why the catalog has refused services, by their ids.
    var refusals: [String: String] = [:]

    /// The waiting callers, by token.
    private var callers: [UInt64: CheckedContinuation<LocalAgentError?, Never>] = [:]
    private var lastToken: UInt64 = 0
    /// The callers of `waitForChange`.
    private let waiters: Waiters

    /// The work that the core has requested. Nil again before the core gets the result.
    private var writing: Task<Void, Never>?
    private var exchange: Task<Void, Never>?
    private var reporting: Task<Void, Never>?
    private var timer: (deadline: Instant, task: Task<Void, Never>)?

    /// The running `obeyRemovals`, the outcomes that no server has yet, and whether the last run has failed.
    var removing: Task<Void, Never>?
    var obeyedOrders: [RemovalOrder] = []
    var ordersFail: Bool = false

    public init(
        settings: LocalAgentSettings, cluster: any NodeAPI, catalog: any CatalogReader,
        store: any LocalStateStore, process: any ProcessControlAPI, logger: Logger
    ) {
        self.core = AgentCore(settings: settings)
        self.settings = settings
        self.cluster = cluster
        self.catalog = catalog
        self.store = store
        self.process = process
        self.logger = logger
        self.exposedChecks = ExposedChecks(ports: settings.exposedPorts)
        self.waiters = Waiters(atMost: settings.maximumWaiters)
    }

    // MARK: - Start and end

    /// Loads the registrations from the disk, and starts the checks and the synchronization. Unreadable rows are logged and kept.
    /// - Parameter holdsChecks: the checks wait until `startChecks` is called. A check may ask this agent, which must listen first.
    public func start(holdsChecks: Bool = false) async throws(LocalAgentError) {
        if self.isStarted { return }
        self.isStarted = true
        if holdsChecks { self.heldChecks = [:] }
        let rows: [StoredRow]
        do {
            rows = try await self.store.load()
        } catch {
            self.isStarted = false
            throw .failed("reading the agent's local state failed: \(error)")
        }
        let wallTime = self.settings.wallClock()
        self.cluster.observeHistory { [weak self] in Task { [weak self] in await self?.startAnew() } }
        self.cluster.observeCopies { [weak self] in
            Task { [weak self] in
                // The copy can write until all servers have answered.
                if (try? await Task.sleep(for: .seconds(2))) != nil { await self?.startAnew() }
            }
        }
        try await self.call { $0.start(rows, token: $1, wallTime: wallTime, at: $2) }
    }

    private func startAnew() { self.tell { $0.startAnew(at: $1) } }

    /// Starts the checks that `start` has held back.
    public func startChecks() {
        let held = self.heldChecks ?? [:]
        self.heldChecks = nil
        for (id, check) in held { self.startCheck(id.description, run: check.run, check.task) }
    }

    /// Ends the checks and the synchronization. All registrations remain, here and in the catalog.
    public func stop() async {
        self.obey(self.core.stop(at: SystemClock.now()))
        self.timer?.task.cancel()
        self.timer = nil
        self.waiters.wakeAll()
        // A result may cause one more request.
        while let task = self.removing ?? self.exchange ?? self.reporting {
            task.cancel()
            await task.value
        }
        while let task = self.writing { await task.value }
    }

    // MARK: - Directives

    /// Passes an event to the core and carries out the directives. There is no suspension between the two.
    private func tell(_ act: (inout AgentCore, Instant) -> [AgentDirective]) {
        self.obey(act(&self.core, SystemClock.now()))
    }

    private func obey(_ directives: [AgentDirective]) {
        for directive in directives {
            switch directive {
            case .store(let changes): self.writing = Task { await self.write(changes) }
            case .renew(let id, let renewal): self.store.renew(check: id, renewal)
            case .readCatalog: self.exchange = Task { await self.readCatalog() }
            case .propose(let command, let token): self.exchange = Task { await self.propose(command, token) }
            case .report(let outputs): self.reporting = Task { await self.report(outputs) }
            case .startCheck(let id, let run, let task): self.startCheck(id, run: run, task)
            case .stopCheck(let id):
                self.heldChecks?[ByteKey(id)] = nil
                self.runners.removeValue(forKey: ByteKey(id))?.stop()
            case .answer(let token, let error): self.callers.removeValue(forKey: token)?.resume(returning: error)
            case .publish: self.waiters.wakeAll()
            case .trace(let event): self.logger.tell(event, node: self.settings.nodeName)
            }
        }
        self.setTimer()
    }

    private func write(_ changes: [StoredChange]) async {
        var failure: String?
        do { try await self.store.apply(changes) } catch { failure = "\(error)" }
        self.writing = nil
        self.tell { $0.stored(failure: failure, at: $1) }
    }

    private func readCatalog() async {
        let found: Result<CatalogNode?, any Error>
        do { found = .success(try await self.catalog.node(self.settings.nodeName)) } catch { found = .failure(error) }
        if case .success(let node?) = found, node.hasRemovals, self.core.isRunning { await self.obeyRemovals() }
        self.exchange = nil
        switch found {
        case .success(let node): self.tell { $0.catalogRead(node, at: $1) }
        case .failure(let error): self.tell { $0.catalogNotRead("\(error)", at: $1) }
        }
    }

    private func propose(_ command: LogCommand, _ token: RegistrationToken?) async {
        let answer: Result<LogResult, ClusterError>
        do throws(ClusterError) {
            let result = try await self.cluster.propose(
                command, identity: self.settings.nodeName, token: self.settings.slots.token(for: token),
                timeout: self.settings.proposeTimeout)
            answer = .success(result)
        } catch {
            answer = .failure(error)
        }
        self.exchange = nil
        self.noteAnswer(to: command, answer)
        self.tell { $0.proposed(answer, at: $1) }
    }

    private func report(_ outputs: [PeerCheckOutput]) async {
        let answer: Result<PeerOutputsNoted, ClusterError>
        do throws(ClusterError) {
            answer = .success(try await self.cluster.report(outputs: outputs))
        } catch {
            answer = .failure(error)
        }
        self.reporting = nil
        self.tell { $0.reported(answer, at: $1) }
    }

    private func startCheck(_ id: String, run: UInt64, _ task: CheckTask) {
        if self.heldChecks != nil {
            self.heldChecks?[ByteKey(id)] = (run, task)
            return
        }
        let sink: @Sendable (CheckReport) async -> Void = { [weak self] in await self?.receive($0) }
        let runner: any RunningCheck
        switch task {
        case .probe(let written, let delay):
            if (self.runners[ByteKey(id)] as? CheckRunner)?.renew(as: written, run: run) == true { return }
            let plan: CheckPlan = self.exposedChecks?.reroute(written) ?? written
            runner = CheckRunner(plan: plan, run: run, firstDelay: delay, logger: self.logger, sink: sink)
        case .follow(let definition): runner = self.follower(of: definition, check: id, run: run, sink)
        }
        self.runners.updateValue(runner, forKey: ByteKey(id))?.stop()
        runner.start()
    }

    /// Runs the failing TCP checks of a service early, because it is about to accept connections.
    public func hurryChecks(of id: String) {
        let state: LocalState = self.core.state
        for check in state.service(id).map(state.checks(of:)) ?? []
        where check.serviceID == id && check.type == "tcp" && check.status == HealthStatus.critical.rawValue {
            (self.runners[ByteKey(check.id)] as? CheckRunner)?.hurry()
        }
    }

    private func receive(_ report: CheckReport) { self.tell { $0.checked(report, at: $1) } }

    /// Makes sure that `tick` is called at the core's next deadline. An earlier call is harmless.
    private func setTimer() {
        guard let deadline = self.core.nextDeadline else { return }
        if let timer = self.timer, timer.deadline <= deadline { return }
        self.timer?.task.cancel()
        let wait = deadline.since(SystemClock.now())
        let task = Task { [weak self] in
            try? await Task.sleep(nanoseconds: min(wait.rawValue, UInt64(Int64.max)))
            if !Task.isCancelled { await self?.tick(deadline) }
        }
        self.timer = (deadline, task)
    }

    private func tick(_ deadline: Instant) {
        guard self.timer?.deadline == deadline else { return }
        self.timer = nil
        // The timer is due each second, and a silent node fails after 12 s at the earliest.
        if SystemClock.now().since(deadline) > .seconds(11) { self.tell { $0.resumed(at: $1) } }
        let isInCatalog = self.cluster.isInCatalog
        self.tell { $0.tick(isInCatalog: isInCatalog, at: $1) }
    }

    // MARK: - Requests

    /// Returns when the core has answered. Cancelling the task only ends the wait for the catalog.
    func call(
        _ act: (inout AgentCore, _ token: UInt64, Instant) -> [AgentDirective]
    ) async throws(LocalAgentError) {
        self.lastToken += 1
        let token = self.lastToken
        let error = await withTaskCancellationHandler {
            await withCheckedContinuation { caller in
                self.callers[token] = caller
                self.tell { act(&$0, token, $1) }
            }
        } onCancel: {
            Task { [weak self] in await self?.abandon(token) }
        }
        if let error { throw error }
    }

    private func abandon(_ token: UInt64) { self.tell { $0.abandoned(token, at: $1) } }

    public func request(_ request: AgentRequest, by writer: LocalWriter? = nil) async throws(LocalAgentError) {
        try await self.call { $0.request(request, by: writer, token: $1, at: $2) }
    }

    public func updateCheck(_ id: String, status: String, output: String) async throws(LocalAgentError) {
        let wallTime = self.settings.wallClock()
        try await self.call {
            $0.updateCheck(id, status: status, output: output, token: $1, wallTime: wallTime, at: $2)
        }
    }

    /// Registers the services and checks of the configuration, and removes those of earlier configurations. Registrations over the
    /// API remain. If one definition is invalid, nothing changes.
    /// - Parameter places: the file and line of each service, by id.
    public func setConfigured(
        services: [ServiceDefinition], checks: [CheckDefinition], places: [ByteKey: String] = [:]
    ) async throws(LocalAgentError) {
        let requests: [AgentRequest] = try self.core.requests(toConfigure: services, checks)
        self.core.servicePlaces = places
        for request in requests { try await self.request(request) }
    }

    // MARK: - Settings that a reload can change

    /// Sets the node's metadata in the catalog. It includes the keys that Consul itself writes.
    public func setNodeMeta(_ meta: [String: String]) { self.tell { $0.setNodeMeta(meta, at: $1) } }

    /// Restarts the checks that may use TLS with these credentials. They keep their status until their next result.
    public func setProbeCredentials(_ credentials: ProbeCredentials?) {
        self.tell { $0.setProbeCredentials(credentials, at: $1) }
    }

    /// Takes effect with the next result of each check.
    public func setDiscardsCheckOutput(_ discards: Bool) { self.core.setDiscardsCheckOutput(discards) }

    // MARK: - State

    public nonisolated func state() async -> LocalState {
        if let state = self.lastState.withLock({ $0 }) { return state }
        return await self.currentState()
    }

    func currentState() -> LocalState {
        let state: LocalState = self.core.state
        self.lastState.withLock { $0 = state }
        return state
    }

    /// The services, in the order of their ids.
    var localServices: [LocalService] { self.core.rows.sortedServices }

    var rows: LocalRows { self.core.rows }

    /// See `AgentCore.outOfSync`.
    public func outOfSync() -> Int { self.core.outOfSync }

    /// See `AgentCore.syncTroubles`.
    public func syncTroubles() -> [Trouble] { self.core.syncTroubles(self.refusals) }

    /// See `AgentCore.isSettled`.
    public func isSettled() -> Bool { self.core.isSettled }

    public func waitForChange(after generation: UInt64, timeout: Nanoseconds) async {
        if self.core.generation != generation || Task.isCancelled || !self.core.isRunning { return }
        await self.waiters.wait(timeout) { try await Task.sleep(nanoseconds: min($0.rawValue, UInt64(Int64.max))) }
    }

    // MARK: - Requests for the whole agent

    public nonisolated func members(wide: Bool) async -> [Member] { await self.process.members(wide: wide) }
    public func description() async -> AgentDescription {
        await self.process.description(outOfSync: self.outOfSync())
    }
    public nonisolated func metrics() async -> [Metric] { await self.process.metricsOfNode() }

    public func join(_ address: String) async throws(LocalAgentError) { try await self.process.join(address) }
    public func leave() async throws(LocalAgentError) { try await self.process.leave() }
    public func reload() async throws(LocalAgentError) -> ReloadOutcome { try await self.process.reload() }

    public func forceLeave(_ name: String, prune: Bool) async throws(LocalAgentError) {
        try await self.process.forceLeave(name, prune: prune)
    }
}

/// Runs a check and reports its results.
protocol RunningCheck: Sendable {
    func start()
    /// Stops soon. One more result may arrive.
    func stop()
}

extension CheckRunner: RunningCheck {}
