/// Whose work a call is. A node has two connections to a server, so that the cluster's own traffic shares no queue, limit,
/// socket buffer or event loop with that of clients.
public enum TrafficClass: Sendable {
    /// Raft, leases, views, revocations and a node's own registrations.
    case cluster
    /// A small call that must not wait, but that clients can cause in any number. It uses the cluster's connection while that
    /// has room to spare.
    case urgent
    case clients
}
