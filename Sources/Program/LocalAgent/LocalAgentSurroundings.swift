import Protocol
import Registry
import Units

/// The catalog's rows of one node.
public struct CatalogNode: Sendable, Equatable {
    public var node: LogNode
    public var services: [LogService]
    public var checks: [LogCheck]
    /// The rows that name this node's agent as their writer. `services` and `checks` don't say that.
    public var ownRows: Set<RowKey>
    /// The next full sync waits for this many of its intervals. It is above 1 in a large cluster.
    public var intervalFactor: UInt64 = 1
    /// True if the node has counted as failed since the start of this process.
    public var hasFailed: Bool
    /// True if a `RemovalOrder` waits. The agent obeys it before it compares, or it would put the instance back.
    public var hasRemovals: Bool = false

    public init(node: LogNode, services: [LogService], checks: [LogCheck]) {
        self.node = node
        self.services = services.map { $0.written(byAgent: false) }
        self.checks = checks.map { $0.written(byAgent: false) }
        self.ownRows = Set(services.filter(\.isByAgent).map { RowKey.service($0.id) })
            .union(checks.filter(\.isByAgent).map { RowKey.check($0.id) })
        self.hasFailed = checks.contains { $0.id == Registry.agentCheckID && $0.status == "critical" }
    }
}

extension CatalogNode {
    /// Nil if the server has no such node.
    public init?(_ answer: PeerNodeCatalog, intervalFactor: UInt64) {
        guard answer.found else { return nil }
        self.init(node: answer.node, services: answer.services, checks: answer.checks)
        self.intervalFactor = intervalFactor
    }

    /// Nil if the registry has no such node.
    public init?(_ name: String, in registry: Registry) {
        guard let found = registry.nodeServices(name).value else { return nil }
        self.init(
            node: found.node.message, services: found.services.map(\.message),
            checks: registry.checks(onNode: name).value.map(\.message))
    }
}

/// Reads the catalog's rows of a node. A server reads its own registry, and a client agent asks a server. The result
/// must include every write that was confirmed earlier. In an older state, a change could appear to be done although it
/// was undone since.
public protocol CatalogReader: Sendable {
    /// Nil if the catalog has no such node.
    func node(_ name: String) async throws -> CatalogNode?
}

/// Requests of the HTTP API that concern the whole agent. The local agent passes them on.
public protocol ProcessControlAPI: Sendable {
    func members(wide: Bool) async -> [Member]
    /// - Parameter outOfSync: the number of local services and checks that the catalog lacks.
    func description(outOfSync: Int) async -> AgentDescription
    func metricsOfNode() async -> [Metric]
    func join(_ address: String) async throws(LocalAgentError)
    func leave() async throws(LocalAgentError)
    func forceLeave(_ name: String, prune: Bool) async throws(LocalAgentError)
    func reload() async throws(LocalAgentError) -> ReloadOutcome
}

/// A row of this machine's own state. The bytes are JSON made by this module, and a store keeps them unchanged.
public struct StoredRow: Sendable, Equatable {
    public enum Kind: String, Sendable, CaseIterable {
        case service
        case check
        /// A TTL check's last report.
        case checkState = "check_state"
        /// A service or check that was deregistered here, but may still be in the catalog.
        case removal
    }

    public var kind: Kind
    public var id: String
    public var bytes: [UInt8]
    /// For a TTL check's report: the last renewal that the store has for this id.
    public var renewal: StoredRenewal?

    public init(kind: Kind, id: String, bytes: [UInt8]) {
        self.kind = kind
        self.id = id
        self.bytes = bytes
    }
}

/// A report that has changed only the expiry of a TTL check. The times are in nanoseconds since 1970.
public struct StoredRenewal: Sendable, Equatable {
    /// The expiry in the stored report. The renewal means nothing for another report.
    public var from: UInt64
    public var until: UInt64

    public init(from: UInt64, until: UInt64) { (self.from, self.until) = (from, until) }
}

public enum StoredChange: Sendable, Equatable {
    case put(StoredRow)
    case remove(kind: StoredRow.Kind, id: String)
}

/// Keeps this machine's registrations across restarts. Ids are compared by their bytes.
public protocol LocalStateStore: Sendable {
    /// All rows, in any order.
    func load() async throws -> [StoredRow]
    /// Applies all changes in order, or none. They are durable when the call returns.
    func apply(_ changes: [StoredChange]) async throws
    /// Returns at once. The renewal outlives the process, but a power cut may lose it.
    func renew(check id: String, _ renewal: StoredRenewal)
}
