import AccessPolicy
import Audit
import Authentication
import ClusterAPI
import LocalAgent
import Logging
import NIOCore
import NIOHTTP1
import NIOPosix
import Protocol
import Synchronization
import Units

/// Consul's HTTP API for a cluster and a local agent. Each request is parsed, answered by one handler, and forgotten.
/// The only lasting data are counters, cached bodies of lists, and which events concern this node.
public final class HTTPAPI: Sendable {
    let cluster: any ClusterAccess
    /// Answers the routes of the cluster.
    private let answerer: ClusterAnswerer
    /// The newest outputs of checks. They replace the outputs in the rows that are shown. Nil if this process keeps none.
    let outputs: OutputStore?
    let agent: any LocalAgentAccess
    let snapshot: any SnapshotAccess
    let debug: any DebugAccess
    let process: any ProcessAccess
    public let settings: HTTPAPISettings
    let callers: any CallerDirectory
    /// The tokens of the requests that wait or stream.
    let watches: CallerWatches
    /// Checks the credentials of logins. Only a server's is used.
    let identities: any IdentityProviders
    /// Nil without an audit file.
    let audit: AuditTrail?
    /// The record of the rights that are used here, which belongs to `callers`.
    let uses: AccessUses?
    let logger: Logger
    let surroundings: ClusterSurroundings
    let startedAt: Instant
    let routes: RouteTable
    public let counters = RequestCounters()
    let requestTimes: RequestTimes
    let kept: KeptAnswers
    let digests = NodeDigests()
    let clients: ClientConnections
    let exposedTokens = Mutex(ExposedTokens())
    let logins = Mutex(LoginCounts())
    let heard = HeardEvents()
    let meshAccess = Mutex(MeshAccess())
    let traffic = Mutex<(tally: TrafficTally?, book: TrafficBook?)>((nil, nil))
    let proxyStreams = Mutex<@Sendable () async -> [ProxyStream]>({ [] })
    /// The number of requests that wait for a change.
    private let waiting = Atomic<Int>(0)

    /// `settings` must be valid.
    public convenience init(
        cluster: any ClusterAccess, agent: any LocalAgentAccess, snapshot: any SnapshotAccess,
        debug: any DebugAccess = NoDebugAccess(), process: any ProcessAccess = NoProcessAccess(),
        settings: HTTPAPISettings = HTTPAPISettings(), callers: any CallerDirectory = NoAccessControl(),
        identities: any IdentityProviders = NoIdentityProviders(), audit: AuditTrail? = nil, logger: Logger
    ) {
        self.init(
            cluster: cluster, agent: agent, snapshot: snapshot, debug: debug, process: process, settings: settings,
            callers: callers, identities: identities, audit: audit, logger: logger, surroundings: .process)
    }

    package init(
        cluster: any ClusterAccess, agent: any LocalAgentAccess, snapshot: any SnapshotAccess,
        debug: any DebugAccess = NoDebugAccess(), process: any ProcessAccess = NoProcessAccess(),
        settings: HTTPAPISettings = HTTPAPISettings(), callers: any CallerDirectory = NoAccessControl(),
        identities: any IdentityProviders = NoIdentityProviders(), audit: AuditTrail? = nil, logger: Logger,
        surroundings: ClusterSurroundings
    ) {
        self.cluster = cluster
        self.answerer = cluster.answerer
        self.outputs = if case .here(let server) = self.answerer { server.outputs } else { nil }
        self.agent = agent
        self.snapshot = snapshot
        self.debug = debug
        self.process = process
        self.settings = settings
        self.callers = callers
        self.watches = CallerWatches(callers)
        self.identities = identities
        self.audit = audit
        self.uses = callers.uses
        self.logger = logger
        self.surroundings = surroundings
        self.startedAt = surroundings.now()
        self.routes = .consul
        self.requestTimes = RequestTimes(.consul)
        self.kept = KeptAnswers(limit: settings.keptAnswers)
        self.clients = ClientConnections(limit: settings.maximumConnectionsPerClient)
        cluster.observeHistory { [weak kept = self.kept] in kept?.removeAll() }
    }

    /// Creates a listener for this API. Port 0 means any free port.
    /// - Parameters:
    /// - tls: the settings for HTTPS. Nil for plain HTTP.
    /// - onRunning: called with the port of the bound address when the listener accepts connections.
    public func makeListener(
        host: String, port: Int, tls: ServerTLS? = nil,
        group: any EventLoopGroup = MultiThreadedEventLoopGroup.singleton,
        onRunning: @escaping @Sendable (Int) async -> Void = { _ in }
    ) -> HTTPListener {
        HTTPListener(api: self, address: .host(host, port: port), tls: tls, group: group) { channel in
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
        HTTPListener(api: self, address: .socket(path: socketPath), tls: tls, group: group) { _ in
            do throws(UnixSocketPermissions.Failure) {
                try await permissions.apply(to: socketPath)
                await onRunning(nil)
            } catch {
                await onRunning(error)
            }
        }
    }

    /// The server in this process, for handlers of the cluster's routes. Without one, they are never called.
    var server: any ServerAccess {
        get throws(APIError) {
            guard case .here(let server) = self.answerer else { throw APIError(ClusterError.notAServer) }
            return server
        }
    }

    /// The number of requests that currently wait for a change.
    public var waitingCount: Int { self.waiting.load(ordering: .relaxed) }

    /// - Parameter wasAdmitted: true when the request was already waiting and only checked whether the change concerns it.
    func startWaiting(wasAdmitted: Bool = false) throws(APIError) {
        let others = self.waiting.wrappingAdd(1, ordering: .relaxed).oldValue
        if others >= self.settings.maximumWaiting, !wasAdmitted {
            self.waiting.wrappingSubtract(1, ordering: .relaxed)
            throw APIError(ClusterError.overloaded(leaderOnly: false))
        }
    }

    func endWaiting() { self.waiting.wrappingSubtract(1, ordering: .relaxed) }

    // MARK: answering

    /// Finds the route, checks whether the caller may use it, and runs its handler. A client agent forwards requests
    /// that it can't answer itself. This never throws, because errors become answers.
    func respond(to request: APIRequest) async -> APIResponse {
        if self.isAudited(request) { return await self.respondAudited(to: request) }
        return await self.respondUnaudited(to: request)
    }

    func respondUnaudited(to request: APIRequest) async -> APIResponse {
        let response: APIResponse
        do throws(APIError) {
            // A client agent keeps its client's stream open itself, and requests one list after another from the server.
            if !request.query.isEmpty, !request.isFromAgent, request.query.has("stream") {
                return try await ChangeStream(self, request).response()
            }
            response = try await self.answerByRoute(request)
        } catch {
            response = error.response
        }
        if response.parked == nil, !response.isUndecided { self.note(request, response) }
        return response
    }

    /// Answers the request where its route says: in this process, or at a client agent's server.
    func answerByRoute(_ request: APIRequest) async throws(APIError) -> APIResponse {
        var admitted = request
        switch try self.way(of: &admitted) {
        case .answer(let answer): return answer
        case .identify where request.onlyParks: return .undecided
        case .identify:
            var request = request
            request.identified = try await self.identify(request)
            return try await self.answerByRoute(request)
        // Only a server can park requests.
        case .forward where request.onlyParks, .look where request.onlyParks: return .undecided
        case .forward(let forwarder): return try await self.forward(admitted, by: forwarder)
        case .look(let route, let forwarder):
            guard let found = await self.topicView(for: admitted, route) else {
                return try await self.forward(admitted, by: forwarder)
            }
            (admitted.topic, admitted.topicWasThere) = (found.topic, found.view.wasThere)
            return try await self.handle(admitted, by: route)
        case .handle(let route): return try await self.handle(admitted, by: route)
        }
    }

    func note(_ request: APIRequest, _ response: APIResponse) {
        self.digests.tidy(at: request.began)
        let isWrite = request.method != .get && request.method != .head
        self.counters.note(RequestCounters.Part(path: request.path), isWrite: isWrite, status: response.status)
        if response.status == 403 || response.status == 429 { self.auditRefusal(request, response) }
        guard !request.isFromAgent, let route = self.routes.number(of: request.path, request.method) else { return }
        self.requestTimes.note(route, since: request.began, until: self.surroundings.now())
    }

    /// How a request is processed.
    enum Way {
        case answer(APIResponse)
        /// The caller's rights are not known here yet.
        case identify
        /// A client agent forwards the request.
        case forward(any RequestForwarder)
        /// A client agent answers from a view, or else forwards the request.
        case look(Route, any RequestForwarder)
        case handle(Route)
    }

    /// The request gets what its handler needs: the caller, and which part of the path the route has matched.
    func way(of request: inout APIRequest) throws(APIError) -> Way {
        if self.settings.refusesUnprintablePaths, !isPrintable(request.path) {
            return .answer(APIError.unprintable.response)
        }
        if !self.settings.blockedPaths.isEmpty, !request.isFromAgent,
            // Routes also match their paths without the final slash.
            self.settings.blockedPaths.contains(where: { (request.path + [UInt8(ascii: "/")]).starts(with: $0.utf8) })
        {
            return .answer(APIResponse.text(403, "Endpoint is blocked by agent configuration"))
        }
        if let page = try self.page(request) { return .answer(page) }
        let path = request.cleanPath
        let found = self.routes.find(path)
        let lacksSlash = found.map { $0.entry.isPrefix && $0.matched < $0.entry.pattern.count } ?? false
        if lacksSlash { return .answer(request.redirection(to: path + [UInt8(ascii: "/")])) }
        if path != request.path { return .answer(request.redirection(to: path)) }
        guard let (entry, matched) = found else { return .answer(self.unknown(path)) }
        if request.method == .options {
            return .answer(APIResponse.empty.with("Allow", entry.allow))
        }
        guard let route = entry.route(request.method) else {
            return .answer(
                APIResponse.text(405, "method \(request.method.name) not allowed").with("Allow", entry.allow))
        }
        if !request.client.mayWrite, request.method != .get, request.method != .head {
            throw APIError(403, "Access is restricted")
        }
        if !request.pageOrigin.isEmpty, request.method != .get, request.method != .head {
            try self.refuseForeignPage(request)
        }
        request.matched = matched
        try self.refuseEnterpriseParameters(request)
        try request.takeIdempotencyKey()
        if route.isAboutAccess, !self.callers.isEnabled { throw APIError(401, "ACL support disabled") }
        // An agent must not use the routes for a server's own registrations and process.
        if route.isLocal, request.isFromAgent, !route.isOpenToAgents {
            throw APIError(403, "client agents can't use this route of a server")
        }
        if !route.isLocal { try request.checkCacheControl() }
        if !route.isLocal || route.isPassedOn, case .elsewhere(let forwarder) = self.answerer {
            guard route.topic != nil, request.asksForView else { return .forward(forwarder) }
            guard try self.admit(&request, to: route) else { return .identify }
            return .look(route, forwarder)
        }
        if !route.isLocal { try self.checkDatacenter(request, route) }
        guard try self.admit(&request, to: route) else { return .identify }
        return .handle(route)
    }

    private func checkDatacenter(_ request: APIRequest, _ route: Route) throws(APIError) {
        let datacenter = request.query.first("dc") ?? ""
        if datacenter.isEmpty || datacenter == self.cluster.identity.datacenter || route.isForPrimary { return }
        let error = APIError(500, "No path to datacenter")
        throw route.isMarkedRead ? error.marked : error
    }

    private func unknown(_ path: [UInt8]) -> APIResponse {
        let isAPI = String(decoding: path, as: UTF8.self).contains("/v1/")
        var response = APIResponse.text(
            404,
            isAPI
                ? "Invalid URL path: not a recognized HTTP API endpoint"
                : "Invalid URL path: if attempting to use the HTTP API, ensure the path starts with '/v1/'")
        response.isRouted = false
        return response
    }

    private func refuseEnterpriseParameters(_ request: APIRequest) throws(APIError) {
        // Everything is in the default namespace.
        if !request.namespace.isEmpty, request.namespace != "default" {
            throw APIError(400, "Invalid header: \"X-Consul-Namespace\" - Namespaces are a Consul Enterprise feature")
        }
        if request.query.isEmpty { return }
        if let namespace = request.query.first("ns"), !namespace.isEmpty, namespace != "default" {
            throw APIError(400, "Invalid query parameter: \"ns\" - Namespaces are a Consul Enterprise feature")
        }
        if let partition = request.query.first("partition"), !partition.isEmpty, partition != "default" {
            throw APIError(
                400, "Invalid query parameter: \"partition\" - Partitions are a Consul Enterprise feature")
        }
    }

    /// Replicates a command, at most once for each request. If the state machine refuses it, this throws the error that
    /// clients expect.
    func propose(_ command: LogCommand, _ request: APIRequest) async throws(APIError) -> LogResult {
        try await self.checkWhenReady(command, request)
        let command = request.caller.confined(command)
        let author = request.caller.needsNewestState(for: command) ? self.author(of: request) : nil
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
        let (server, note) = (try self.server, request.auditNote)
        note?.begin(command)
        server.propose(
            command, identity: request.identity, timeout: self.settings.writeTimeout, number: request.number, by: author
        ) { result in
            guard let loop else { return reply(Self.outcome(of: result, note)) }
            loop.run { reply(Self.outcome(of: result, note)) }
        }
    }

    private static func outcome(
        of result: Result<LogResult, ClusterError>, _ note: AuditNote?
    ) -> Result<LogResult, APIError> {
        switch result {
        case .success(let result):
            note?.take(result)
            if case .failure(let failure)? = result.kind { return .failure(APIError(failure)) }
            return .success(result)
        case .failure(let error): return .failure(APIError(error))
        }
    }
}
