import AccessPolicy
import Audit
import Authentication
import ClusterAPI
import Fairness
import Forwarding
import LocalAgent
import Logging
import NIOCore
import NIOHTTP1
import NIOPosix
import Protocol
import Sockets
import Synchronization
import Threads
import Units

/// Serves a table of routes. Each request is parsed, answered by one handler, and forgotten. This class has only what all
/// routes share. The state of a feature belongs to that feature's handlers.
public final class HTTPAPI: Sendable {
    public let cluster: any NodeAPI
    /// Answers the routes of the cluster.
    let answerer: ClusterAnswerer
    /// The newest outputs of checks. They replace the outputs in the rows that are shown. Nil if this process keeps none.
    let outputs: OutputStore?
    public let settings: HTTPAPISettings
    public let callers: any CallerDirectory
    /// The tokens of the requests that wait or stream.
    let watches: CallerWatches
    /// Nil without an audit file.
    let audit: AuditTrail?
    let relay: (any Relay)?
    /// Nil on a client agent.
    public let datacenters: (any DatacenterAPI)?
    /// The record of the rights that are used here, which belongs to `callers`.
    public let uses: AccessUses?
    public let logger: Logger
    public let surroundings: ClusterSurroundings
    public let startedAt: Instant
    let routes: RouteTable
    public let counters = RequestCounters()
    public let requestTimes: RequestTimes
    let answerCache: AnswerCache
    let receivedBodies: ReceivedBodies
    let lastResults: Mutex<SizedCache<[UInt8], LastResult>> = Mutex(SizedCache(limit: 8 << 20))
    let heldAnswers: HeldAnswers = .init()
    let sharedReads: SharedReads
    let clients: ClientConnections
    let exposedTokens = Mutex(ExposedTokens())
    public let accounts: Accounts
    public let rateLimiter: RateLimiter
    let limitWarnings: LogThrottle = .init(every: .minutes(1))
    let mergeWarnings: LogThrottle = .init(every: .minutes(1))
    /// Programs repeat their registrations.
    let fieldWarnings: LogThrottle = .init(every: .hours(24), sourcesMax: 256)
    let refusedTokens = RefusedTokens()
    /// The requests that wait here for a change.
    let waits: Quota
    /// The connections and streams whose request has left the fast paths, and may wait here or at a server.
    let busyConnections: Quota
    /// Those of them that need a file. One caller gets 65 % of the files, and HTTP as a whole 75 %.
    let busySockets = Quota(limit: FileReserve.limit / 10 * 13)

    /// `settings` must be valid.
    public init(
        cluster: any NodeAPI, routes: RouteTable, settings: HTTPAPISettings = HTTPAPISettings(),
        callers: any CallerDirectory = NoAccessControl(), audit: AuditTrail? = nil, relay: (any Relay)? = nil,
        datacenters: (any DatacenterAPI)? = nil,
        accounts: Accounts = Accounts(), logger: Logger, surroundings: ClusterSurroundings = .process
    ) {
        self.cluster = cluster
        self.answerer = cluster.answerer
        self.outputs = if case .here(let server) = self.answerer { server.outputs } else { nil }
        self.settings = settings
        self.callers = callers
        self.watches = CallerWatches(callers)
        self.audit = audit
        self.relay = relay
        self.datacenters = datacenters
        self.uses = callers.uses
        self.logger = logger
        self.surroundings = surroundings
        self.startedAt = surroundings.now()
        self.routes = routes
        self.accounts = accounts
        self.rateLimiter = RateLimiter(settings.rates)
        self.waits = Quota(limit: settings.maximumWaiting)
        self.busyConnections = Quota(limit: settings.maximumConnections)
        self.requestTimes = RequestTimes(routes)
        self.answerCache = AnswerCache(limit: settings.answerCacheSize)
        self.sharedReads = SharedReads { surroundings.now() }
        self.receivedBodies = ReceivedBodies(limit: ByteCount(settings.answerCacheSize.rawValue / 4))
        self.clients = ClientConnections(settings, logger: logger)
        cluster.observeHistory { [weak self] in
            self?.answerCache.beginHistory(at: surroundings.now())
            self?.lastResults.withLock { $0 = SizedCache(limit: $0.limit) }
        }
    }

    /// Creates a listener for this API. Port 0 means any free port.
    /// - Parameters:
    /// - tls: the settings for HTTPS. Nil for plain HTTP.
    /// - inherited: a socket that listens on this address already.
    /// - onRunning: called with the port of the bound address when the listener accepts connections.
    public func makeListener(
        host: String, port: Int, tls: ServerTLS? = nil, inherited: Int32? = nil,
        group: any EventLoopGroup = MultiThreadedEventLoopGroup.singleton,
        onRunning: @escaping @Sendable (Int) async -> Void = { _ in }
    ) -> HTTPListener {
        let address: HTTPListener.Address = inherited.map { .inherited($0) } ?? .host(host, port: port)
        return HTTPListener(api: self, address: address, tls: tls, group: group) { channel in
            await onRunning(channel.localAddress?.port ?? port)
        }
    }

    /// Creates a listener on a Unix socket. An existing socket is replaced.
    /// - Parameter onRunning: called when the listener accepts connections, with the error if the socket's permissions
    ///   could not be set.
    public func makeListener(
        socketPath: String, permissions: UnixSocketPermissions = UnixSocketPermissions(), tls: ServerTLS? = nil,
        group: any EventLoopGroup = MultiThreadedEventLoopGroup.singleton,
        onRunning: @escaping @Sendable (UnixSocketPermissions.Failure?) async -> Void = { _ in }
    ) -> HTTPListener {
        let address: HTTPListener.Address = .socket(path: socketPath, startsPrivate: permissions.mode?.isEmpty == false)
        return HTTPListener(api: self, address: address, tls: tls, group: group) { _ in
            do throws(UnixSocketPermissions.Failure) {
                try await permissions.apply(to: socketPath)
                await onRunning(nil)
            } catch {
                await onRunning(error)
            }
        }
    }

    /// The server in this process, for handlers of the cluster's routes. Without one, they are never called.
    public var server: any ServerAPI {
        get throws(APIError) {
            guard case .here(let server) = self.answerer else { throw APIError(ClusterError.notAServer) }
            return server
        }
    }

    private static let counterNames: [[String]] = RequestCounters.Part.allCases.map { part in
        ["reads", "writes", "refused"].map { "serai.http.\(part.name).\($0)" }
    }

    /// The metrics of the API itself.
    public var metrics: [Metric] {
        let counts: [Metric] = self.counters.snapshot().flatMap { part, count in
            zip(Self.counterNames[part.rawValue], [count.reads, count.writes, count.refused]).map {
                Metric(kind: .counter, name: $0, value: Double($1))
            }
        }
        let gauges: [Metric] = [
            .gauge("serai.http.waiting", self.waitingCount),
            .gauge("serai.http.request_bytes", self.settings.requestBytes.used),
            .gauge("serai.http.response_bytes", self.settings.responseBytes.used),
        ]
        return counts + gauges + self.rateMetrics + self.requestTimes.metrics
    }

    /// The number of requests that currently wait for a change.
    public var waitingCount: Int { self.waits.used }

    /// Nil if this process answers the route itself.
    func forwarder(for route: Route) -> (any RequestForwarder)? {
        route.answeredBy == .servers || route.answeredBy == .serverOfAgent ? self.forwarder : nil
    }

    /// Nil on a server.
    var forwarder: (any RequestForwarder)? {
        if case .elsewhere(let forwarder) = self.answerer { forwarder } else { nil }
    }

    /// For the plan `.server`, which only a client agent makes.
    var serverLink: any RequestForwarder {
        get throws(APIError) {
            guard let forwarder else { throw APIError(ClusterError.noServers) }
            return forwarder
        }
    }

    // MARK: writing

    /// Replicates a command, at most once for each request. If the state machine refuses it, this throws the error that
    /// clients expect.
    public func propose(_ command: LogCommand, _ request: APIRequest) async throws(APIError) -> LogResult {
        if let result = try await self.checkWhenReady(command, request) { return result }
        let command = request.caller.confined(command)
        // The leader leaves hidden keys out of a large result.
        let readsTree: Bool = command.txn.ops.contains { $0.kv.verb == .kvGetTree }
        let author = readsTree || request.caller.needsNewestState(for: command) ? self.author(of: request) : nil
        let result: Result<LogResult, APIError> = await withCheckedContinuation { continuation in
            do throws(APIError) {
                try self.submit(command, request, by: author, nil) { continuation.resume(returning: $0) }
            } catch {
                continuation.resume(returning: .failure(error))
            }
        }
        return try result.get()
    }

    /// Sends a checked command to the log, for writes with and without a task. Unless this throws, `reply` is called once:
    /// on `loop`, or on any thread if there is none.
    func submit(
        _ command: LogCommand, _ request: APIRequest, by author: WriteAuthor? = nil, _ loop: (any EventLoop)?,
        _ reply: @escaping @Sendable (Result<LogResult, APIError>) -> Void
    ) throws(APIError) {
        let server: any ServerAPI = try self.server
        let (window, size): (WriteWindow, Int) = (request.lane.account.writes, request.received.size)
        if window.enter(bytes: size) {
            return self.send(command, request, by: author, to: server, within: self.settings.writeTimeout, loop, reply)
        }
        let queued: Instant = self.surroundings.now()
        let isQueued: Bool = window.wait(bytes: size) { [request = request.withoutBody] in
            let left: Nanoseconds = (queued + self.settings.writeTimeout).since(self.surroundings.now())
            do throws(APIError) {
                var (request, command, author): (APIRequest, LogCommand, WriteAuthor?) = (request, command, author)
                var isAllowed: Bool = left.rawValue > self.settings.writeTimeout.rawValue / 2
                // A token or a policy has changed meanwhile.
                if isAllowed, !self.hasSameRights(request) {
                    guard let route: Route = request.route, try self.authorize(&request, to: route) else {
                        let hasState: Bool = server.currentView != nil
                        throw hasState
                            ? APIError(AccessRefusal.unknownToken) : self.refusal(of: request.lane, by: .writes)
                    }
                    command = request.caller.confined(command)
                    if author != nil || request.caller.needsNewestState(for: command) {
                        author = self.author(of: request)
                    }
                    // The leader checks a write that has an author.
                    isAllowed = try self.check(command, request) || author != nil
                }
                guard isAllowed else { throw self.refusal(of: request.lane, by: .writes) }
                self.send(command, request, by: author, to: server, within: left, loop, reply)
            } catch {
                window.leave(bytes: size)
                if let loop { loop.run { reply(.failure(error)) } } else { reply(.failure(error)) }
            }
        }
        if !isQueued { throw self.refusal(of: request.lane, by: .writes) }
    }

    /// The write must have entered its caller's window.
    private func send(
        _ command: LogCommand, _ request: APIRequest, by author: WriteAuthor?, to server: any ServerAPI,
        within timeout: Nanoseconds, _ loop: (any EventLoop)?,
        _ reply: @escaping @Sendable (Result<LogResult, APIError>) -> Void
    ) {
        let (note, received): (AuditNote?, ReceivedRequest) = (request.auditNote, request.received)
        note?.begin(command)
        server.propose(command, identity: request.identity, timeout: timeout, number: request.number, by: author) {
            result in
            @Sendable func finish() {
                received.lane.account.writes.leave(bytes: received.size)
                reply(Self.outcome(of: result, note))
            }
            if let loop { loop.run(finish) } else { finish() }
        }
    }

    static func outcome(
        of result: Result<LogResult, ClusterError>, _ note: AuditNote?
    ) -> Result<LogResult, APIError> {
        switch result {
        case .success(let result):
            note?.record(result)
            if case .failure(let failure)? = result.kind { return .failure(APIError(failure)) }
            return .success(result)
        case .failure(let error): return .failure(APIError(error))
        }
    }
}
