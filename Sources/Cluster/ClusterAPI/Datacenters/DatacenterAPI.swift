import Registry
import Units

/// The services that a primary offers to its secondaries, and to nobody else.
public enum PrimaryService: String, Sendable {
    /// The shared documents.
    case copy
    /// An intermediate certificate for the mesh.
    case authority

    public typealias Responder = @Sendable (_ body: [UInt8], _ datacenter: String) async throws(ClusterError) -> [UInt8]
}

/// The way from a secondary datacenter to its primary.
public protocol PrimaryLink: AnyObject, Sendable {
    /// True while a restored copy responds in place of a primary that is silent, and that no operator has declared lost.
    var usesStandIn: Bool { get }

    /// The request may arrive more than once.
    func askPrimary(_ service: PrimaryService, _ body: [UInt8], timeout: Nanoseconds) async throws(ClusterError)
        -> [UInt8]
}

/// Reads, changes and uses the links of a server to other datacenters.
public protocol DatacenterAPI: FarCatalogs, PrimaryLink {
    /// The own datacenter, then the others by their round trip. It needs no leader, and asks nobody.
    var statuses: [DatacenterStatus] { get }
    /// The other datacenters in that order, without the suspended ones. It is quick.
    var names: [String] { get }
    /// The datacenters that the replacement of the cluster's key waits for.
    var keyWaits: [KeyStatus.Wait] { get }
    /// For one request, and the further parts of its response. Nil for an unknown name.
    func forwarder(to name: String) -> (any HTTPForwarder)?

    /// - Parameter addresses: where the other side reaches this datacenter. Empty for the addresses of the servers.
    func invite(
        _ name: String, for lifetime: Nanoseconds, addresses: [String], _ store: DocumentStore
    ) async throws(ClusterError) -> DatacenterInvitation
    /// - Parameter replaces: true if the own shared records may give way to the primary's.
    func join(_ token: Secret, addresses: [String], replaces: Bool, _ store: DocumentStore) async throws(ClusterError)
    /// - Parameter isForced: true to leave although the primary can't be told.
    func leave(isForced: Bool, _ store: DocumentStore) async throws(ClusterError)
    func remove(_ name: String, _ store: DocumentStore) async throws(ClusterError)
    func resume(_ name: String, _ store: DocumentStore) async throws(ClusterError)
    /// Shows what `accept` would change.
    func preview() async throws(ClusterError) -> CopyPreview
    /// Lets a held copy go on, or follows a datacenter that was promoted.
    /// - Parameter revives: false to have the primary delete the tokens that were revoked here.
    /// - Returns: the number of such tokens that the primary could not delete.
    func accept(_ point: CopyPoint, revives: Bool, _ store: DocumentStore) async throws(ClusterError) -> Int
    /// - Parameter isForced: true to promote although the copy may lack the primary's last changes.
    func promote(isForced: Bool, _ store: DocumentStore) async throws(ClusterError)

    /// Call it once for each service, when the server starts.
    func offer(_ service: PrimaryService, _ answer: @escaping PrimaryService.Responder)
    /// Where shared records are written, and the point that the copy in this state has reached. Nil if they are written here.
    /// It throws if such a write would not last, or would not arrive here.
    func placeOfSharedWrites(in registry: Registry) throws(ClusterError) -> (primary: String, copied: CopyPoint)?
    /// Waits up to 2 s until this server's copy has all that the primary has now. False if it may not, and nil if too many wait.
    func catchUp() async -> Bool?
    /// The other datacenters that get no changes of shared records now, in order. It asks nobody.
    var unreached: [String] { get }
    /// Nil if shared records are written here.
    var copyStatus: CopyStatus? { get }
}
