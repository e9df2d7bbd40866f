import JSON

/// The settings of the two containers that the webhook adds to a pod. Named ports are already numbers.
public struct SidecarPlan: Sendable, Equatable {
    /// The environment variable that holds `text`.
    public static let variable: String = "SERAI_POD"
    public static let initContainer: String = "serai-init"
    public static let proxyContainer: String = "serai-proxy"
    /// The user and the group of the sidecar. Its connections are not redirected.
    public static let proxyUID: Int = 5995
    /// The only directory that the two containers can write. It outlasts a restart of either. Applications don't see it.
    public static let folder: String = "/serai"
    public static let program: String = "/serai/serai"
    /// Only the sidecar has this directory. The kubelet replaces both of its files while the pod runs.
    public static let loginFolder: String = "/var/run/serai"
    public static let accountTokenFile: String = "/var/run/serai/token"
    public static let caFile: String = "/var/run/serai/ca.pem"
    public static let audience: String = "serai"
    public static let agentHTTPSPort: Int = 8501
    public static let agentGRPCPort: Int = 8503
    public static let inboundPort: Int = 20000
    public static let outboundPort: Int = 15001
    public static let adminPort: Int = 19000
    /// The sidecar serves `readyPath` and `probePath` here.
    public static let statusPort: Int = 20300
    public static let readyPath: String = "/ready"
    /// An index of `probes` follows.
    public static let probePath: String = "/probe/"

    public struct Upstream: Sendable, Equatable {
        public var name: String
        /// The proxy listens on this port of 127.0.0.1.
        public var port: Int
        public var isPreparedQuery: Bool = false
        /// Empty for the local one.
        public var datacenter: String = ""
        /// Empty for none.
        public var peer: String = ""

        public init(name: String, port: Int) {
            self.name = name
            self.port = port
        }
    }

    /// A probe of the application, which the sidecar runs for the kubelet. One that names a `host` stays with the kubelet.
    public struct Probe: Sendable, Equatable {
        public enum Kind: String, Sendable { case http, https, tcp, grpc }

        public var kind: Kind
        public var port: Int
        /// HTTP: the path and the query, with a leading slash.
        public var path: String = ""
        public var headers: [Header] = []
        /// gRPC: the service to ask about.
        public var service: String = ""
        public var timeoutSeconds: Int = 1

        public init(kind: Kind, port: Int) {
            self.kind = kind
            self.port = port
        }
    }

    public struct Header: Sendable, Equatable {
        public var name: String
        public var value: String

        public init(name: String, value: String) {
            self.name = name
            self.value = value
        }
    }

    /// The page for Prometheus. Its port is not redirected, so it needs no certificate.
    public struct Metrics: Sendable, Equatable {
        public var port: Int = 20200
        public var path: String = "/metrics"
        /// 0 leaves the application's metrics out.
        public var applicationPort: Int = 0
        public var applicationPath: String = "/metrics"

        public init() {}
    }

    public var service: String
    /// `HOST` or `HOST:PORT` of the agent's HTTPS API.
    public var agent: String
    public var authMethod: String
    /// The application's port. 0 for a pod that only makes calls.
    public var port: Int = 0
    /// `$POD_NAME` as a whole tag, or as a whole value of `meta`, stands for the pod's name.
    public var tags: [String] = []
    public var meta: [String: String] = [:]
    public var upstreams: [Upstream] = []
    public var probes: [Probe] = []
    public var isTransparent: Bool = false
    /// In transparent mode this includes `statusPort`.
    public var excludedInboundPorts: [Int] = []
    public var excludedOutboundPorts: [Int] = []
    public var excludedOutboundCIDRs: [String] = []
    public var excludedUIDs: [Int] = []
    public var metrics: Metrics?
    /// Makes the pod a mesh gateway, which other sites reach at this host. If it is empty, the gateway's Service tells.
    public var gatewayHost: String?

    public init(service: String, agent: String, authMethod: String) {
        self.service = service
        self.agent = agent
        self.authMethod = authMethod
    }
}

extension SidecarPlan {
    /// JSON without a `$`, because the kubelet expands `$(NAME)` and `$$` in a variable's value.
    public var text: String {
        var fields: [String: JSONValue] = [
            "service": .string(self.service), "agent": .string(self.agent), "authMethod": .string(self.authMethod),
            "port": JSONValue(integer: self.port), "tags": Manifest.texts(self.tags),
            "meta": JSONValue(texts: self.meta),
            "upstreams": .array(self.upstreams.map(\.json)), "probes": .array(self.probes.map(\.json)),
            "transparent": .bool(self.isTransparent),
            "excludedInboundPorts": .array(self.excludedInboundPorts.map(JSONValue.init(integer:))),
            "excludedOutboundPorts": .array(self.excludedOutboundPorts.map(JSONValue.init(integer:))),
            "excludedOutboundCIDRs": Manifest.texts(self.excludedOutboundCIDRs),
            "excludedUIDs": .array(self.excludedUIDs.map(JSONValue.init(integer:))),
        ]
        fields["metrics"] = self.metrics?.json
        fields["gatewayHost"] = self.gatewayHost.map(JSONValue.string)
        var bytes: [UInt8] = []
        for byte: UInt8 in JSONValue(fields).encoded() {
            if byte == UInt8(ascii: "$") { bytes.append(contentsOf: "\\u0024".utf8) } else { bytes.append(byte) }
        }
        return String(decoding: bytes, as: UTF8.self)
    }

    public init(text: String) throws(JSONError) {
        let json: JSONValue = try JSONValue.parse(text)
        guard let service: String = json["service"].text, let agent: String = json["agent"].text,
            let method: String = json["authMethod"].text
        else { throw JSONError("\(Self.variable) needs service, agent and authMethod") }
        self.init(service: service, agent: agent, authMethod: method)
        self.port = Manifest.int(json["port"]) ?? 0
        self.tags = json["tags"].elements.compactMap(\.text)
        self.meta = json["meta"].texts
        self.upstreams = json["upstreams"].elements.map(Upstream.init(json:))
        for probe: JSONValue in json["probes"].elements { self.probes.append(try Probe(json: probe)) }
        self.isTransparent = json["transparent"] == .bool(true)
        self.excludedInboundPorts = json["excludedInboundPorts"].elements.compactMap(Manifest.int)
        self.excludedOutboundPorts = json["excludedOutboundPorts"].elements.compactMap(Manifest.int)
        self.excludedOutboundCIDRs = json["excludedOutboundCIDRs"].elements.compactMap(\.text)
        self.excludedUIDs = json["excludedUIDs"].elements.compactMap(Manifest.int)
        if !json["metrics"].isNull { self.metrics = Metrics(json: json["metrics"]) }
        self.gatewayHost = json["gatewayHost"].text
    }
}

extension SidecarPlan.Metrics {
    fileprivate var json: JSONValue {
        JSONValue([
            "port": JSONValue(integer: self.port), "path": .string(self.path),
            "applicationPort": JSONValue(integer: self.applicationPort),
            "applicationPath": .string(self.applicationPath),
        ])
    }

    fileprivate init(json: JSONValue) {
        self.init()
        self.port = Manifest.int(json["port"]) ?? self.port
        self.path = json["path"].text ?? self.path
        self.applicationPort = Manifest.int(json["applicationPort"]) ?? 0
        self.applicationPath = json["applicationPath"].text ?? self.applicationPath
    }
}

extension SidecarPlan.Upstream {
    fileprivate var json: JSONValue {
        JSONValue([
            "name": .string(self.name), "port": JSONValue(integer: self.port), "query": .bool(self.isPreparedQuery),
            "datacenter": .string(self.datacenter), "peer": .string(self.peer),
        ])
    }

    fileprivate init(json: JSONValue) {
        self.init(name: json["name"].text ?? "", port: Manifest.int(json["port"]) ?? 0)
        self.isPreparedQuery = json["query"] == .bool(true)
        self.datacenter = json["datacenter"].text ?? ""
        self.peer = json["peer"].text ?? ""
    }
}

extension SidecarPlan.Probe {
    fileprivate var json: JSONValue {
        let headers: [JSONValue] = self.headers.map { Manifest.pair($0.name, $0.value) }
        return JSONValue([
            "kind": .string(self.kind.rawValue), "port": JSONValue(integer: self.port), "path": .string(self.path),
            "headers": .array(headers), "service": .string(self.service),
            "timeoutSeconds": JSONValue(integer: self.timeoutSeconds),
        ])
    }

    fileprivate init(json: JSONValue) throws(JSONError) {
        guard let kind = Kind(rawValue: json["kind"].text ?? "") else {
            throw JSONError("\(SidecarPlan.variable) has a probe of an unknown kind")
        }
        self.init(kind: kind, port: Manifest.int(json["port"]) ?? 0)
        self.path = json["path"].text ?? ""
        self.headers = json["headers"].elements.map(SidecarPlan.Header.init(json:))
        self.service = json["service"].text ?? ""
        self.timeoutSeconds = Manifest.int(json["timeoutSeconds"]) ?? 1
    }
}

extension SidecarPlan.Header {
    init(json: JSONValue) { self.init(name: json["name"].text ?? "", value: json["value"].text ?? "") }
}
