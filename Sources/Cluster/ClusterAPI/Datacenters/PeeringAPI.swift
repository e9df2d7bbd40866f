import Protocol
import Registry
import Units

/// A peering as one server sees it.
public struct PeeringStatus: Sendable, Equatable {
    public enum State: String, Sendable {
        /// Nobody has used the token yet.
        case pending = "PENDING"
        case establishing = "ESTABLISHING"
        /// The peer has confirmed its rows lately.
        case active = "ACTIVE"
        case failing = "FAILING"
        /// The peer has ended it, or only a restored backup had it.
        case terminated = "TERMINATED"
    }

    public var id: String
    public var name: String
    public var state: State
    public var meta: [String: String] = [:]
    /// True if this side has used the token, and makes the connections.
    public var dials: Bool = false
    public var peerID: String = ""
    public var datacenter: String = ""
    public var trustDomain: String = ""
    /// The roots of the peer's mesh, as PEM.
    public var roots: [String] = []
    public var addresses: [String] = []
    /// Names of services, in order.
    public var imported: [String] = []
    public var exported: [String] = []
    /// The time since the peer last confirmed its rows, and since they last changed. Nil for never.
    public var sinceHeartbeat: Nanoseconds?
    public var sinceReceive: Nanoseconds?
    /// What is wrong, and what to do next. An active peering can have one, too.
    public var problem: String = ""
    public var createIndex: UInt64 = 0
    public var modifyIndex: UInt64 = 0

    public init(id: String, name: String, state: State) { (self.id, self.name, self.state) = (id, name, state) }
}

/// Reads and changes the peerings of a server. As `FarCatalogs`, it takes and gives the names of places.
public protocol PeeringAPI: FarCatalogs {
    /// In order of the names. It asks nobody.
    func statuses(in registry: Registry) -> [PeeringStatus]
    /// The number of deleted peerings whose peers have not heard of that.
    func untoldDeletions(in registry: Registry) -> Int
    /// The peers that the replacement of the cluster's key waits for.
    var keyWaits: [KeyStatus.Wait] { get }

    /// - Parameter addresses: where the peer reaches this cluster. Empty for the addresses of the servers.
    func makeToken(
        for name: String, meta: [String: String], addresses: [String], _ store: DocumentStore
    ) async throws(ClusterError) -> String
    /// It may take 30 s. A repetition does no harm.
    func establish(_ name: String, token: Secret, meta: [String: String], _ store: DocumentStore)
        async throws(ClusterError)
    /// It succeeds if there is none.
    func delete(_ name: String, _ store: DocumentStore) async throws(ClusterError)
    /// Opens a terminated peering again.
    func resume(_ name: String, _ store: DocumentStore) async throws(ClusterError)

    /// Answers another server of this cluster. Nil if the request is not about peers.
    func answer(sibling request: PeerHTTPRequest) async -> PeerHTTPResponse?
}

extension ClusterError {
    /// Neither the peer nor a file has given this server the peer's rows.
    public static let unreachablePeer: ClusterError = .notAccepted(
        "the services of this peer are not known yet: serai peering list shows why")
}

extension PeeringAPI {
    public func answer(sibling request: PeerHTTPRequest) async -> PeerHTTPResponse? { nil }
}
