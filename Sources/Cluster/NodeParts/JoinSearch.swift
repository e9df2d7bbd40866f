import Logging

/// Finds more addresses of servers than `retry_join` lists, for example at a cloud provider. A node asks it only while
/// it misses servers. The addresses are hints: each server proves with its certificate that it belongs to the cluster.
public protocol JoinSearch: Sendable {
    /// Where it searches, for messages.
    var names: [String] { get }
    /// Returns what is known now, without waiting. It limits its own rate, so call it at each attempt.
    /// - Returns: `host:port` of possible servers, and those of `names` that have never answered.
    func look(logger: Logger) -> (addresses: [String], unanswered: [String])
    /// Like `look`, for a server that may create a cluster. It leaves out no address.
    /// - Returns: `spare` has unlikely addresses, whose silence means nothing. `awaited` has those of `names` whose first
    ///   question has not ended.
    func survey(logger: Logger) -> (found: [String], spare: [String], unanswered: [String], awaited: [String])
    func stop() async
}
