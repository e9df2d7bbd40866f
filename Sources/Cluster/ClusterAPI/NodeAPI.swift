import Protocol
import Registry
import Units

/// The number that a requester gives to a write. `client` is random for each process and never 0. Results with numbers
/// below `lowestOutstanding` will not be requested again.
public struct RequestNumber: Sendable, Equatable {
    public var client: UInt64
    public var sequence: UInt64
    public var lowestOutstanding: UInt64

    /// - Parameters:
    /// - client: must not be 0.
    /// - lowestOutstanding: from 1 to `sequence`.
    @inlinable
    public init(client: UInt64, sequence: UInt64, lowestOutstanding: UInt64) {
        self.client = client
        self.sequence = sequence
        self.lowestOutstanding = lowestOutstanding
    }

    /// Nil for a request without a number.
    public init?(_ request: PeerHTTPRequest) {
        guard request.client != 0 else { return nil }
        self.client = request.client
        self.sequence = request.sequence
        self.lowestOutstanding = request.lowestOutstanding
    }
}

/// The cluster's interface for HTTP, DNS, the local agent and the proxies' configurations, on every node. A server uses
/// its replica, and a client agent uses its connection to a server. Cancelling the calling task immediately frees
/// everything that the call uses.
///
/// To read the cluster's state, request a view of a topic and wait for changes of that topic. `ServerAPI` contains
/// what only servers can do.
public protocol NodeAPI: Sendable {
    var identity: LocalIdentity { get }

    /// Answers requests that concern the whole cluster. HTTP and DNS each use this in only one place.
    var answerer: ClusterAnswerer { get }

    /// Replicates a command and returns its result. Then it is on the disks of a quorum and the leader has applied it.
    /// From then on, every `default` or `consistent` read sees it, on every server. If this process is not the leader,
    /// it forwards the command. Without a leader, it waits up to 7 s. The command is applied at most once, however
    /// often it is retried internally. A client agent may write only its own node's registrations.
    func propose(_ command: LogCommand, identity: String, timeout: Nanoseconds) async throws(ClusterError) -> LogResult

    /// Replicates a command that needs the rights of a token, such as the registration of a service.
    func propose(
        _ command: LogCommand, identity: String, token: String, timeout: Nanoseconds
    ) async throws(ClusterError) -> LogResult

    /// A state that contains at least the rows of one topic, however old it is. A server uses its own state. A client
    /// agent follows the topic from the first request on. Throws the reason if this process can't get such a state. Within
    /// one history, the applied index never decreases from one call to the next.
    func view(of topic: ViewTopic, timeout: Nanoseconds) async throws(ClusterError) -> TopicView

    /// True if a view of the topic would push out no other one.
    func hasSpareRoom(for topic: ViewTopic) -> Bool

    /// False if a client's blocking query must wait at a server, because too many wait on views.
    func hasRoomToWatch(_ topic: ViewTopic) -> Bool

    /// The fast path of `view(of:timeout:)`. Nil if that would wait or throw, and if this process has no fast path.
    func readyView(of topic: ViewTopic) -> TopicView?

    /// Asks a server at once whether the topic has changed, to raise `TopicView.validity`. It waits for a second at most.
    func confirmView(of topic: ViewTopic) async

    /// Returns when the topic may have changed since the state with the applied index `index`, or when the time is over.
    func waitForChange(of topic: ViewTopic, after index: LogIndex, timeout: Nanoseconds) async throws(ClusterError)

    /// The linked datacenters as far as this node knows, the nearest first.
    var otherDatacenters: [String] { get }
    /// The names of the open peerings as far as this node knows.
    var peerNames: [String] { get }
    /// Nil unless this node knows that its datacenter is a secondary.
    var primaryDatacenter: String? { get }

    /// The fast path of `otherDatacenters.contains`.
    func isLinked(to datacenter: String) -> Bool

    /// This node's network coordinate. Nil while it is unknown, or when coordinates are disabled.
    var coordinate: Coordinate? { get }

    /// False if the catalog did not contain this node, or contained another one with its name, when this process last
    /// checked. That can happen after a backup was restored or the node was deregistered.
    var isInCatalog: Bool { get }

    /// Nil unless this process has seen the cluster begin another history.
    var newHistory: NewHistory? { get }

    /// Calls `observer` each time that the cluster begins another history. Code that keeps an index or a copy of the cluster's
    /// state must then start anew. It must return quickly.
    func observeHistory(_ observer: @escaping @Sendable () -> Void)
    /// Calls `observer` when a server is about to refuse a copy of this node, which may have changed its rows. It must return quickly.
    func observeCopies(_ observer: @escaping @Sendable () -> Void)

    /// Sends the servers the outputs of this node's checks that changed without a change of status. This does not use
    /// the log. Throws `refused` if the servers don't accept them. Then the row must be written instead.
    func report(outputs: [PeerCheckOutput]) async throws(ClusterError) -> PeerOutputsNoted
}

extension NodeAPI {
    public var otherDatacenters: [String] { [] }
    public var peerNames: [String] { [] }
    public var primaryDatacenter: String? { nil }

    public func isLinked(to datacenter: String) -> Bool { self.otherDatacenters.contains(datacenter) }
    public func observeCopies(_ observer: @escaping @Sendable () -> Void) {}

    public func readyView(of topic: ViewTopic) -> TopicView? { nil }
    public func confirmView(of topic: ViewTopic) async {}
}

/// The process that answers requests which concern the whole cluster.
public enum ClusterAnswerer: Sendable {
    /// The server in this process.
    case here(any ServerAPI)
    /// Another process. A client agent forwards the requests unchanged.
    case elsewhere(any RequestForwarder)
}

/// Whether an agent sends a request again when it has lost the connection and a server may have got the request.
public enum ForwardRetry: Sendable {
    /// The outcome stays unknown.
    case never
    /// The request adds exactly one command to the log. It gets a number, so the servers apply it only once.
    case numbered
    /// A write whose repetition does no harm.
    case always
    /// It is repeated, too. It changes nothing that its sender waits for, so its outcome is never unknown.
    case read
}

/// Forwards whole requests to a server, of this datacenter or of another one.
public protocol HTTPForwarder: AnyObject, Sendable {
    func forward(
        _ request: PeerHTTPRequest, retry: ForwardRetry, timeout: Nanoseconds
    ) async throws(ClusterError) -> PeerHTTPResponse
}

/// Forwards whole requests from a client agent to a server.
public protocol RequestForwarder: HTTPForwarder {
    /// True once the agent knows that no server can be reached. A request would only wait for one, and then fail.
    var isAway: Bool { get }

    /// The fast path of `forward` without a task. `completion` is called once on any thread and must return quickly.
    func forward(
        _ request: PeerHTTPRequest, retry: ForwardRetry, timeout: Nanoseconds,
        completion: @escaping @Sendable (Result<PeerHTTPResponse, ClusterError>) -> Void)

    /// - Parameters:
    ///   - client: the client's address in 4 or 16 bytes. Empty when unknown.
    ///   - token: decides what the answer may contain. "" for none.
    ///   - settings: this node's settings for DNS. Empty if the server shall use its own.
    func forward(
        dns packet: [UInt8], overTCP: Bool, client: [UInt8], token: String, settings: [UInt8]
    ) async throws(ClusterError) -> [UInt8]
}

extension RequestForwarder {
    public var isAway: Bool { false }

    /// Forwards one of the agent's own requests. Only reads are sent again.
    public func forward(_ request: PeerHTTPRequest, timeout: Nanoseconds) async throws(ClusterError) -> PeerHTTPResponse
    {
        try await self.forward(request, retry: request.method == "GET" ? .read : .never, timeout: timeout)
    }
}

/// Runs `body` in a task and passes its result to the completion.
@discardableResult
public func inTask<Value: Sendable>(
    _ completion: @escaping @Sendable (Result<Value, ClusterError>) -> Void,
    _ body: @escaping @Sendable () async throws(ClusterError) -> Value
) -> Task<Void, Never> {
    Task {
        do throws(ClusterError) { completion(.success(try await body())) } catch { completion(.failure(error)) }
    }
}
