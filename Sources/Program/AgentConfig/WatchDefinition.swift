import Units

/// The query of a watch and the handler for its results (see Consul's documentation, "Watches").
public struct WatchDefinition: Sendable, Equatable {
    public enum Kind: String, Sendable, CaseIterable {
        case key, keyprefix, services, nodes, service, checks, event
        /// The mesh's root certificates, a service's certificate with its key, and a service that is registered at this agent.
        case connectRoots = "connect_roots"
        case connectLeaf = "connect_leaf"
        case agentService = "agent_service"

        /// The list of kinds for error messages.
        public static let offered = Self.allCases.map(\.rawValue).joined(separator: ", ")

        /// True if the agent itself responds, so no other datacenter can be watched.
        public var isLocal: Bool {
            switch self {
            case .event, .connectRoots, .connectLeaf, .agentService: true
            case .key, .keyprefix, .services, .nodes, .service, .checks: false
            }
        }
    }

    public enum Handler: Sendable, Equatable {
        /// A program and its arguments. It gets the result as JSON on standard input, and the index in `CONSUL_INDEX`.
        case script([String])
        case http(HTTPHandler)
        /// No handler: the code that runs the watch uses the result itself.
        case none
    }

    /// An HTTP request with the result as its body and the index in the header `X-Consul-Index`.
    public struct HTTPHandler: Sendable, Equatable {
        public var path = ""
        public var method = "POST"
        public var header: [String: [String]] = [:]
        public var timeout: Nanoseconds = .seconds(10)
        public var skipVerify = false
        public init() {}
    }

    public var kind = Kind.key
    public var key = ""
    public var prefix = ""
    public var service = ""
    public var serviceID = ""
    public var tags: [String] = []
    public var passingOnly = false
    public var state = ""
    public var name = ""
    public var filter = ""
    /// "" for the agent's own.
    public var datacenter: String = ""
    public var isStale = false
    public var token = ""
    public var handler = Handler.none

    public init() {}

    /// The reason why the definition is invalid, or nil.
    public var complaint: String? {
        switch self.kind {
        case .key where self.key.isEmpty: "Must specify a single key to watch"
        case .keyprefix where self.prefix.isEmpty: "Must specify a single prefix to watch"
        case .service where self.service.isEmpty: "Must specify a single service to watch"
        case .checks where !self.service.isEmpty && !self.state.isEmpty: "Cannot specify service and state"
        case .connectLeaf where self.service.isEmpty: "Must specify a single service to watch"
        case .agentService where self.serviceID.isEmpty: "Must specify a single service ID to watch"
        case .key, .keyprefix, .service, .checks, .services, .nodes, .event, .connectRoots, .connectLeaf, .agentService:
            nil
        }
    }

    /// The parameters that are set, and that this type does not use.
    public var unusedParameters: [String] {
        let parameters: [(name: String, isSet: Bool, kinds: [Kind])] = [
            ("key", !self.key.isEmpty, [.key]), ("prefix", !self.prefix.isEmpty, [.keyprefix]),
            ("service", !self.service.isEmpty, [.service, .checks, .connectLeaf]),
            ("service_id", !self.serviceID.isEmpty, [.agentService]), ("tag", !self.tags.isEmpty, [.service, .checks]),
            ("passingonly", self.passingOnly, [.service]), ("state", !self.state.isEmpty, [.checks]),
            ("name", !self.name.isEmpty, [.event]),
            ("filter", !self.filter.isEmpty, [.services, .nodes, .service, .checks]),
        ]
        return parameters.filter { $0.isSet && !$0.kinds.contains(self.kind) }.map(\.name)
    }

    /// The routes of checks have no `?tag`. A filter's string can't contain a quote, not even after a backslash.
    private var expression: String {
        guard self.kind == .checks, !self.tags.isEmpty else { return self.filter }
        let tests: [String] = self.tags.map { tag in
            "ServiceTags contains \"" + tag.map { $0 == "\"" ? #"\x22"# : $0 == "\\" ? #"\\"# : "\($0)" }.joined()
                + "\""
        }
        return (tests + (self.filter.isEmpty ? [] : ["(\(self.filter))"])).joined(separator: " and ")
    }

    /// The name in log lines and errors: `type key, key a/b`.
    public var title: String {
        let what: (String, String) =
            switch self.kind {
            case .key: ("key", self.key)
            case .keyprefix: ("prefix", self.prefix)
            case .service, .connectLeaf: ("service", self.service)
            case .agentService: ("service_id", self.serviceID)
            case .checks: self.service.isEmpty ? ("state", self.state) : ("service", self.service)
            case .event: ("name", self.name)
            case .services, .nodes, .connectRoots: ("", "")
            }
        let place: String = self.datacenter.isEmpty ? "" : ", datacenter \(self.datacenter)"
        return "type \(self.kind.rawValue)" + (what.1.isEmpty ? "" : ", \(what.0) \(what.1)") + place
    }

    /// The path and query of the request, without the index.
    public var target: String {
        var query: [(String, String?)] = []
        let path: String
        switch self.kind {
        case .key, .keyprefix:
            let name: String = self.kind == .key ? self.key : self.prefix
            // As in the `kv` commands, `/a` means the key `a`, and `//a` the key `/a`.
            let isExact: Bool = name.utf8.starts(with: "//".utf8)
            path = "/v1/kv/" + PercentEncoding.of(name, keeping: "/").dropFirst(isExact ? 1 : 0)
            if self.kind == .keyprefix { query.append(("recurse", nil)) }
            if isExact { query.append(("exact", nil)) }
        case .services:
            path = "/v1/catalog/services"
        case .nodes:
            path = "/v1/catalog/nodes"
        case .service:
            path = "/v1/health/service/" + PercentEncoding.of(self.service)
            for tag in self.tags { query.append(("tag", tag)) }
            if self.passingOnly { query.append(("passing", nil)) }
        case .checks:
            path =
                self.service.isEmpty
                ? "/v1/health/state/" + PercentEncoding.of(self.state.isEmpty ? "any" : self.state)
                : "/v1/health/checks/" + PercentEncoding.of(self.service)
        case .event:
            path = "/v1/event/list"
            if !self.name.isEmpty { query.append(("name", self.name)) }
        case .connectRoots:
            path = "/v1/agent/connect/ca/roots"
        case .connectLeaf:
            path = "/v1/agent/connect/ca/leaf/" + PercentEncoding.of(self.service)
        case .agentService:
            path = "/v1/agent/service/" + PercentEncoding.of(self.serviceID)
        }
        if !self.expression.isEmpty { query.append(("filter", self.expression)) }
        if !self.datacenter.isEmpty { query.append(("dc", self.datacenter)) }
        if self.isStale { query.append(("stale", nil)) }
        let text = query.map { name, value in name + (value.map { "=" + PercentEncoding.of($0) } ?? "") }
        return path + (text.isEmpty ? "" : "?" + text.joined(separator: "&"))
    }
}

extension WatchDefinition {
    /// Reads an item of `watches` in a file. Its keys and types are already checked.
    init(_ value: ConfigurationValue, place: String) throws(AgentConfigurationError) {
        func text(_ key: String) -> String { if case .text(let text) = value.value(at: key) { text } else { "" } }
        func flag(_ key: String) -> Bool { value.value(at: key) == .bool(true) }
        func invalid(_ key: String, _ why: String) -> AgentConfigurationError {
            .invalid(key: key, why: why, place: place)
        }
        let type = text("type")
        if type.isEmpty { throw invalid("watches", "Watch type must be specified") }
        guard let kind = Kind(rawValue: type) else {
            throw invalid("watches.type", "Unsupported watch type: \(type); \(Kind.offered) are offered")
        }
        self.init()
        self.kind = kind
        self.key = text("key")
        self.prefix = text("prefix")
        self.service = text("service")
        self.serviceID = text("service_id")
        self.tags = Self.texts(value.value(at: "tag"))
        self.passingOnly = flag("passingonly")
        self.state = text("state")
        self.name = text("name")
        self.filter = text("filter")
        self.datacenter = text("datacenter").lowercased()
        self.isStale = flag("stale")
        self.token = text("token")
        if let complaint { throw invalid("watches (\(self.title))", complaint) }
        do throws(HandlerFailure) {
            self.handler = try Self.handler(value, text)
        } catch {
            throw invalid("watches (\(self.title))", error.text)
        }
    }

    private struct HandlerFailure: Error { var text: String }

    private static func handler(
        _ value: ConfigurationValue, _ text: (String) -> String
    ) throws(HandlerFailure) -> Handler {
        let arguments = self.texts(value.value(at: "args"))
        let line = text("handler")
        switch text("handler_type") {
        case "http":
            if !arguments.isEmpty || !line.isEmpty { throw HandlerFailure(text: "Only one watch handler allowed") }
            return .http(try self.http(value.value(at: "http_handler_config")))
        case "", "script":
            if !arguments.isEmpty, !line.isEmpty { throw HandlerFailure(text: "Only one watch handler allowed") }
            if !arguments.isEmpty { return .script(arguments) }
            if !line.isEmpty { return .script(["/bin/sh", "-c", line]) }
            throw HandlerFailure(text: "Must define a watch handler: args, or handler_type = \"http\"")
        case let other:
            throw HandlerFailure(text: "Handler type '\(other)' not recognized; script and http are")
        }
    }

    private static func http(_ value: ConfigurationValue?) throws(HandlerFailure) -> HTTPHandler {
        var handler = HTTPHandler()
        guard let value, case .text(let path) = value.value(at: "path"), !path.isEmpty else {
            throw HandlerFailure(text: "http_handler_config.path must be set")
        }
        guard path.hasPrefix("http://") || path.hasPrefix("https://") else {
            throw HandlerFailure(text: "http_handler_config.path must begin with http:// or https://, not \(path)")
        }
        handler.path = path
        if case .text(let method) = value.value(at: "method"), !method.isEmpty { handler.method = method }
        if case .text(let time) = value.value(at: "timeout"), let time = GoDuration.parse(time), time > .zero {
            handler.timeout = time
        }
        if case .object(let fields) = value.value(at: "header") { handler.header = fields.mapValues { self.texts($0) } }
        handler.skipVerify = value.value(at: "tls_skip_verify") == .bool(true)
        return handler
    }

    private static func texts(_ value: ConfigurationValue?) -> [String] {
        switch value {
        case .text(let text): text.isEmpty ? [] : [text]
        case .list(let items): items.flatMap { self.texts($0) }
        case nil, .null, .bool, .integer, .number, .object: []
        }
    }
}
