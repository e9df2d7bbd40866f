import APIModel
import AccessPolicy
import Certificates
import ClusterAPI
import FakeServer
import LocalAgent
import Logging
import Protocol
import Registry
import Synchronization
import TestSupport
import Testing
import Units

/// A catalog in memory, with a real registry. Tests can make it fail or refuse writes.
final class MemoryCluster: FakeServer, CatalogReader {
    private struct State {
        var registry = Registry()
        var commands: [LogCommand] = []
        var batchSizes: [Int] = []
        var failures = 0
        var attempts = 0
        var isDown = false
        var holdsAnswers = false
        var lagging: Registry?
        var refusal: String?
        var refusedService: String?
        var endedToken: String?
        var delay = Duration.zero
        /// The `life` of the server that accepts outputs. 0 if no server does.
        var life: UInt64 = 0
        var outputs: [(life: UInt64, check: String, output: String)] = []
    }

    let identity = LocalIdentity(
        nodeName: "n1", nodeUUID: testNodeUUID, datacenter: "dc1", role: .server, advertiseAddress: "10.0.0.1",
        serverPort: 8300, httpPort: 8500, dnsPort: 8600)
    private let state = Mutex(State())

    var registry: Registry { self.state.withLock { $0.registry } }
    /// The applied commands, without their batches.
    var commands: [LogCommand] { self.state.withLock { $0.commands } }
    /// The number of commands in each batch.
    var batchSizes: [Int] { self.state.withLock { $0.batchSizes } }
    var attempts: Int { self.state.withLock { $0.attempts } }
    var isInCatalog: Bool { self.catalog?.node.id == testNodeUUID }
    var catalog: CatalogNode? { CatalogNode("n1", in: self.registry) }

    func setDown(_ isDown: Bool) { self.state.withLock { $0.isDown = isDown } }
    /// Applies commands but does not answer.
    func holdAnswers(_ holds: Bool) { self.state.withLock { $0.holdsAnswers = holds } }
    /// Reads return this older state. Nil means the current one.
    func setLagging(_ registry: Registry?) { self.state.withLock { $0.lagging = registry } }
    /// Refuses every command with this text.
    func setRefusal(_ text: String?) { self.state.withLock { $0.refusal = text } }

    /// Refuses registrations of this service, but accepts the rest of the batch.
    func refuse(service: String) { self.state.withLock { $0.refusedService = service } }
    /// Denies each batch that needs a token and has this one, as a server does.
    func end(token: String) { self.state.withLock { $0.endedToken = token } }
    /// Sets the duration of each write.
    func setDelay(_ delay: Duration) { self.state.withLock { $0.delay = delay } }

    /// Accepts outputs. Each `life` stands for another server.
    func acceptOutputs(life: UInt64) { self.state.withLock { $0.life = life } }
    /// The outputs of a check that the server with this `life` has received, in order.
    func outputs(of check: String, life: UInt64) -> [String] {
        self.state.withLock { $0.outputs.filter { $0.life == life && $0.check == check }.map(\.output) }
    }

    func report(outputs: [PeerCheckOutput]) async throws(ClusterError) -> PeerOutputsNoted {
        let noted = self.state.withLock { state -> PeerOutputsNoted? in
            if state.life == 0 { return nil }
            var noted = PeerOutputsNoted()
            noted.life = state.life
            for (position, output) in outputs.enumerated() {
                if state.registry.check(output.check, onNode: output.node)?.status.rawValue == output.status {
                    state.outputs.append((state.life, output.check, output.output))
                } else {
                    noted.behind.append(UInt32(position))
                }
            }
            return noted
        }
        guard let noted else { throw .refused(.invalid, "unknown request") }
        return noted
    }

    /// Applies a command that does not come from the agent.
    @discardableResult
    func apply(_ command: LogCommand) -> LogResult {
        self.state.withLock { state in
            var envelope = LogEnvelope()
            envelope.format = 1
            envelope.command = command
            do {
                return try state.registry.apply(envelope, at: state.registry.appliedIndex.next, term: Term(1)).result
            } catch {
                Issue.record(error)
                return LogResult()
            }
        }
    }

    func service(_ id: String) -> LogService? { self.catalog?.services.first { $0.id == id } }
    func check(_ id: String) -> LogCheck? { self.catalog?.checks.first { $0.id == id } }

    func propose(_ command: LogCommand, identity: String, timeout: Nanoseconds) async throws(ClusterError) -> LogResult
    {
        let (isDown, refusal) = self.state.withLock { state in
            state.attempts += 1
            return (state.isDown, state.refusal)
        }
        if isDown { throw .noLeader }
        if let refusal {
            var failure = LogFailure()
            failure.kind = .failureInvalid
            failure.text = refusal
            var result = LogResult()
            result.kind = .failure(failure)
            return result
        }
        let delay = self.state.withLock { $0.delay }
        if delay > .zero { try? await Task.sleep(for: delay) }
        let result = self.applyUnlessRefused(command)
        self.state.withLock { state in
            if case .batch(let batch)? = command.kind {
                state.commands += batch.commands
                state.batchSizes.append(batch.commands.count)
            } else {
                state.commands.append(command)
            }
        }
        // A cancelled task would not sleep, and would keep the only thread of a machine with one core.
        while self.state.withLock({ $0.holdsAnswers }) {
            await Task { _ = try? await Task.sleep(for: .milliseconds(2)) }.value
        }
        return result
    }

    func propose(
        _ command: LogCommand, identity: String, token: String, timeout: Nanoseconds
    ) async throws(ClusterError) -> LogResult {
        let hasEnded = self.state.withLock { !$0.isDown && $0.endedToken == token }
        if hasEnded, !command.needsNoToken(in: self.registry) { throw .refused(.denied, "ACL not found") }
        return try await self.propose(command, identity: identity, timeout: timeout)
    }

    private func applyUnlessRefused(_ command: LogCommand) -> LogResult {
        guard let refused = self.state.withLock({ $0.refusedService }) else { return self.apply(command) }
        if case .batch(let batch)? = command.kind {
            var result = LogResult()
            result.batch.results = batch.commands.map { self.applyUnlessRefused($0) }
            return result
        }
        guard command.register.service.id == refused else { return self.apply(command) }
        var result = LogResult()
        result.failure.kind = .failureInvalid
        result.failure.text = "\(refused) is not wanted"
        return result
    }

    func node(_ name: String) async throws -> CatalogNode? {
        let (isDown, registry) = self.state.withLock { ($0.isDown, $0.lagging ?? $0.registry) }
        if isDown { throw ClusterError.noLeader }
        return CatalogNode(name, in: registry)
    }

    var currentView: ReadView? { ReadView(registry: self.registry, lastContact: .zero, knownLeader: true) }

    func view(_ consistency: Consistency, timeout: Nanoseconds) async throws(ClusterError) -> ReadView {
        ReadView(registry: self.registry, lastContact: .zero, knownLeader: true)
    }

    func waitForChange(of watches: [WatchKey], after index: LogIndex, timeout: Nanoseconds) async throws(ClusterError) {
    }
}

/// An agent's disk in memory. Several agents can use it one after another.
final class MemoryStore: LocalStateStore {
    private struct State {
        var rows: [StoredRow] = []
        var isBroken = false
        var transactions = 0
    }

    struct Broken: Error {}

    private let state = Mutex(State())

    var rows: [StoredRow] { self.state.withLock { $0.rows } }
    var transactions: Int { self.state.withLock { $0.transactions } }
    func setBroken(_ isBroken: Bool) { self.state.withLock { $0.isBroken = isBroken } }
    func rows(_ kind: StoredRow.Kind) -> [String] { self.rows.filter { $0.kind == kind }.map(\.id).sorted() }

    func load() async throws -> [StoredRow] { self.rows }

    func renew(check id: String, _ renewal: StoredRenewal) {
        self.state.withLock { state in
            guard let place = state.rows.firstIndex(where: { $0.kind == .checkState && $0.id == id }) else { return }
            state.rows[place].renewal = renewal
        }
    }

    func apply(_ changes: [StoredChange]) async throws {
        // Let other tasks run, as during a real write.
        await Task.yield()
        try self.state.withLock { state in
            if state.isBroken { throw Broken() }
            state.transactions += 1
            for change in changes {
                switch change {
                case .put(let row):
                    state.rows.removeAll { $0.kind == row.kind && $0.id == row.id }
                    state.rows.append(row)
                case .remove(let kind, let id): state.rows.removeAll { $0.kind == kind && $0.id == id }
                }
            }
        }
    }
}

struct TestProcessControl: ProcessControlAPI {
    func members(wide: Bool) async -> [Member] {
        [Member(name: wide ? "n1.dc1" : "n1", address: "10.0.0.1", port: 8301, tags: [], status: .alive)]
    }
    func description(outOfSync: Int) async -> AgentDescription {
        AgentDescription(version: "1.22.1", revision: "r", buildDate: "d")
    }
    func metricsOfNode() async -> [Metric] { [] }
    func join(_ address: String) async throws(LocalAgentError) { throw .failed("no route to \(address)") }
    func leave() async throws(LocalAgentError) {}
    func forceLeave(_ name: String, prune: Bool) async throws(LocalAgentError) { throw .unknownMember(name) }
    func reload() async throws(LocalAgentError) -> ReloadOutcome { ReloadOutcome() }
}

/// A wall clock that changes only with `advance`.
final class HandClock: Sendable {
    private let now = Mutex<UInt64>(1_700_000_000_000_000_000)
    func read() -> UInt64 { self.now.withLock { $0 } }
    func advance(_ time: Nanoseconds) { self.now.withLock { $0 += time.rawValue } }
}

/// Everything that an agent needs.
struct Bench {
    let cluster = MemoryCluster()
    let store = MemoryStore()
    let clock = HandClock()

    /// Starts an agent with short times. `change` adjusts its settings.
    func agent(_ change: (inout LocalAgentSettings) -> Void = { _ in }) async throws -> LocalAgent {
        let agent = self.newAgent(change)
        try await agent.start()
        return agent
    }

    /// The same without a start.
    func newAgent(_ change: (inout LocalAgentSettings) -> Void = { _ in }) -> LocalAgent {
        let clock = self.clock
        var settings = LocalAgentSettings(
            nodeName: "n1", nodeUUID: testNodeUUID, datacenter: "dc1", address: "10.0.0.1",
            nodeMeta: ["consul-version": "1.22.1"], seed: 1, wallClock: { clock.read() })
        settings.catalogWait = .milliseconds(100)
        settings.outageWait = .milliseconds(1)
        settings.lateWriteLimit = .milliseconds(50)
        settings.retryMinimum = .milliseconds(5)
        settings.retryMaximum = .milliseconds(20)
        settings.failedSyncInterval = .milliseconds(20)
        settings.reapInterval = .milliseconds(10)
        settings.minimumCheckInterval = .milliseconds(5)
        change(&settings)
        var logger = Logger(label: "test")
        logger.logLevel = .critical
        return LocalAgent(
            settings: settings, cluster: self.cluster, catalog: self.cluster, store: self.store,
            process: TestProcessControl(), logger: logger)
    }
}

/// The requests of the API, without a writer.
extension LocalAgent {
    func registerService(_ definition: ServiceDefinition, replaceExistingChecks: Bool) async throws(LocalAgentError) {
        try await self.request(.putService(definition, replacesChecks: replaceExistingChecks, configured: false))
    }

    func deregisterService(_ id: String) async throws(LocalAgentError) { try await self.request(.removeService(id)) }

    func registerCheck(_ definition: CheckDefinition) async throws(LocalAgentError) {
        try await self.request(.putCheck(definition, configured: false))
    }

    func deregisterCheck(_ id: String) async throws(LocalAgentError) { try await self.request(.removeCheck(id)) }

    func setServiceMaintenance(_ id: String, enabled: Bool, reason: String, token: String = "")
        async throws(LocalAgentError)
    {
        try await self.request(.maintainService(id, enabled: enabled, reason: reason, token: token))
    }

    func setNodeMaintenance(enabled: Bool, reason: String) async throws(LocalAgentError) {
        try await self.request(.maintainNode(enabled: enabled, reason: reason))
    }
}

let testNodeUUID = "11111111-2222-3333-4444-555555555555"

/// Waits until the catalog has everything that is registered at the agent.
func settled(_ agent: LocalAgent, sourceLocation: SourceLocation = #_sourceLocation) async throws {
    try await eventually("the agent is in sync with the catalog", sourceLocation: sourceLocation) {
        await agent.outOfSync() == 0
    }
}

func service(_ name: String, id: String = "", _ change: (inout ServiceDefinition) -> Void = { _ in })
    -> ServiceDefinition
{
    var definition = ServiceDefinition()
    definition.name = name
    definition.id = id
    change(&definition)
    return definition
}

func ttlCheck(_ id: String = "", service: String = "", _ change: (inout CheckDefinition) -> Void = { _ in })
    -> CheckDefinition
{
    var definition = CheckDefinition()
    definition.id = id
    definition.name = id
    definition.serviceID = service
    definition.ttl = .seconds(3600)
    change(&definition)
    return definition
}

func registration(node: String = "n1", _ change: (inout LogRegister) -> Void) -> LogCommand {
    var register = LogRegister()
    register.node.name = node
    register.node.address = "10.0.0.1"
    register.skipNodeUpdate = true
    change(&register)
    var command = LogCommand()
    command.register = register
    return command
}
