import Units

/// The requests that a route is for. All parts must match. A match without any part takes every request.
public struct RouteMatch: Sendable, Equatable {
    public enum Path: Sendable, Hashable {
        case exact(String)
        case prefix(String)
        /// In RE2 syntax, for the whole path.
        case regex(String)
    }

    /// A test of a header or of a query parameter.
    public struct Test: Sendable, Equatable {
        public enum Value: Sendable, Equatable {
            case present
            case exact(String)
            case prefix(String)
            case suffix(String)
            /// In RE2 syntax, for the whole value.
            case regex(String)
            /// One of our own, which also matches bytes that are no UTF-8.
            case expression(Expression)
        }

        public var name: String
        public var value: Value
        /// True takes the requests that fail the test. A test of a value still needs the header.
        public var isInverted: Bool

        public init(name: String, value: Value, isInverted: Bool = false) {
            self.name = name
            self.value = value
            self.isInverted = isInverted
        }
    }

    public var path: Path?
    /// Of the path only.
    public var ignoresCase = false
    public var headers: [Test] = []
    public var parameters: [Test] = []
    /// In upper case. Empty for all methods.
    public var methods: [String] = []

    public init() {}
}

/// The changes and limits that a route applies to a request.
public struct RouteAction: Sendable, Equatable {
    /// Replaces the matched path or prefix, see `RouteMatch.rewrites`. Empty for no change.
    public var prefixRewrite = ""
    /// For a whole request. Nil means the default, and zero means no timeout.
    public var requestTimeout: Nanoseconds?
    /// Without data in either direction. Nil and zero have the same meaning.
    public var idleTimeout: Nanoseconds?
    public var retries = Retries()
    public var requestHeaders = HeaderChanges()
    public var responseHeaders = HeaderChanges()

    public init() {}

    /// Requests that no instance has processed are always retried. These settings add to that.
    public struct Retries: Sendable, Equatable {
        /// Nil for the default. Zero turns these settings off.
        public var count: Int?
        public var onConnectFailure = false
        /// Envoy's names of conditions, such as `5xx`.
        public var conditions: [String] = []
        public var statusCodes: [Int] = []

        public init() {}
    }
}

public typealias HeaderChanges = IngressGateway.HeaderChanges

extension RouteMatch {
    init(_ fields: EntryFields) {
        self.init()
        if fields.has("PathExact") {
            self.path = .exact(fields.text("PathExact"))
        } else if fields.has("PathPrefix") {
            self.path = .prefix(fields.text("PathPrefix"))
        } else if fields.has("PathRegex") {
            self.path = .regex(fields.text("PathRegex"))
        }
        self.ignoresCase = fields.flag("CaseInsensitive")
        self.headers = fields.list("Header").map { Test($0) }
        self.parameters = fields.list("QueryParam").map { Test($0) }
        self.methods = fields.texts("Methods")
    }
}

extension RouteMatch.Test {
    fileprivate init(_ fields: EntryFields) {
        let value: Value =
            if fields.has("Exact") { .exact(fields.text("Exact")) } else if fields.has("Prefix") {
                .prefix(fields.text("Prefix"))
            } else if fields.has("Suffix") { .suffix(fields.text("Suffix")) } else if fields.has("Regex") {
                .regex(fields.text("Regex"))
            } else { .present }
        self.init(name: fields.text("Name"), value: value, isInverted: fields.flag("Invert"))
    }
}

extension RouteAction {
    init(_ fields: EntryFields) {
        self.init()
        self.prefixRewrite = fields.text("PrefixRewrite")
        self.requestTimeout = fields.requestTimeout("RequestTimeout")
        self.idleTimeout = fields.requestTimeout("IdleTimeout")
        self.retries.count = fields.integerOrZero("NumRetries")
        self.retries.onConnectFailure = fields.flag("RetryOnConnectFailure")
        self.retries.conditions = fields.texts("RetryOn")
        self.retries.statusCodes = fields.integers("RetryOnStatusCodes")
        self.requestHeaders = HeaderChanges(fields.object("RequestHeaders"))
        self.responseHeaders = HeaderChanges(fields.object("ResponseHeaders"))
    }
}
