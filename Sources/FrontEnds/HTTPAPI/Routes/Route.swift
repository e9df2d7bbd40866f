import AccessPolicy
import ClusterAPI
import NIOCore
import Registry

/// A method and a path with its handler, and all that the pipeline must know about them. No step of the pipeline looks at
/// the text of a path.
///
/// The defaults are the careful ones: servers answer, a write gets a line in the audit file, and an agent never sends a
/// write twice.
public final class Route: Sendable {
    public typealias Handler = @Sendable (HTTPAPI, APIRequest) async throws(APIError) -> APIResponse
    /// The fast path without a task. It runs on the event loop and calls `reply` once on that loop.
    public typealias LoopHandler =
        @Sendable (HTTPAPI, APIRequest, any EventLoop, @escaping LoopReply) throws(APIError) -> Void
    /// Runs at a client agent, and gets the function that asks a server. Nil leaves the request to `keepsLastResult`.
    public typealias AgentHandler =
        @Sendable (HTTPAPI, APIRequest, any RequestForwarder, @escaping @Sendable () async -> APIResponse) async ->
        APIResponse?
    public typealias LoopReply = @Sendable (APIResponse) -> Void

    /// What a route is about.
    public enum Subject: Sendable {
        case key, session, service, node, query, event, intention, config, `operator`, status
        /// The node that is asked. Everyone may use these routes until the node has reached its first server.
        case agent
        /// These routes answer 401 while access control is off.
        case acl
    }

    public enum Answerer: Sendable {
        /// A server. A client agent forwards the request, unless it can answer from the route's `view`.
        case servers
        /// The process that gets the request. A server refuses its agents.
        case thisNode
        /// The process that gets the request, also if an agent sends it.
        case thisNodeAlsoForAgents
        /// A server, from what it knows itself: no other datacenter can be asked. A client agent forwards the request.
        case serverOfAgent
    }

    /// What the body contains. Its limit depends on this.
    public enum Body: Sendable {
        /// At most `HTTPAPISettings.maximumBody`.
        case other
        /// The value of a key.
        case value
        case transaction
        /// A backup. The handler reads it from `APIRequest.stream`.
        case stream
    }

    /// Which requests get a line in the audit file. Refused ones always do, except for `internalCall`.
    public enum Audit: Sendable {
        /// Each request that may have changed something. The default for every method but GET.
        case change
        /// A change that programs repeat as long as they run. The file counts these, and they pass when it is full.
        case routine
        /// The request changes nothing, whatever its method is. The default for GET.
        case read
        /// Like `read`, but a server writes no line when it refuses an agent. Agents ask on behalf of their clients, and
        /// write the line for the client's own request.
        case internalCall
    }

    /// What only a few routes need.
    public struct Traits: OptionSet, Sendable {
        public let rawValue: UInt16
        public init(rawValue: UInt16) { self.rawValue = rawValue }

        /// `?cached` adds the headers of Consul's cache, and lets an agent answer from the route's `view`.
        public static var acceptsCached: Traits { Traits(rawValue: 1 << 0) }
        /// The handler caches its bodies, and the event loop looks into that cache before it starts a task.
        public static var answersFromCache: Traits { Traits(rawValue: 1 << 1) }
        /// A POST that waits for a change with `?index`, as a GET does.
        public static var blocksWithBody: Traits { Traits(rawValue: 1 << 2) }
        /// `//`, `.` and `..` are a part of the name, and cause no redirection.
        public static var keepsPath: Traits { Traits(rawValue: 1 << 3) }
        /// Clients may write a secret into the rest of the path. No log shows it.
        public static var secretInPath: Traits { Traits(rawValue: 1 << 4) }
        /// The same, but only if the path contains `=`.
        public static var settingsInPath: Traits { Traits(rawValue: 1 << 5) }
        /// An agent tells its server the client's address.
        public static var needsClientAddress: Traits { Traits(rawValue: 1 << 6) }
        /// The handler waits for its turn and for an identity provider or another cluster, so an agent gives its server more time.
        public static var asksProvider: Traits { Traits(rawValue: 1 << 7) }
        /// Only agents may number this write.
        public static var refusesIdempotencyKey: Traits { Traits(rawValue: 1 << 8) }
        /// `Datacenter` in the body takes precedence over `?dc`.
        public static var datacenterInBody: Traits { Traits(rawValue: 1 << 9) }
        /// It reads the catalog, and with `?peer` what that peer exports.
        public static var acceptsPeer: Traits { Traits(rawValue: 1 << 10) }
        /// The handler's work is bounded by the request and by one row. So the request may stay on its event loop.
        public static var small: Traits { Traits(rawValue: 1 << 11) }
        /// All clients of a node ask for the same list, so a client agent joins their calls: see `SharedReads`.
        public static var sharesCalls: Traits { Traits(rawValue: 1 << 12) }
        /// With `?cached` or `?stale`, a client agent repeats the last result while its servers fail. For reads without a view.
        public static var keepsLastResult: Traits { Traits(rawValue: 1 << 13) }
        /// A secondary datacenter lets its primary answer.
        public static var sharedWrite: Traits { Traits(rawValue: 1 << 14) }
        /// The handler sets `cached`, so an agent tells its server which body it has. `answersFromCache` implies this.
        public static var repeatsBodies: Traits { Traits(rawValue: 1 << 15) }
    }

    public let method: APIMethod
    /// With `*` at its end, it matches every path with that beginning. The handler gets the rest of the path.
    public let pattern: StaticString
    let handler: Handler
    let subject: Subject
    let takes: Conditions
    let selects: [String]
    public let needs: RouteNeed
    let lists: ListedRights?
    let answeredBy: Answerer
    let body: Body
    public let audit: Audit
    public let retry: ForwardRetry
    let stream: ListKind?
    let traits: Traits
    let view: (@Sendable (APIRequest) -> ViewTopic?)?
    let onLoop: LoopHandler?
    let atAgent: AgentHandler?
    /// The counters of its requests. They are named after the first word of the pattern.
    let counters: RequestCounters.Part
    /// True if another datacenter may ask it.
    let crossesLinks: Bool

    /// - Parameters:
    ///   - takes: the conditions that the handler obeys. A request with another one is refused.
    ///   - selects: those of `selectors` that the handler obeys. The others are refused, too.
    ///   - needs: the right that is checked before the handler runs.
    ///   - lists: what callers need to see the whole answer. Nil if the handler asks for it itself.
    ///   - retry: `.numbered` for a write of exactly one command. It then accepts `Idempotency-Key`, too. The default is
    ///     `.read` for GET, and else `.never`.
    ///   - stream: the rows that `?stream` follows. Nil to refuse `?stream`.
    ///   - view: returns the view from which a client agent can answer `?stale` itself. Nil if it can't.
    ///   - onLoop: answers quick requests, see `APIRequest.isQuick`.
    public init(
        _ method: APIMethod, _ pattern: StaticString, _ handler: @escaping Handler, of subject: Subject,
        takes: Conditions = [], selects: [String] = [], needs: RouteNeed, lists: ListedRights? = nil,
        answeredBy: Answerer = .servers, body: Body = .other,
        audit: Audit? = nil, retry: ForwardRetry? = nil, stream: ListKind? = nil, traits: Traits = [],
        view: (@Sendable (APIRequest) -> ViewTopic?)? = nil, onLoop: LoopHandler? = nil, atAgent: AgentHandler? = nil
    ) {
        self.method = method
        self.pattern = pattern
        let handler: Handler = traits.contains(.asksProvider) ? HTTPAPI.namingOwner(handler) : handler
        self.handler = traits.contains(.sharedWrite) ? HTTPAPI.atPrimary(handler) : handler
        self.subject = subject
        self.takes = takes
        self.needs = needs
        self.lists = lists
        self.answeredBy = answeredBy
        self.body = body
        self.audit = audit ?? (method == .get ? .read : .change)
        self.retry = retry ?? (method == .get ? .read : .never)
        self.stream = stream
        self.traits = traits
        self.view = view
        self.onLoop = onLoop
        self.atAgent = atAgent
        let isForNodes: Bool =
            if case .agents = needs { true } else { NodePath.all.contains { "\($0)" == "\(pattern)" } }
        // Nodes of other versions may send more than this one reads.
        self.selects = isForNodes ? Self.selectors : selects
        self.crossesLinks = answeredBy == .servers && !isForNodes
        self.counters = RouteTable.counters(for: Array(pattern.description.utf8))
    }

    /// For example `GET /v1/kv/*`.
    public var name: String { "\(self.method.name) \(self.pattern)" }

    /// False if the answer comes from the state of the cluster.
    var isLocal: Bool { self.answeredBy != .servers }

    /// True for reads whose answers have the headers of a read even when they fail.
    var isMarkedRead: Bool {
        self.method == .get && [.node, .service, .session, .query].contains(self.subject)
    }
}

/// The right that a route needs before its handler runs.
public enum RouteNeed: Sendable {
    /// Everyone may use the route, even with a wrong token.
    case free
    /// The rights depend on what is read or written. `read` leaves out what the caller may not see, `propose` checks
    /// each command, and the other handlers of such routes check their request themselves.
    case byContent
    /// The handler accepts only client agents, whose certificates prove who they are.
    case agents
    case single(AccessAction, AccessResource)
    /// The resource is named by the rest of the path.
    case named(AccessAction, AccessResource)
    /// The resource belongs to the node that was asked.
    case here(AccessAction, AccessResource)
}

extension APIRequest {
    /// Nil for an unknown path or a wrong method.
    var route: Route? { self.received.match.route }

    func has(_ trait: Route.Traits) -> Bool { self.route?.traits.contains(trait) ?? false }
}
