import Units

/// A machine in the catalog. Lookups by name ignore ASCII case.
public struct Node: Sendable, Equatable {
    /// A UUID of 36 characters, or "".
    public var id: String
    public var name: String
    public var address: String
    public var datacenter: String
    public var taggedAddresses: StringMap
    public var meta: StringMap
    public var createIndex: UInt64
    public var modifyIndex: UInt64

    public init(
        id: String = "", name: String, address: String = "", datacenter: String = "",
        taggedAddresses: StringMap = .empty, meta: StringMap = .empty, createIndex: UInt64 = 0, modifyIndex: UInt64 = 0
    ) {
        self.id = id
        self.name = name
        self.address = address
        self.datacenter = datacenter
        self.taggedAddresses = taggedAddresses
        self.meta = meta
        self.createIndex = createIndex
        self.modifyIndex = modifyIndex
    }
}

/// An address under a tag ("lan", "wan_ipv4"…).
public struct TaggedServiceAddress: Sendable, Equatable {
    public var tag: String
    public var address: String
    public var port: UInt32

    public init(tag: String, address: String, port: UInt32) {
        self.tag = tag
        self.address = address
        self.port = port
    }
}

/// One instance of a service on one node.
public struct ServiceInstance: Sendable, Equatable {
    public var node: String
    /// The id is unique on its node.
    public var id: String
    public var name: String
    public var kind: String
    /// The tags, in the order in which they were registered.
    public var tags: [String]
    /// "" when the node's address is used.
    public var address: String
    public var port: UInt32
    /// The addresses, in bytewise order of the tags.
    public var taggedAddresses: [TaggedServiceAddress]
    public var meta: StringMap
    public var weightPassing: UInt32
    public var weightWarning: UInt32
    public var enableTagOverride: Bool
    /// True if the node's agent was the last to write this row. That agent removes the row if it does not know it.
    public var isByAgent: Bool
    public var socketPath: String
    /// Canonical JSON; empty when the registration has no `Proxy` block.
    public var proxyJSON: [UInt8]
    /// Canonical JSON; empty when the registration has no `Connect` block.
    public var connectJSON: [UInt8]
    /// The JSON of a `Locality`; empty when the service has none.
    public var localityJSON: [UInt8]
    /// The JSON of a list of `ServicePort`; empty when the service has at most one port.
    public var portsJSON: [UInt8]
    public var createIndex: UInt64
    public var modifyIndex: UInt64

    public init(
        node: String, id: String, name: String, kind: String = "", tags: [String] = [], address: String = "",
        port: UInt32 = 0, taggedAddresses: [TaggedServiceAddress] = [], meta: StringMap = .empty,
        weightPassing: UInt32 = 1, weightWarning: UInt32 = 1, enableTagOverride: Bool = false, socketPath: String = "",
        proxyJSON: [UInt8] = [], connect: ConnectBlock = ConnectBlock([]), createIndex: UInt64 = 0,
        modifyIndex: UInt64 = 0
    ) {
        self.node = node
        self.id = id
        self.name = name
        self.kind = kind
        self.tags = tags
        self.address = address
        self.port = port
        self.taggedAddresses = taggedAddresses
        self.meta = meta
        self.weightPassing = weightPassing
        self.weightWarning = weightWarning
        self.enableTagOverride = enableTagOverride
        self.socketPath = socketPath
        self.proxyJSON = proxyJSON
        self.connectJSON = connect.connect
        self.localityJSON = connect.locality
        self.portsJSON = connect.ports
        self.isByAgent = connect.isByAgent
        self.createIndex = createIndex
        self.modifyIndex = modifyIndex
    }
}

/// The raw value is Consul's word.
public enum CheckStatus: String, Sendable, CaseIterable {
    case passing
    case warning
    case critical

    private static let passingKey = ByteKey(Array("passing".utf8))
    private static let warningKey = ByteKey(Array("warning".utf8))
    private static let criticalKey = ByteKey(Array("critical".utf8))

    /// The watch key that is touched when a check enters this status, leaves it, or changes while it has it. It starts
    /// with 0xFF, which no node name does, so it can't collide with one.
    var watchKey: ByteKey { ByteKey([0xFF] + self.key.bytes) }

    /// The key of this status in `checksByStatus`.
    var key: ByteKey {
        switch self {
        case .passing: Self.passingKey
        case .warning: Self.warningKey
        case .critical: Self.criticalKey
        }
    }
}

/// A check's result in the catalog. The check itself runs on its node's agent.
public struct HealthCheck: Sendable, Equatable {
    public var node: String
    /// The id is unique on its node.
    public var id: String
    public var name: String
    public var status: CheckStatus
    /// See `ServiceInstance.isByAgent`.
    public var isByAgent: Bool
    public var notes: String
    public var output: String
    /// "" for a check of the node itself.
    public var serviceID: String
    /// Copied from the service, like `serviceTags`.
    public var serviceName: String
    public var serviceTags: [String]
    public var type: String
    public var interval: String
    public var timeout: String
    /// Canonical JSON; empty when absent.
    public var definitionJSON: [UInt8]
    public var createIndex: UInt64
    public var modifyIndex: UInt64

    /// - Parameter definitionJSON: may be a `storedDefinition`.
    public init(
        node: String, id: String, name: String = "", status: CheckStatus = .critical, notes: String = "",
        output: String = "", serviceID: String = "", serviceName: String = "", serviceTags: [String] = [],
        type: String = "", interval: String = "", timeout: String = "", definitionJSON: [UInt8] = [],
        createIndex: UInt64 = 0, modifyIndex: UInt64 = 0
    ) {
        self.node = node
        self.id = id
        self.name = name
        self.status = status
        self.notes = notes
        self.output = output
        self.serviceID = serviceID
        self.serviceName = serviceName
        self.serviceTags = serviceTags
        self.type = type
        self.interval = interval
        self.timeout = timeout
        self.isByAgent = definitionJSON == ConnectBlock.agentOnly
        self.definitionJSON = self.isByAgent ? [] : definitionJSON
        self.createIndex = createIndex
        self.modifyIndex = modifyIndex
    }
}

/// A service's name with the tags of all its instances, in bytewise order and without duplicates.
public struct ServiceSummary: Sendable, Equatable {
    public var name: String
    public var tags: [String]

    public init(name: String, tags: [String]) {
        self.name = name
        self.tags = tags
    }
}

/// An instance with the node that it runs on (`/v1/catalog/service/:name`).
public struct CatalogInstance: Sendable, Equatable {
    public var node: Node
    public var service: ServiceInstance

    public init(node: Node, service: ServiceInstance) {
        self.node = node
        self.service = service
    }
}

/// A node with its services in order of their ids (`/v1/catalog/node/:node`).
public struct NodeServices: Sendable, Equatable {
    public var node: Node
    public var services: [ServiceInstance]

    public init(node: Node, services: [ServiceInstance]) {
        self.node = node
        self.services = services
    }
}

/// An instance with its node and the checks of both (`/v1/health/service/:name`).
public struct ServiceHealth: Sendable, Equatable {
    public var node: Node
    public var service: ServiceInstance
    /// The node's own checks first, then those of this instance; each group in order of the check ids.
    public var checks: [HealthCheck]

    public init(node: Node, service: ServiceInstance, checks: [HealthCheck]) {
        self.node = node
        self.service = service
        self.checks = checks
    }

    /// The worst status of all checks; passing when there are none.
    public var status: CheckStatus {
        if self.checks.contains(where: { $0.status == .critical }) { return .critical }
        return self.checks.contains { $0.status == .warning } ? .warning : .passing
    }
}

extension ServiceInstance {
    /// The four fields as they are stored and sent.
    public var connect: ConnectBlock {
        get {
            ConnectBlock(
                connect: self.connectJSON, locality: self.localityJSON, ports: self.portsJSON, isByAgent: self.isByAgent
            )
        }
        set {
            self.connectJSON = newValue.connect
            self.localityJSON = newValue.locality
            self.portsJSON = newValue.ports
            self.isByAgent = newValue.isByAgent
        }
    }
}

extension HealthCheck {
    /// The definition and the writer, as they are stored and sent. An agent's check has no definition.
    public var storedDefinition: [UInt8] { self.isByAgent ? ConnectBlock.agentOnly : self.definitionJSON }
}
