import AccessPolicy
import ClusterAPI
import Forwarding
import NIOCore
import Registry
import Units

/// The methods that routes use. All others keep their names for the answer 405.
public enum APIMethod: Sendable, Equatable {
    case get, put, delete, post, head, options
    case other(String)

    init(_ name: String) {
        switch name {
        case "GET": self = .get
        case "PUT": self = .put
        case "DELETE": self = .delete
        case "POST": self = .post
        case "HEAD": self = .head
        case "OPTIONS": self = .options
        default: self = .other(name)
        }
    }

    /// True for GET and HEAD.
    var isRead: Bool { self == .get || self == .head }

    public var name: String {
        switch self {
        case .get: "GET"
        case .put: "PUT"
        case .delete: "DELETE"
        case .post: "POST"
        case .head: "HEAD"
        case .options: "OPTIONS"
        case .other(let name): name
        }
    }
}

/// A request as the routes get it. It came over a socket or was forwarded by a client agent.
public struct APIRequest: Sendable {
    private(set) var received: ReceivedRequest
    public var body: ByteBuffer
    /// Used instead of `body` on routes that accept a stream.
    public var stream: BodyStream?
    /// Reports when the client disconnects. Nil for forwarded requests, because their tasks are cancelled instead.
    public let connection: ConnectionSignal?
    /// The sender of the request, with its rights. It has none until `authorize` has identified it.
    public var caller = Caller.nobody
    /// The record of used rights; nil if nothing is recorded. Not counted, because requests are copied often: the API
    /// that handles the request owns it.
    var uses: Unmanaged<AccessUses>?
    /// The caller that a server has just named. `authorize` uses it once, even if access rights change again meanwhile.
    var identified: Caller?
    /// The token's permissions in the local datacenter. Set only for remote reads, where `caller` has those of that place.
    var homeCaller: Caller?
    /// `dispatch` sets it.
    var plan: RequestPlan = .handler
    /// True if no server can serve `?merge-central-config`, so a view shows the proxies as they were registered.
    var skipsDefaults: Bool = false
    /// How often this read was begun again, because its caller has got other rights.
    var restarts: UInt8 = 0
    var phase: ReadPhase = .inTask
    /// The number that the client, or the agent that forwarded this write, has given it.
    public var number: RequestNumber?
    /// Collects what the audit file says about this request. Nil if it says nothing.
    public var auditNote: AuditNote?
    public var source: ReadSource = .server

    init(
        _ received: ReceivedRequest, body: ByteBuffer, stream: BodyStream? = nil, connection: ConnectionSignal? = nil
    ) {
        self.received = received
        self.body = body
        self.stream = stream
        self.connection = connection
    }

    /// The same caller's request for another target. Its answer is used here and never compressed.
    /// - Parameter asAgent: true to treat it like the request of a client agent.
    public func asking(for target: String, method: APIMethod = .get, asAgent: Bool = false) throws(APIError)
        -> APIRequest
    {
        guard let parts = try? RequestTarget(target) else { throw APIError(400, "400 Bad Request") }
        var (headers, agent) = (self.received.headers, self.received.agent)
        headers.acceptsGzip = false
        if asAgent { agent.isAgent = true }
        var request = self
        request.received = ReceivedRequest(method, target, parts, headers, agent: agent, for: self.received)
        return request
    }

    /// The same request for a handler that needs the response itself. The connection never parks it.
    public var waitingInTask: APIRequest {
        var request: APIRequest = self
        request.phase = .inTask
        return request
    }

    var isHandledHere: Bool { self.plan == .handler || self.plan == .handlerAfterRelay }
    var readsPeer: Bool { self.plan == .peerView }
    var readsFarView: Bool { self.plan == .peerView || self.plan == .datacenterView }

    /// The public name of the caller's token, for the log.
    public var identity: String { self.caller.accessor }

    /// The bytes of the path after the route's pattern.
    public var rest: ArraySlice<UInt8> { self.path[self.received.match.length...] }

    /// The path after the route's pattern as text: a name or an id.
    public var restText: String { String(decoding: self.rest, as: UTF8.self) }

    /// The client's address as text. It is the address that a proxy or agent reports in `X-Forwarded-For`, or else the
    /// address of the connection. Empty when unknown.
    public var clientAddress: String {
        let said = self.forwardedFor.prefix { $0 != "," }.filter { $0 != " " }
        return IPAddress(said) == nil ? self.client.address : said
    }

    /// The client that has sent the token.
    public var tokenSender: TokenSender {
        TokenSender(address: self.client.address, agent: self.isFromAgent ? self.origin ?? "" : "")
    }

    /// True for a read that may wait for a change. An index has no effect on a write.
    public var isBlocking: Bool {
        !self.query.isEmpty && self.query.has("index") && (self.method.isRead || self.has(.blocksWithBody))
    }

    public var deletesTree: Bool { self.method == .delete && self.query.has("recurse") }

    /// The target for Consul or another server. Consul takes `recurse=false` for a tree.
    public var forwardedTarget: String {
        guard self.query.hadFalseFlag, let mark = self.target.utf8.firstIndex(of: UInt8(ascii: "?")) else {
            return self.target
        }
        return String(decoding: self.target.utf8[...mark], as: UTF8.self) + self.query.encoded
    }

    public var acceptsText: Bool { self.accept.hasPrefix("text/plain") }

    public var isPretty: Bool { self.received.isAlwaysPretty || (!self.query.isEmpty && self.query.has("pretty")) }

    /// Parses the body as JSON. An error's text begins with `what`.
    public func json(_ what: String = "Request decode failed: ") throws(APIError) -> JSONValue {
        let json: JSONValue
        do throws(JSONError) {
            json = try JSONValue.parse(Array(self.body.readableBytesView))
        } catch {
            throw APIError(400, what + error.text)
        }
        // Each object has at least two bytes.
        if self.body.readableBytes > 2 * JSONLimit.objects, json.objectCount > JSONLimit.objects {
            throw APIError(413, "Request body has more than \(JSONLimit.objects) objects: send several requests")
        }
        return json
    }

    /// Decodes the JSON body with `read`. Errors have status 400.
    public func decode<Value>(
        _ what: String = "Request decode failed: ", _ read: (JSONValue) throws(JSONError) -> Value
    ) throws(APIError) -> Value {
        let json = try self.json(what)
        do throws(JSONError) {
            return try read(json)
        } catch {
            throw APIError(400, what + error.text)
        }
    }

    /// A boolean parameter without a value, or with a value that Go accepts. Nil when the parameter is missing.
    public func flag(_ name: String) throws(APIError) -> Bool? {
        guard let value = self.query.first(name) else { return nil }
        if value.isEmpty { return true }
        guard let flag = goBool(value) else { throw APIError(400, "Invalid value for ?\(name)") }
        return flag
    }
}

/// Like Go's `strconv.ParseBool`.
public func goBool(_ text: String) -> Bool? {
    switch text {
    case "1", "t", "T", "true", "TRUE", "True": true
    case "0", "f", "F", "false", "FALSE", "False": false
    default: nil
    }
}

/// Like Go's `strconv.ParseUint` in base 10, with the same error text.
public func goUInt(_ text: String) throws(APIError) -> UInt64 {
    let isDigits = !text.isEmpty && text.utf8.allSatisfy { $0 >= UInt8(ascii: "0") && $0 <= UInt8(ascii: "9") }
    guard isDigits else { throw APIError(500, "strconv.ParseUint: parsing \"\(text)\": invalid syntax") }
    guard let value = UInt64(text) else {
        throw APIError(500, "strconv.ParseUint: parsing \"\(text)\": value out of range")
    }
    return value
}
