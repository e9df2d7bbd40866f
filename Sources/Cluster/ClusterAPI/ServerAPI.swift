import Protocol
import Registry
import Units

/// What a server offers to the other parts of its process, in addition to the interface of every node: its whole state
/// with guaranteed consistency, changes by key, sessions, and the administration of Raft.
public protocol ServerAPI: NodeAPI, AnyObject {
    /// `propose` for a write that has a number from another process. It is applied once, however often and to whichever
    /// server it is sent. A number must be used for only one command.
    func propose(
        _ command: LogCommand, identity: String, timeout: Nanoseconds, number: RequestNumber
    ) async throws(ClusterError) -> LogResult

    /// The fast path of `propose` without a task. `completion` is called once on any thread and must return quickly.
    /// - Parameter author: the leader refuses the write with status 403 if it would reach rows that they may not write.
    func propose(
        _ command: LogCommand, identity: String, timeout: Nanoseconds, number: RequestNumber?, by author: WriteAuthor?,
        completion: @escaping @Sendable (Result<LogResult, ClusterError>) -> Void)

    /// A state with the required consistency.
    func view(_ consistency: Consistency, timeout: Nanoseconds) async throws(ClusterError) -> ReadView

    /// The fast path of `view` without a task. `completion` is called once on any thread and must return quickly.
    func view(
        _ consistency: Consistency, timeout: Nanoseconds,
        completion: @escaping @Sendable (Result<ReadView, ClusterError>) -> Void)

    /// The newest state of this process, of any age. Nil if there is none that may be shown.
    var currentView: ReadView? { get }

    /// Waits until something in `watches` changes after `index`, or the time is over. Returns immediately if it has
    /// already changed, or if the whole state was replaced.
    func waitForChange(of watches: [WatchKey], after index: LogIndex, timeout: Nanoseconds) async throws(ClusterError)

    /// Waits for a change without a task. `completion` is called once on any thread, possibly before this returns, and
    /// must return quickly.
    /// - Returns: a function that ends the wait early. `completion` is called then, too.
    func waitForChange(
        of watches: [WatchKey], after index: LogIndex, timeout: Nanoseconds,
        completion: @escaping @Sendable (Result<Void, ClusterError>) -> Void
    ) -> @Sendable () -> Void

    /// Nil unless the server runs.
    var peerings: (any PeeringAPI)? { get }

    /// Throws `noPath` if there is no link with this name.
    func catalog(of datacenter: String) throws(ClusterError) -> any FarCatalog

    /// The newest outputs of checks. They replace the outputs in the catalog's rows. Nil if this process keeps none.
    var outputs: OutputStore? { get }

    /// Protects the secrets of tokens in the replicated state.
    var tokenSecrets: TokenSecrets { get }

    /// Reads the journal of changes. The answer includes every change in the states that this process has returned before.
    func journal(_ query: JournalQuery) async throws(ClusterError) -> [JournalRow]

    /// Restarts a session's TTL at the leader. Returns false if the session does not exist.
    func renewSession(_ id: String) async throws(ClusterError) -> Bool

    /// `address:port` of the leader's RPC listener. "" if there is no known leader.
    func leaderAddress() async -> String
    /// The RPC addresses of the voters.
    func peerAddresses() async -> [String]
    func raftStatus() async throws(ClusterError) -> PeerRaftStatus
    func raftAdmin(_ request: PeerRaftAdmin) async throws(ClusterError)

    /// Sends a request to each other server of the cluster, at the same time.
    func askOthers(_ request: PeerHTTPRequest, timeout: Nanoseconds) async -> [OtherServer]
    /// Asks the other servers for their time. It takes 2 s if one does not answer.
    func compareClocks() async -> ClockComparison
    /// Nil if this process has none.
    func figures() async -> ServerFigures?
    /// Sends a request to one other server, which checks the rights of the request's token. Nil if there is no answer
    /// in time.
    func ask(
        _ http: PeerHTTPRequest, ofServerAt address: String, timeout: Nanoseconds
    ) async -> PeerHTTPResponse?
}

// A server has the whole state, so it has every topic of its own datacenter.
extension ServerAPI {
    public var answerer: ClusterAnswerer { .here(self) }
    public var peerings: (any PeeringAPI)? { nil }

    public func catalog(of datacenter: String) throws(ClusterError) -> any FarCatalog { throw .noPath }

    public func hasSpareRoom(for topic: ViewTopic) -> Bool {
        topic.datacenter.flatMap { try? self.catalog(of: $0) }?.views.hasSpareRoom(for: topic.local) ?? true
    }

    public func readyView(of topic: ViewTopic) -> TopicView? {
        topic.datacenter.flatMap { try? self.catalog(of: $0) }?.views.readyView(of: topic.local)
    }

    public func view(of topic: ViewTopic, timeout: Nanoseconds) async throws(ClusterError) -> TopicView {
        let own: ReadView = try await self.view(.stale, timeout: timeout)
        guard let datacenter = topic.datacenter else { return TopicView(view: own, wasThere: true) }
        do throws(ClusterError) {
            return try await self.catalog(of: datacenter).views.view(of: topic.local, timeout: timeout)
        } catch {
            throw error == .noServers ? .unreachableDatacenter : error
        }
    }

    public func waitForChange(
        of topic: ViewTopic, after index: LogIndex, timeout: Nanoseconds
    ) async throws(ClusterError) {
        if let datacenter = topic.datacenter {
            return try await self.catalog(of: datacenter).views.waitForChange(
                of: topic.local, after: index, timeout: timeout)
        }
        try await self.waitForChange(of: topic.watch, after: index, timeout: timeout)
    }
}

extension ServerAPI {
    /// `propose` for a write whose rights the leader must check again.
    public func propose(
        _ command: LogCommand, identity: String, timeout: Nanoseconds, number: RequestNumber?, by author: WriteAuthor
    ) async throws(ClusterError) -> LogResult {
        let result: Result<LogResult, ClusterError> = await withCheckedContinuation { continuation in
            self.propose(command, identity: identity, timeout: timeout, number: number, by: author) {
                continuation.resume(returning: $0)
            }
        }
        return try result.get()
    }
}
