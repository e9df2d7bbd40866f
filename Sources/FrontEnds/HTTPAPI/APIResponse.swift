import ClusterAPI
import Forwarding
import NIOCore
import Protocol
import Threads
import Units

/// The headers of a read that describe the state from which it was answered.
public struct ReadHeaders: Sendable, Equatable {
    /// `X-Consul-Index`. Nil for reads that don't support blocking queries.
    public var index: UInt64?
    public var knownLeader: Bool
    public var lastContact: Nanoseconds
    /// `X-Consul-Effective-Consistency`. Only reads of the catalog and of health have it.
    public var consistency: StaticString?
    /// True if the caller may not see everything.
    public var isFiltered = false
    /// True to send `X-Consul-Query-Backend`.
    var namesBackend: Bool = false
    /// A hash of the rows if their index does not identify them, as that of another datacenter's next history. Else 0.
    var rowsHash: UInt64 = 0
    /// The index of the rows, if `index` is higher for the sake of the caller's rights. Callers share bodies by this one.
    var rowsIndex: UInt64?
    /// The cache result of a read with `?cached`. Nil for other reads.
    public var cache: Cache?

    public struct Cache: Sendable, Equatable {
        var isHit: Bool
        var age: Nanoseconds

        public init(isHit: Bool, age: Nanoseconds) {
            self.isHit = isHit
            self.age = age
        }
    }

    public init(index: UInt64?, knownLeader: Bool, lastContact: Nanoseconds) {
        self.index = index
        self.knownLeader = knownLeader
        self.lastContact = lastContact
    }

    public static func == (left: ReadHeaders, right: ReadHeaders) -> Bool {
        left.index == right.index && left.knownLeader == right.knownLeader && left.lastContact == right.lastContact
            && left.consistency?.description == right.consistency?.description
    }
}

extension ReadHeaders {
    public init(_ view: ReadView, index: UInt64) {
        self.init(index: index, knownLeader: view.knownLeader, lastContact: view.lastContact)
    }

    mutating func raiseIndex(to lowest: UInt64) {
        if let index, index < lowest { (self.rowsIndex, self.index) = (index, lowest) }
    }
}

public struct APIResponse: Sendable {
    public enum Content: Sendable, Equatable {
        case none, json, text, plain, prometheus, gzip
        /// The type that a client agent's server has given its answer.
        case forwarded(String)
    }

    public var status: Int
    public var content: Content
    public var body: ByteBuffer
    /// The owner of the body, or of its compressed form, if it is cached for further answers.
    public var cached: CachedBody?
    /// Used instead of `body` when the body is too large for memory. It is sent in chunks.
    public var stream: BodyStream?
    /// Counts a large body for its caller.
    var reservation: Quota.Reservation?
    /// The status, headers and body are valid only for `.response`.
    private(set) var result: ReadResult = .response
    public var mark: ReadHeaders?
    /// Further headers, with their names exactly as they are sent.
    public var headers: [(name: String, value: String)] = []
    /// True when the connection must be closed, because the request's body was not read completely.
    public var closes = false
    /// True when no command of this request was added to the log. A client agent is told that.
    var isNotPlaced = false
    /// True for a refusal because other responses fill the memory. The client's connection repeats such a read.
    var lacksMemory: Bool = false
    /// For the audit file of the agent that forwarded the request.
    var audited: AuditedChange?
    /// True for answers of a route. They may be compressed, so they have the header `Vary`. Other answers are never compressed.
    var isRouted = true

    public init(status: Int = 200, content: Content = .none, body: ByteBuffer = ByteBuffer(), mark: ReadHeaders? = nil)
    {
        self.status = status
        self.content = content
        self.body = body
        self.mark = mark
    }

    init(cached: CachedBody, mark: ReadHeaders) {
        self.init(content: .json, body: cached.plain, mark: mark)
        self.cached = cached
    }

    init(result: ReadResult) {
        self.init()
        self.result = result
    }

    /// Status 200 without a body.
    public static var empty: APIResponse { APIResponse() }

    public static func json(
        _ request: APIRequest, status: Int = 200, mark: ReadHeaders? = nil, capacity: Int = 256,
        _ write: (inout JSONWriter) -> Void
    ) -> APIResponse {
        var writer = JSONWriter(pretty: request.isPretty, capacity: capacity, limit: JSONLimit.answerBytes)
        write(&writer)
        if let failure = request.received.budget?.failure { return failure.response }
        if writer.isTooLarge {
            return .text(
                413, "the response is larger than \(JSONLimit.answerBytes) bytes: ask for less, or use ?filter")
        }
        return APIResponse(status: status, content: .json, body: writer.finish(), mark: mark)
    }

    /// An answer that has a type, such as those of `APIAnswers`.
    public static func json(
        _ request: APIRequest, mark: ReadHeaders? = nil, encoding answer: some Encodable
    ) -> APIResponse {
        self.json(request, mark: mark, capacity: 2048) { $0.encode(answer) }
    }

    /// The body `true` or `false`.
    public static func bool(_ request: APIRequest, _ value: Bool) -> APIResponse {
        self.json(request, capacity: 8) { $0.bool(value) }
    }

    public static func text(_ status: Int, _ text: String) -> APIResponse {
        APIResponse(status: status, content: text.isEmpty ? .none : .text, body: ByteBuffer(string: text))
    }

    public func with(_ name: String, _ value: String) -> APIResponse {
        var response = self
        response.headers.append((name, value))
        return response
    }

    /// Adds a warning that the command line prints. All warnings share one header.
    public func warning(_ text: String) -> APIResponse {
        let name: String = "X-Serai-Warning"
        guard let place = self.headers.firstIndex(where: { $0.0 == name }) else { return self.with(name, text) }
        var response: APIResponse = self
        response.headers[place].1 += "; " + text
        return response
    }

    /// Calls `add` with every header except the length, in the order in which they are sent.
    func eachHeader(defaultPolicy: String, _ add: (StaticString?, String, String) -> Void) {
        switch self.content {
        case .none: break
        case .json: add("Content-Type", "", "application/json")
        case .text: add("Content-Type", "", "text/plain; charset=utf-8")
        case .plain: add("Content-Type", "", "text/plain")
        case .prometheus: add("Content-Type", "", "text/plain; version=0.0.4; charset=utf-8")
        case .gzip: add("Content-Type", "", "application/x-gzip")
        case .forwarded(let type): add(nil, "Content-Type", type)
        }
        if !defaultPolicy.isEmpty { add("X-Consul-Default-Acl-Policy", "", defaultPolicy) }
        if self.isRouted { add("Vary", "", "Accept-Encoding") }
        if let mark = self.mark {
            if let cache = mark.cache {
                if cache.isHit { add("Age", "", String(cache.age.rawValue / 1_000_000_000)) }
                add("X-Cache", "", cache.isHit ? "HIT" : "MISS")
            }
            if let consistency = mark.consistency {
                add("X-Consul-Effective-Consistency", "", consistency.description)
            }
            if let index = mark.index { add("X-Consul-Index", "", String(max(index, 1))) }
            add("X-Consul-Knownleader", "", mark.knownLeader ? "true" : "false")
            if mark.namesBackend { add("X-Consul-Query-Backend", "", "blocking-query") }
            if mark.isFiltered { add("X-Consul-Results-Filtered-By-Acls", "", "true") }
            add("X-Consul-Lastcontact", "", String(mark.lastContact.rawValue / 1_000_000))
        }
        for header in self.headers { add(nil, header.name, header.value) }
    }
}

extension APIResponse {
    /// The same answer with all of a stream in its body.
    func collected() async -> APIResponse {
        guard let stream = self.stream else { return self }
        var response: APIResponse = self
        response.stream = nil
        do {
            while var piece = try await stream.next() { response.body.writeBuffer(&piece) }
        } catch {
            return .text(500, "reading the response failed: \(error)")
        }
        return response
    }
}
