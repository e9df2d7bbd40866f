import Authentication
import ClusterAPI
import Fairness
import Forwarding
import Logging
import NIOCore
import NIOHTTP1
import Synchronization
import Threads
import Units

// Whom a request is charged to, and what it may hold.
extension HTTPAPI {
    /// A request or a response up to this many bytes needs no reservation. The number of connections bounds those.
    static var unreservedBytes: Int { 16 << 10 }

    /// A token gets an account of its own only when this node or a server has accepted it.
    func lane(
        token sent: String, address: String, node: String = "", _ match: RouteTable.Match, isAccepted: Bool = false
    ) -> Lane {
        let token: String = sent.isEmpty || self.callers.isEnabled ? sent : ""
        let number: Int = match.route == nil ? -1 : match.number
        var owner = Owner(token: token, address: address, node: node)
        if let lane = self.accounts.lane(of: owner, route: number) { return lane }
        var credential: Account.Credential = token.isEmpty ? .absent : .token(Secret(token))
        if !token.isEmpty, !isAccepted, !self.accounts.knows(owner), self.callers.known(token) == nil {
            (owner, credential) = (Owner(address: address + " unverified", node: node), .unverified)
            if let lane = self.accounts.lane(of: owner, route: number) { return lane }
        }
        return self.accounts.open(
            Account(owner, credential, address: String(address.prefix(64)), node: node), route: number,
            named: match.route?.name ?? "other paths", isVital: match.route?.isVital ?? false,
            at: self.surroundings.now())
    }

    /// Runs the handler with `Owner.current`.
    static func namingOwner(_ handler: @escaping Route.Handler) -> Route.Handler {
        { api, request throws(APIError) in
            let result: Result<APIResponse, APIError> = await Owner.$current.withValue(request.owner) {
                do throws(APIError) { return .success(try await handler(api, request)) } catch {
                    return .failure(error)
                }
            }
            return try result.get()
        }
    }

    /// For a connection, which has no `APIRequest`.
    func lane(of head: HTTPRequestHead, from client: ClientInfo) -> Lane {
        guard let target = try? RequestTarget(head.uri) else {
            return self.lane(token: "", address: client.address, RouteTable.Match())
        }
        return self.lane(
            token: RequestHeaders(head.headers).token(unlessIn: target.query), address: client.address,
            self.routes.match(APIMethod(head.method), target.path))
    }

    func charge(_ request: APIRequest, _ response: APIResponse, at now: Instant) {
        // A transaction may have counted as a read, so its handler decides.
        if response.status == 403 || response.status == 400 && request.route?.body != .transaction {
            self.giveBackRates(of: request)
        }
        var lane: Lane = request.lane
        if response.status == 403, self.rateLimiter.isOn, self.forwarder != nil,
            case .unverified = lane.account.credential
        {
            self.refusedTokens.insert(request.token)
        }
        // A client agent passes most tokens on without a look. It learns from the response that the token exists.
        if case .unverified = lane.account.credential, response.status == 200 || response.status == 404,
            let route = request.route, route.checksToken, self.forwarder(for: route) != nil
        {
            lane = self.lane(
                token: request.token, address: lane.account.address, node: lane.account.node, request.received.match,
                isAccepted: true)
        }
        if response.status == 429, case .forwarded = response.content { lane.noteRefusal(by: nil, at: now) }
        lane.noteRequest(bytes: request.received.size + response.body.readableBytes, at: now)
    }

    /// The requests that a caller has open at this node, and the bytes of its large requests and unread responses.
    public func holdings(of account: Account) -> (requests: Int, bytes: Int) {
        let owner: Owner = account.owner
        return (
            max(self.waits.used(by: owner), self.busyConnections.used(by: owner)),
            self.settings.requestBytes.used(by: owner) + self.settings.responseBytes.used(by: owner)
        )
    }

    /// The 429 for a caller that has used up its share.
    func refusal(of lane: Lane, by limit: Account.Limit) -> APIError {
        self.noteRefusal(of: lane, by: limit)
        var error = APIError(ClusterError.overloaded(leaderOnly: false))
        error.lacksMemory = limit == .responseBytes
        if limit != .waits { error.text += ": this caller has used up its share of \(limit.rawValue)" }
        return error
    }

    func noteRefusal(of lane: Lane, by limit: Account.Limit) {
        lane.noteRefusal(by: limit, at: self.surroundings.now())
        guard self.limitWarnings.isDue() else { return }
        var facts: Logger.Metadata = ["limit": "\(limit.rawValue)", "route": "\(lane.route)"]
        if !lane.account.address.isEmpty { facts["client"] = "\(lane.account.address)" }
        if !lane.account.node.isEmpty { facts["agent"] = "\(lane.account.node)" }
        self.logger.warning(
            "delaying or refusing requests of a caller that has reached a limit: serai top names it", metadata: facts)
    }

    /// What a request holds until it is answered. A connection counts its own large requests while it reads them.
    /// - Parameter size: the bytes of the target and the body.
    /// - Parameter client: nil unless the request keeps a connection busy.
    func reservations(
        for query: Query, size: Int, _ lane: Lane, of client: ClientInfo?, isForwarded: Bool
    ) throws(APIError) -> [Quota.Reservation] {
        let mayWait: Bool = !query.isEmpty && (query.has("index") || query.has("hash") || query.has("stream"))
        var held: [Quota.Reservation] = []
        func take(_ quota: Quota) throws(APIError) {
            guard let slot = quota.reserve(for: lane.account.owner) else { throw self.refusal(of: lane, by: .waits) }
            held.append(slot)
        }
        if let client, mayWait || !lane.isVital {
            try take(self.busyConnections)
            if mayWait, !client.isMultiplexed { try take(self.busySockets) }
        }
        if mayWait ? size > 1024 : size > Self.unreservedBytes && isForwarded {
            // A waiting request has its target as text, decoded, and in what it watches.
            guard let bytes = self.settings.requestBytes.reserve(mayWait ? 4 * size : size, for: lane.account.owner)
            else { throw self.refusal(of: lane, by: .requestBytes) }
            held.append(bytes)
        }
        return held
    }

    /// Keep the result as long as the request waits.
    /// - Parameter wasAdmitted: true when the request was already waiting and only checked whether the change concerns it.
    public func startWaiting(_ request: APIRequest, wasAdmitted: Bool = false) throws(APIError) -> Quota.Reservation {
        let always: Bool = wasAdmitted || request.received.agent.isOwnCall && request.route?.isVital == true
        guard let slot = self.waits.reserve(for: request.lane.account.owner, always: always) else {
            throw self.refusal(of: request.lane, by: .waits)
        }
        return slot
    }

    /// Counts a large response until its last copy is gone. Without room, a read gets 429 instead.
    /// - Returns: nil for the response to a write that has no room. The write has happened, so no refusal would be true.
    func reserving(_ response: APIResponse, isRead: Bool, for lane: @autoclosure () -> Lane) -> APIResponse? {
        let size: Int = response.body.readableBytes
        guard size > Self.unreservedBytes, response.reservation == nil else { return response }
        var response: APIResponse = response
        let lane: Lane = lane()
        let (quota, owner): (Quota, Owner) = (self.settings.responseBytes, lane.account.owner)
        response.reservation =
            if let cached = response.cached { cached.reservation(in: quota, for: owner) } else {
                quota.reserve(size, for: owner)
            }
        if response.reservation != nil { return response }
        let refusal: APIError = self.refusal(of: lane, by: .responseBytes)
        // A transaction has this header only if it writes nothing.
        let hasReadHeaders: Bool =
            response.mark != nil || response.headers.contains { $0.name == "X-Consul-Knownleader" }
        return isRead || hasReadHeaders || response.status >= 400 && response.status < 500 ? refusal.response : nil
    }

    /// Refuses a read before the work, if its response could find no room.
    func response(to request: APIRequest, ofAtLeast size: Int, _ make: () -> APIResponse) -> APIResponse {
        if request.lane.isOverdue { return self.refusal(of: request.lane, by: .processor).response }
        if size <= Self.unreservedBytes { return make() }
        if let room = self.settings.responseBytes.reserve(size, for: request.lane.account.owner) {
            var response: APIResponse = make()
            response.reservation = room
            if room.resize(to: response.body.readableBytes) { return response }
        }
        return self.refusal(of: request.lane, by: .responseBytes).response
    }

    func reserving(_ response: APIResponse, of request: APIRequest) -> APIResponse {
        self.reserving(response, isRead: !request.mayChange, for: request.lane) ?? .lostResult
    }
}

/// The lane of a connection's last request. Most connections repeat their token and route, and then need no search.
final class RecentLane: Sendable {
    private let last: Mutex<(token: String, route: Route, lane: Lane)?> = Mutex(nil)

    @inline(__always)
    func lane(token: String, _ match: RouteTable.Match, or find: () -> Lane) -> Lane {
        if let last = self.last.withLock({ $0 }), last.route === match.route, last.token == token { return last.lane }
        let lane: Lane = find()
        // Such a token may get an account of its own later.
        if !token.isEmpty, lane.account.credential != .token(Secret(token)) { return lane }
        if let route = match.route { self.last.withLock { $0 = (token, route, lane) } }
        return lane
    }
}

extension APIResponse {
    static var lostResult: APIResponse {
        .text(500, "the write was processed, but its result was dropped: this caller has too many unread responses")
    }
}

extension Route {
    /// True for heartbeats, for revocations, and for what nodes ask each other. No rate limit applies, and other work never delays it.
    var isVital: Bool {
        if case .agents = self.needs { return true }
        if self.subject == .acl { return self.method == .delete }
        return self.audit == .routine && (self.subject == .session || self.isLocal) || self.subject == .status
    }

    /// True if an unknown token is refused.
    fileprivate var checksToken: Bool {
        switch self.needs {
        case .free, .agents: false
        case .byContent, .single, .named, .here: true
        }
    }
}
