import Units

/// What a server offers about its links to other datacenters.
public protocol DatacenterAPI: AnyObject, Sendable {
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
    func join(_ token: Secret, addresses: [String], _ store: DocumentStore) async throws(ClusterError)
    /// - Parameter isForced: true to leave although the primary can't be told.
    func leave(isForced: Bool, _ store: DocumentStore) async throws(ClusterError)
    func remove(_ name: String, _ store: DocumentStore) async throws(ClusterError)
    func resume(_ name: String, _ store: DocumentStore) async throws(ClusterError)
}
