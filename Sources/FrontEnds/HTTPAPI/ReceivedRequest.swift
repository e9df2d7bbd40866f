import ClusterAPI
import Fairness
import Forwarding
import Synchronization
import Threads
import Units

/// The unchanging parts of a request. They are in an object because requests are copied often: a copy then counts one
/// reference instead of twenty.
final class ReceivedRequest: Sendable {
    let method: APIMethod
    /// The target exactly as in the request line. It is used for forwarding.
    let target: String
    /// The decoded path.
    let path: [UInt8]
    let query: Query
    let headers: RequestHeaders
    let routes: RouteTable
    /// The route is looked up once, and every step asks it.
    let match: RouteTable.Match
    /// The token from `?token`, `X-Consul-Token` or `Authorization: Bearer`. Empty when there is none.
    let token: String
    /// If an agent has forwarded the request, this is the agent's client. Then the address may be missing.
    let client: ClientInfo
    let agent: ForwardingAgent
    /// The time when the request was read.
    let began: Instant
    /// True to indent JSON even without `?pretty`, as `-dev` does.
    let isAlwaysPretty: Bool
    /// Whom the request is charged to.
    let lane: Lane
    /// The bytes of the target and of a collected body.
    let size: Int
    let reservations: [Quota.Reservation]
    /// Nil without `?filter`.
    let budget: FilterBudget?
    /// True when the request has been counted for the rate limits.
    let isRated: Atomic<Bool> = Atomic(false)

    /// - Throws: 429 if the caller has no room for the request.
    init(
        _ method: APIMethod, _ target: String, _ parts: RequestTarget, _ headers: RequestHeaders, at api: HTTPAPI,
        token: String, client: ClientInfo, agent: ForwardingAgent? = nil, bodySize: Int, isOnLoop: Bool = false
    ) throws(APIError) {
        let match: RouteTable.Match = api.routes.match(method, parts.path)
        let node: String = agent?.chargedNode ?? ""
        let lane: Lane =
            client.recent?.lane(token: token, match) { api.lane(token: token, address: client.address, match) }
            ?? api.lane(token: token, address: client.address, node: node, match)
        let size: Int = target.utf8.count + bodySize
        self.reservations =
            size <= 1024 && (isOnLoop || agent != nil) || agent?.isOwnCall == true && lane.isVital && size < 1 << 20
            ? []
            : try api.reservations(
                for: parts.query, size: size, lane, of: agent == nil && !isOnLoop ? client : nil,
                isForwarded: agent != nil)
        (self.lane, self.size) = (lane, size)
        self.budget = !parts.query.isEmpty && parts.query.has("filter") ? FilterBudget(api, lane) : nil
        self.method = method
        self.target = target
        self.path = parts.path
        self.query = parts.query
        self.headers = headers
        self.routes = api.routes
        self.match = match
        self.token = token
        self.client = client
        self.agent = agent ?? ForwardingAgent()
        self.began = api.surroundings.now()
        self.isAlwaysPretty = agent == nil && api.settings.isPretty
    }

    /// A further request that is made to answer `first`.
    init(
        _ method: APIMethod, _ target: String, _ parts: RequestTarget, _ headers: RequestHeaders,
        agent: ForwardingAgent,
        for first: ReceivedRequest
    ) {
        (self.method, self.target, self.path, self.query) = (method, target, parts.path, parts.query)
        (self.headers, self.agent, self.match) = (headers, agent, first.routes.match(method, parts.path))
        (self.routes, self.token, self.client) = (first.routes, first.token, first.client)
        (self.began, self.isAlwaysPretty) = (first.began, first.isAlwaysPretty)
        (self.lane, self.size, self.reservations) = (first.lane, first.size, first.reservations)
        self.budget = first.budget?.fresh
    }
}

/// The few headers that matter. They are "" when the request has none.
struct RequestHeaders: Sendable {
    var host = ""
    /// `Origin`. Browsers name there the page that sends a write.
    var pageOrigin = ""
    var accept = ""
    var acceptsGzip = false
    var cacheControl = ""
    var forwardedFor = ""
    /// `X-Consul-Namespace`. It is refused in the same cases as `?ns`.
    var namespace = ""
    /// `X-Consul-Partition`, like `?partition`.
    var partition = ""
    /// `Last-Event-ID` from a client that reconnects to a stream.
    var lastEventID = ""
    var idempotencyKey = ""
    /// True with `Referer` or `Accept-Language`. Node.js sends `*` there, and `Sec-Fetch-Mode`. A page can set the first, but a
    /// browser sends the second only over HTTPS or to a local name.
    var seemsBrowser: Bool = false
    /// `X-Consul-Token`, or else `Authorization: Bearer`.
    private var token = ""

    init(_ headers: some Sequence<(name: String, value: String)>) {
        var bearer = ""
        var (language, hasFetchMode): (String?, Bool) = (nil, false)
        for (name, value) in headers {
            switch name.utf8.count {
            case 4 where isHeader(name, "host"): self.host = value
            case 6 where isHeader(name, "accept"): self.accept = value
            case 6 where isHeader(name, "origin"): self.pageOrigin = value
            case 7 where isHeader(name, "referer"): self.seemsBrowser = true
            case 13 where isHeader(name, "authorization"): bearer = Self.bearer(value)
            case 13 where isHeader(name, "cache-control"): self.cacheControl = value
            case 13 where isHeader(name, "last-event-id"): self.lastEventID = value
            case 14 where isHeader(name, "x-consul-token"): self.token = value
            case 14 where isHeader(name, "sec-fetch-mode"): hasFetchMode = true
            case 15 where isHeader(name, "idempotency-key"): self.idempotencyKey = value
            case 15 where isHeader(name, "x-forwarded-for"): self.forwardedFor = value
            case 15 where isHeader(name, "accept-encoding"): self.acceptsGzip = gzipIsAccepted(value)
            case 15 where isHeader(name, "accept-language"): language = value
            case 18 where isHeader(name, "x-consul-namespace") && !value.isEmpty: self.namespace = value
            case 18 where isHeader(name, "x-consul-partition") && !value.isEmpty: self.partition = value
            default: break
            }
        }
        if self.token.isEmpty { self.token = bearer }
        if let language, language != "*" || !hasFetchMode { self.seemsBrowser = true }
    }

    /// The request's token. `?token` takes precedence over the headers.
    func token(unlessIn query: Query) -> String {
        guard let token = query.first("token"), !token.isEmpty else { return self.token }
        return token
    }

    /// Returns the first word after `Bearer`, whose case does not matter.
    private static func bearer(_ value: String) -> String {
        let words = value.split(separator: " ")
        guard words.count >= 2, equalsIgnoringCase(words[0].utf8, "bearer".utf8) else { return "" }
        return String(words[1])
    }
}

extension APIRequest {
    public var method: APIMethod { self.received.method }
    public var target: String { self.received.target }
    public var path: [UInt8] { self.received.path }
    public var query: Query { self.received.query }
    public var token: String { self.received.token }
    public var client: ClientInfo { self.received.client }
    var lane: Lane { self.received.lane }
    /// Whom the request is charged to.
    public var owner: Owner { self.lane.account.owner }
    var began: Instant { self.received.began }
    public var host: String { self.received.headers.host }
    var pageOrigin: String { self.received.headers.pageOrigin }
    public var accept: String { self.received.headers.accept }
    var acceptsGzip: Bool { self.received.headers.acceptsGzip }
    var cacheControl: String { self.received.headers.cacheControl }
    var forwardedFor: String { self.received.headers.forwardedFor }
    var namespace: String { self.received.headers.namespace }
    var partition: String { self.received.headers.partition }
    var lastEventID: String { self.received.headers.lastEventID }
    var idempotencyKey: String { self.received.headers.idempotencyKey }
    /// The node name of the agent that forwarded this request. Nil when the client sent it directly.
    public var origin: String? { self.received.agent.node }
    public var originID: String { self.received.agent.id }
    public var timeLimit: Nanoseconds? { self.received.agent.timeLimit }
    public var isFromAgent: Bool { self.received.agent.isAgent }
    var isAuditedByAgent: Bool { self.received.agent.isAudited }
}

/// Every request compares a few names. The generic `equalsIgnoringCase` took a fifth of the time of a GET here.
/// - Parameter lowercase: the name that is looked for, in lower case.
private func isHeader(_ name: String, _ lowercase: StaticString) -> Bool {
    var name = name
    return name.withUTF8 { bytes in
        guard bytes.count == lowercase.utf8CodeUnitCount else { return false }
        for place in 0..<bytes.count where lowered(bytes[place]) != lowercase.utf8Start[place] { return false }
        return true
    }
}
