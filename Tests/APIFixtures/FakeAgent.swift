import APIModel
import Backups
import ClusterAPI
import Forwarding
import FoundationEssentials
import HTTPAPI
import LocalAgent
import NIOCore
import OperatorRoutes
import Protocol
import Registry
import Synchronization
import Units

/// Registrations in memory, in their catalog form.
public final class FakeAgent: LocalAgentAPI {
    private struct State {
        var generation: UInt64 = 0
        var services: [LogService] = []
        var checks: [LogCheck] = []
        var calls: [String] = []
        var definitions: [ServiceDefinition] = []
        var checkDefinitions: [CheckDefinition] = []
    }

    private let held = Mutex(State())

    public var calls: [String] { self.held.withLock { $0.calls } }
    public var definitions: [ServiceDefinition] { self.held.withLock { $0.definitions } }
    public var checkDefinitions: [CheckDefinition] { self.held.withLock { $0.checkDefinitions } }

    public func state() async -> LocalState {
        self.held.withLock { LocalState(generation: $0.generation, services: $0.services, checks: $0.checks) }
    }

    public func waitForChange(after generation: UInt64, timeout: Nanoseconds) async {
        let deadline = ContinuousClock.now + .nanoseconds(Int64(timeout.rawValue))
        while self.held.withLock({ $0.generation }) == generation, .now < deadline, !Task.isCancelled {
            try? await Task.sleep(for: .milliseconds(2))
        }
    }

    private func change(_ call: String, _ body: (inout State) -> Void) {
        self.held.withLock { state in
            state.calls.append(call)
            state.generation += 1
            body(&state)
        }
    }

    /// Asks for no rights. `RowRightsTests` does that with a real agent.
    public func request(_ request: AgentRequest, by writer: LocalWriter?) async throws(LocalAgentError) {
        switch request {
        case .putService(let service, let replaces, _):
            try await self.registerService(service, replaceExistingChecks: replaces)
        case .putCheck(let check, _): try await self.registerCheck(check)
        case .removeService(let id): try await self.deregisterService(id)
        case .removeCheck(let id): try await self.deregisterCheck(id)
        case .maintainService(let id, let enabled, let reason, let token):
            try await self.setServiceMaintenance(id, enabled: enabled, reason: reason, token: token)
        case .maintainNode(let enabled, let reason): try await self.setNodeMaintenance(enabled: enabled, reason: reason)
        case .removeConfiguredServices, .removeConfiguredChecks, .removeOverdueService: throw .failed("not for the API")
        }
    }

    public func registerService(_ definition: ServiceDefinition, replaceExistingChecks: Bool)
        async throws(LocalAgentError)
    {
        self.change("register \(definition.effectiveID) replace=\(replaceExistingChecks)") { state in
            state.definitions.append(definition)
            var service = LogService()
            service.id = definition.effectiveID
            service.name = definition.name
            service.tags = definition.tags
            service.port = definition.port
            service.address = definition.address
            service.meta = definition.meta
            service.weightPassing = definition.weightPassing
            service.weightWarning = definition.weightWarning
            service.enableTagOverride = definition.enableTagOverride
            service.proxyJson = .init(definition.proxyJSON)
            service.connectJson = .init(definition.connectJSON)
            state.services.removeAll { $0.id == service.id }
            state.services.append(service)
            state.services.sort { ByteKey($0.id) < ByteKey($1.id) }
            for check in definition.checks {
                var row = LogCheck()
                row.node = "s1"
                row.id = check.id.isEmpty ? "service:\(service.id)" : check.id
                row.name = check.name.isEmpty ? "Service '\(service.name)' check" : check.name
                row.status = check.status.isEmpty ? "critical" : check.status
                row.serviceID = service.id
                row.serviceName = service.name
                row.type = check.type
                if check.interval > .zero { row.interval = GoDuration.format(check.interval) }
                state.checks.append(row)
            }
        }
    }

    public func deregisterService(_ id: String) async throws(LocalAgentError) {
        guard self.held.withLock({ $0.services.contains { $0.id == id } }) else { throw .unknownService(id) }
        self.change("deregister \(id)") { state in
            state.services.removeAll { $0.id == id }
            state.checks.removeAll { $0.serviceID == id }
        }
    }

    public func registerCheck(_ definition: CheckDefinition) async throws(LocalAgentError) {
        if !definition.serviceID.isEmpty,
            !self.held.withLock({ $0.services.contains { $0.id == definition.serviceID } })
        {
            throw .serviceOfCheckMissing(definition.serviceID)
        }
        self.change("check \(definition.effectiveID)") { state in
            state.checkDefinitions.append(definition)
            var row = LogCheck()
            row.node = "s1"
            row.id = definition.effectiveID
            row.name = definition.name
            row.status = definition.status.isEmpty ? "critical" : definition.status
            row.type = definition.type
            state.checks.append(row)
        }
    }

    public func deregisterCheck(_ id: String) async throws(LocalAgentError) {
        guard self.held.withLock({ $0.checks.contains { $0.id == id } }) else { throw .unknownCheck(id) }
        self.change("uncheck \(id)") { state in state.checks.removeAll { $0.id == id } }
    }

    public func updateCheck(_ id: String, status: String, output: String) async throws(LocalAgentError) {
        guard let check = self.held.withLock({ $0.checks.first { $0.id == id } }) else { throw .unknownCheck(id) }
        if check.type != "ttl" { throw .notTTL(id) }
        self.change("\(status) \(id)") { state in
            for position in state.checks.indices where state.checks[position].id == id {
                state.checks[position].status = status
                state.checks[position].output = output
            }
        }
    }

    public func setServiceMaintenance(_ id: String, enabled: Bool, reason: String, token: String)
        async throws(LocalAgentError)
    {
        guard self.held.withLock({ $0.services.contains { $0.id == id } }) else { throw .unknownService(id) }
        self.setMaintenance("_service_maintenance:\(id)", service: id, enabled: enabled, reason: reason)
    }

    public func setNodeMaintenance(enabled: Bool, reason: String) async throws(LocalAgentError) {
        self.setMaintenance("_node_maintenance", service: "", enabled: enabled, reason: reason)
    }

    private func setMaintenance(_ id: String, service: String, enabled: Bool, reason: String) {
        self.change("maintenance \(id) \(enabled)") { state in
            state.checks.removeAll { $0.id == id }
            if !enabled { return }
            var row = LogCheck()
            row.node = "s1"
            row.id = id
            row.status = "critical"
            row.notes = reason
            row.serviceID = service
            state.checks.append(row)
        }
    }

    public func registrations() async -> [LocalRegistration] { [] }
    public func members(wide: Bool) async -> [Member] {
        [
            Member(
                name: "s1", address: "10.0.0.1", port: 8301,
                tags: [("role", "consul"), ("build", "1.22.1:abc")], status: .alive)
        ]
    }

    public func description() async -> AgentDescription {
        AgentDescription(
            version: "1.22.1", revision: "abc", buildDate: "2026-01-01T00:00:00Z",
            stats: [("agent", [("out_of_sync", "0")])])
    }

    public func metrics() async -> [Metric] {
        let times = TimeSamples()
        times.add(.milliseconds(4), at: SystemClock.now())
        return [
            Metric(kind: .gauge, name: "serai.raft.applied", value: 12),
            Metric(kind: .counter, name: "consul.raft.apply", value: 3),
            Metric(kind: .counter, name: "serai.process.cpu_seconds", value: 2.5),
            Metric(name: "consul.kvs.apply", times.summary), Metric(name: "consul.txn.apply", TimeSamples().summary),
            Metric(name: "serai.named", times.summary, labels: [.init("source", "a\"b\\c\nd")]),
        ]
    }

    public func join(_ address: String) async throws(LocalAgentError) { self.change("join \(address)") { _ in } }
    public func leave() async throws(LocalAgentError) { self.change("leave") { _ in } }
    public func forceLeave(_ name: String, prune: Bool) async throws(LocalAgentError) {
        if name == "nobody" { throw .unknownMember(name) }
        self.change("force-leave \(name) prune=\(prune)") { _ in }
    }
    public func reload() async throws(LocalAgentError) -> ReloadOutcome { throw .failed("no configuration files") }
}

/// Returns three chunks, and keeps the bytes that are restored.
public final class FakeSnapshot: SnapshotAPI {
    private let kept = Mutex<[UInt8]>([])
    public var restored: [UInt8] { self.kept.withLock { $0 } }

    private actor Chunks {
        var left = ["one", "two", "three"]
        func take() -> ByteBuffer? { self.left.isEmpty ? nil : ByteBuffer(string: self.left.removeFirst()) }
    }

    public func save(stale: Bool) async throws(ClusterError) -> SavedSnapshot {
        let chunks = Chunks()
        return SavedSnapshot(index: 42, bytes: BodyStream { await chunks.take() })
    }

    public var scheduled: BackupStatus { BackupStatus() }

    public func read(_ archive: BodyStream) async throws(ClusterError) -> ReadBackup {
        ReadBackup(state: Registry(), made: nil)
    }

    public func restore(_ archive: BodyStream) async throws(ClusterError) -> (former: String, nextStep: String?) {
        var bytes: [UInt8] = []
        do {
            while let piece = try await archive.next() { bytes += Array(piece.readableBytesView) }
        } catch {
            throw .refused(.invalid, "broken off")
        }
        if bytes == Array("junk".utf8) { throw .refused(.invalid, "not a snapshot") }
        self.kept.withLock { $0 = bytes }
        return ("/data/before-restore/1.snap", nil)
    }
}
