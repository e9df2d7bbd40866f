import JSON

// Servers compare hashes of the stored bytes. So the order of the fields and their traits `always` and
// `storedAsWritten` must stay as they are.

/// The `Proxy` of a service's registration (see Consul's documentation, "Service mesh proxy configuration reference").
public struct ProxyBlock: APIObject {
    public var destinationServiceName = ""
    /// The one instance that the proxy stands before.
    public var destinationServiceID = ""
    public var localServiceAddress = ""
    public var localServicePort = 0
    public var localServicePorts: [NamedPort] = []
    public var localServiceSocketPath = ""
    /// `direct` or `transparent`. "" leaves it to the config entries.
    public var mode = ""
    public var transparentProxy = TransparentProxy()
    public var config: [String: JSONValue] = [:]
    public var upstreams: [Upstream] = []
    public var meshGateway = MeshGateway()
    public var expose = Expose()

    public init() {}

    /// Reads what the catalog or an agent has stored. The block is empty if the bytes are not JSON.
    public init(stored: [UInt8]) {
        if let json = try? JSONValue.parse(stored) { self.init(json: json) } else { self.init() }
    }

    // Constants for `JSONScan`: servers look for these two fields in every registration of a sidecar.
    @inlinable public static var destinationServiceNameKey: StaticString { "DestinationServiceName" }
    @inlinable public static var destinationServiceIDKey: StaticString { "DestinationServiceID" }

    public static let goType = "structs.ConnectProxyConfig"
    public static let fields: [APIField<Self>] = [
        .text("\(Self.destinationServiceNameKey)", \.destinationServiceName),
        .text("\(Self.destinationServiceIDKey)", \.destinationServiceID),
        .text("LocalServiceAddress", \.localServiceAddress),
        .integer("LocalServicePort", \.localServicePort),
        .objects("LocalServicePorts", \.localServicePorts),
        .text("LocalServiceSocketPath", \.localServiceSocketPath),
        .text("Mode", \.mode, .always, .notInAgentAPI),
        .object("TransparentProxy", \.transparentProxy),
        .settings("Config", \.config),
        .objects("Upstreams", \.upstreams),
        .object("MeshGateway", \.meshGateway, .always),
        .object("Expose", \.expose, .always),
    ]
}

extension ProxyBlock {
    /// A service that the proxy's own service calls, and where the proxy listens for these calls.
    public struct Upstream: APIObject {
        /// `service` or `prepared_query`. "" means `service`.
        public var destinationType = ""
        public var destinationNamespace = ""
        public var destinationPartition = ""
        public var destinationPeer = ""
        public var destinationName = ""
        /// The name of one of the service's ports. "" means the default port.
        public var destinationPort = ""
        /// "" means this datacenter.
        public var datacenter = ""
        public var localBindAddress = ""
        public var localBindPort = 0
        public var localBindSocketPath = ""
        /// In octal digits.
        public var localBindSocketMode = ""
        public var config: [String: JSONValue] = [:]
        public var meshGateway = MeshGateway()

        public init() {}

        public var isPreparedQuery: Bool { self.destinationType == "prepared_query" }

        public static let goType = "structs.Upstream"
        public static let fields: [APIField<Self>] = [
            .text("DestinationType", \.destinationType, .always),
            .text("DestinationNamespace", \.destinationNamespace, .unchecked),
            .text("DestinationPartition", \.destinationPartition, .unchecked),
            .text("DestinationPeer", \.destinationPeer, .unchecked),
            .text("DestinationName", \.destinationName, .always),
            .text("DestinationPort", \.destinationPort),
            .text("Datacenter", \.datacenter, .always, .notInAgentAPI),
            .text("LocalBindAddress", \.localBindAddress),
            .integer("LocalBindPort", \.localBindPort),
            .text("LocalBindSocketPath", \.localBindSocketPath),
            .text("LocalBindSocketMode", \.localBindSocketMode),
            .settings("Config", \.config, .always, .notInAgentAPI),
            .object("MeshGateway", \.meshGateway, .always, .storedAsWritten),
        ]
    }

    /// A port of the service that callers can name.
    public struct NamedPort: APIObject {
        public var name = ""
        public var port = 0

        public init() {}
        public init(name: String, port: Int) { (self.name, self.port) = (name, port) }

        public static let goType = "structs.ServicePort"
        public static let fields: [APIField<Self>] = [.text("Name", \.name), .integer("Port", \.port)]
    }

    public struct TransparentProxy: APIObject {
        /// Where the proxy expects redirected connections.
        public var outboundListenerPort = 0
        /// True if callers may reach an instance at its own address.
        public var dialedDirectly = false

        public init() {}

        public static let goType = "structs.TransparentProxyConfig"
        public static let fields: [APIField<Self>] = [
            .integer("OutboundListenerPort", \.outboundListenerPort),
            .flag("DialedDirectly", \.dialedDirectly),
        ]
    }

    public struct MeshGateway: APIObject {
        public var mode = ""

        public init() {}

        public var isWanted: Bool { !["", "none"].contains(self.mode) }

        public static let goType = "structs.MeshGatewayConfig"
        public static let fields: [APIField<Self>] = [.text("Mode", \.mode)]
    }

    /// The paths and checks that clients may reach without a certificate.
    public struct Expose: APIObject {
        public var checks = false
        public var paths: [ExposedPath] = []

        public init() {}

        public static let goType = "structs.ExposeConfig"
        public static let fields: [APIField<Self>] = [.flag("Checks", \.checks), .objects("Paths", \.paths)]
    }

    public struct ExposedPath: APIObject {
        public var listenerPort = 0
        public var path = ""
        public var localPathPort = 0
        public var `protocol` = ""
        public var parsedFromCheck = false

        public init() {}

        public static let goType = "structs.ExposePath"
        public static let fields: [APIField<Self>] = [
            .integer("ListenerPort", \.listenerPort),
            .text("Path", \.path),
            .integer("LocalPathPort", \.localPathPort),
            .text("Protocol", \.protocol),
            .flag("ParsedFromCheck", \.parsedFromCheck, .always, .notInFiles),
        ]
    }
}
