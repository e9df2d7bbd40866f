import Certificates
import ClusterAPI
import Cryptography
import FakeServer
import FoundationEssentials
import LocalAgent
import MeshCA
import MeshPolicy
import Protocol
import Registry
import Synchronization
import TestSupport
import Units
import Xds

/// A cluster with one server in memory, as a server or a client agent sees it. Waiting calls check every few
/// milliseconds whether something they watch was changed.
final class MemoryCluster: FakeServer {
    private struct State {
        var registry = Registry()
        var touched: [(index: LogIndex, touch: Touch)] = []
    }

    private let state = Mutex(State())
    let identity: LocalIdentity

    init(isServer: Bool = Role.current == .server) {
        self.identity = LocalIdentity(
            nodeName: "s1", nodeUUID: "00000000-0000-8000-8000-000000000001", datacenter: "dc1",
            role: isServer ? .server : .agent,
            advertiseAddress: "127.0.0.1", serverPort: 8300, httpPort: 8500, dnsPort: 8600)
    }

    func carryOut(_ command: LogCommand) throws {
        try self.state.withLock { state in
            let touched = try state.registry.carryOut(command)
            state.touched += touched.map { (state.registry.appliedIndex, $0) }
        }
    }

    var currentView: ReadView? {
        ReadView(registry: self.state.withLock { $0.registry }, lastContact: .zero, knownLeader: true)
    }

    func view(_ consistency: Consistency, timeout: Nanoseconds) async throws(ClusterError) -> ReadView {
        guard let view = self.currentView else { throw .noLeader }
        return view
    }

    /// A client agent has only the rows of one topic.
    func view(of topic: ViewTopic, timeout: Nanoseconds) async throws(ClusterError) -> TopicView {
        let registry = self.state.withLock { $0.registry }
        if self.identity.role == .server {
            return TopicView(view: ReadView(registry: registry, lastContact: .zero, knownLeader: true), wasThere: true)
        }
        var rows = PartialRegistry()
        guard let all = registry.part(topic).difference(from: nil, bytesMax: .max), (try? rows.apply(all)) != nil else {
            throw .noServers
        }
        return TopicView(view: ReadView(registry: rows.registry, lastContact: .zero, knownLeader: true), wasThere: true)
    }

    func waitForChange(
        of watches: [WatchKey], after index: LogIndex, timeout: Nanoseconds
    ) async throws(ClusterError) {
        try await self.wait(for: watches, after: index)
    }

    private func wait(for watches: [WatchKey], after index: LogIndex) async throws(ClusterError) {
        func isTouched() -> Bool {
            self.state.withLock { state in
                state.touched.contains { one in
                    one.index > index && watches.contains { $0.isTouched(by: one.touch) }
                }
            }
        }
        while !isTouched() {
            guard (try? await Task.sleep(for: .milliseconds(2))) != nil else { throw .shuttingDown }
        }
    }

    func propose(_ command: LogCommand, identity: String, timeout: Nanoseconds) async throws(ClusterError) -> LogResult
    {
        throw .noLeader
    }
}

/// This machine's registrations, in memory.
final class MemoryAgent: LocalAgentAPI {
    private let held = Mutex(LocalState(generation: 1, services: [], checks: []))

    func set(_ services: [LogService]) {
        self.held.withLock { state in
            state = LocalState(generation: state.generation + 1, services: services, checks: [])
        }
    }

    func state() async -> LocalState { self.held.withLock { $0 } }

    func waitForChange(after generation: UInt64, timeout: Nanoseconds) async {
        while self.held.withLock({ $0.generation }) == generation {
            guard (try? await Task.sleep(for: .milliseconds(2))) != nil else { return }
        }
    }

    func request(_ request: AgentRequest, by writer: LocalWriter?) async throws(LocalAgentError) {}
    func updateCheck(_ id: String, status: String, output: String) async throws(LocalAgentError) {}
    func registrations() async -> [LocalRegistration] { [] }
    func members(wide: Bool) async -> [Member] { [] }
    func description() async -> AgentDescription { AgentDescription(version: "1", revision: "", buildDate: "") }
    func metrics() async -> [Metric] { [] }
    func join(_ address: String) async throws(LocalAgentError) {}
    func leave() async throws(LocalAgentError) {}
    func forceLeave(_ name: String, prune: Bool) async throws(LocalAgentError) {}
    func reload() async throws(LocalAgentError) -> ReloadOutcome { ReloadOutcome() }
}

/// One self-signed certificate for all services. It is its own root.
struct MemoryCredentials: MeshCredentials {
    let certificate: String
    let key: String

    init() throws {
        let key = PrivateKey.generate()
        let name = DistinguishedName([.commonName("test")])
        let certificate = try Certificate(
            subject: name, publicKey: key.publicKey, notBefore: 1_700_000_000, notAfter: 4_000_000_000, extensions: [],
            issuer: name, issuerKey: key)
        self.certificate = certificate.pem + "\n"
        self.key = key.pem + "\n"
    }

    func leaf(of service: String, after index: UInt64, timeout: Nanoseconds) async throws(ClusterError) -> MeshLeaf {
        if index > 0 { try? await Task.sleep(for: .seconds(60)) }
        return self.leaf(service)
    }

    func leaf(_ service: String, key: String? = nil) -> MeshLeaf {
        MeshLeaf(
            service: service, identity: identity(service).uri, certificateChain: self.certificate,
            privateKey: key ?? self.key, serial: "1", notBefore: UnixSeconds(1_700_000_000),
            notAfter: UnixSeconds(4_000_000_000), index: 1)
    }

    func roots(after index: UInt64, timeout: Nanoseconds) async throws(ClusterError) -> MeshRoots {
        if index > 0 { try? await Task.sleep(for: .seconds(60)) }
        return self.roots(self.certificate)
    }

    func roots(_ certificate: String) -> MeshRoots {
        let root = MeshRoot(
            id: "r", name: "r", serialNumber: 1, signingKeyID: "k", certificate: certificate,
            notBefore: UnixSeconds(1_700_000_000), notAfter: UnixSeconds(4_000_000_000), isActive: true)
        return MeshRoots(trustDomain: trustDomain, activeID: "r", roots: [root], index: 1)
    }
}

final class MemoryStore: ProxyStore {
    private let bytes = Mutex<[UInt8]?>(nil)
    func load() async throws -> [UInt8]? { self.bytes.withLock { $0 } }
    /// While this is true, a save sets it to false and waits until it is cancelled.
    let hangs = Mutex(false)

    func save(_ bytes: [UInt8]) async throws {
        let hangs = self.hangs.withLock { hangs in
            defer { hangs = false }
            return hangs
        }
        if hangs { try await Task.sleep(for: .seconds(600)) }
        self.bytes.withLock { $0 = bytes }
    }
}
