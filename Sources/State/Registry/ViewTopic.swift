import Units

/// The set of rows that a view follows: what one kind of query reads.
public enum ViewTopic: Sendable, Hashable {
    /// A service's instances, their nodes, and the checks of both. The name is in ASCII lower case.
    case service(ByteKey)
    /// A node, its services and all its checks. The name is in ASCII lower case.
    case node(ByteKey)
    /// Every node.
    case nodes
    /// Every service instance and every node.
    case services
    /// The checks in one status (nil for all), and every node.
    case checks(CheckStatus?)
    /// The keys with this prefix, and the tombstones below and above it.
    case keys(ByteKey)
    /// All documents of these kinds, at a single index.
    case documents(kinds: [String])
    /// A made-up instance for each catalog name of each service in the mesh. `Registry.meshNames` needs only these.
    case meshNames
    /// The proxies and native instances of a service, and all terminating gateways with their entries. Their nodes and checks
    /// are included. The name is in ASCII lower case.
    case meshService(ByteKey)
    /// The mesh gateways of any name, with their nodes and checks.
    case meshGateways
    /// A topic of the catalog at another `Place`, with that place's indexes.
    indirect case far(ViewTopic, datacenter: String)

    static let gatewayKind: String = "terminating-gateway"

    /// Servers send these without their secrets, so that an agent can execute them in an outage.
    public static let preparedQueries: ViewTopic = .documents("prepared-query")

    public static func meshService(named name: String) -> ViewTopic { .meshService(foldedKey(name)) }
    public static func service(named name: String) -> ViewTopic { .service(foldedKey(name)) }
    public static func node(named name: String) -> ViewTopic { .node(foldedKey(name)) }
    public static func documents(_ kinds: String...) -> ViewTopic { .documents(kinds: kinds) }
}

extension ViewTopic {
    /// The same rows in another datacenter. Nil and "" stand for this one.
    public func at(_ datacenter: String?) -> ViewTopic {
        guard let datacenter, !datacenter.isEmpty else { return self }
        return .far(self.local, datacenter: datacenter)
    }

    /// Nil for this one.
    public var datacenter: String? { if case .far(_, let name) = self { name } else { nil } }

    /// The topic as its own datacenter names it.
    public var local: ViewTopic { if case .far(let topic, _) = self { topic } else { self } }

    /// True if another datacenter may follow it.
    public var crossesLinks: Bool {
        switch self {
        case .service, .node, .nodes, .services, .checks, .meshNames, .meshService, .meshGateways: true
        case .keys, .documents, .far: false
        }
    }

    /// The watch keys that are touched when the topic may have changed.
    public var watch: [WatchKey] {
        switch self {
        case .service(let name): [WatchKey(table: .services, key: name)]
        case .node(let name):
            [
                WatchKey(table: .nodes, key: name),
                WatchKey(table: .services, key: servicesOnNodeWatchKey(String(decoding: name.bytes, as: UTF8.self))),
                WatchKey(table: .checks, key: name),
            ]
        case .nodes: [.all(.nodes)]
        case .services: [.all(.services), .all(.nodes)]
        case .checks: [.all(.checks), .all(.nodes)]
        case .keys(let prefix): [WatchKey(table: .kv, key: prefix, isPrefix: true)]
        case .documents(let kinds):
            Set(kinds).map { WatchKey(table: .documents, key: documentPrefix($0), isPrefix: true) }
                .sorted { $0.key < $1.key }
        case .meshNames: [WatchKey(table: .services, key: meshNamesWatchKey)]
        case .meshService: [.all(.services)] + ViewTopic.documents(Self.gatewayKind).watch
        case .meshGateways: [.all(.services)]
        case .far: []
        }
    }
}

// The encoding of topics in messages.
extension ViewTopic {
    public var kind: UInt32 {
        switch self {
        case .service: 1
        case .node: 2
        case .nodes: 3
        case .services: 4
        case .checks: 5
        case .keys: 6
        case .documents: 7
        case .meshNames: 8
        case .meshService: 9
        case .meshGateways: 10
        case .far(let topic, _): Self.farKinds.lowerBound + topic.kind
        }
    }

    public var key: [UInt8] {
        switch self {
        case .service(let name), .node(let name), .keys(let name), .meshService(let name): name.bytes
        case .nodes, .services, .meshNames, .meshGateways: []
        case .checks(let status): Array((status?.rawValue ?? "").utf8)
        case .documents(let kinds): Array(kinds.joined(separator: ",").utf8)
        // No text has this byte.
        case .far(let topic, let datacenter): Array(datacenter.utf8) + [UInt8.max] + topic.key
        }
    }

    /// Nil for topics that this version does not know, and for keys that are too long.
    public init?(kind: UInt32, key: [UInt8]) {
        // Servers keep thousands of topics in memory. For a longer key, the agent queries the server each time instead.
        if key.count > Self.longestKey { return nil }
        switch kind {
        case 1: self = .service(ByteKey(key))
        case 2: self = .node(ByteKey(key))
        case 3: self = .nodes
        case 4: self = .services
        case 5 where key.isEmpty: self = .checks(nil)
        case 5:
            guard let status = CheckStatus(rawValue: String(decoding: key, as: UTF8.self)) else { return nil }
            self = .checks(status)
        case 6: self = .keys(ByteKey(key))
        case 7:
            let kinds = String(decoding: key, as: UTF8.self)
                .split(separator: ",", omittingEmptySubsequences: false).map(String.init)
            guard kinds.count <= Self.mostKinds, kinds.allSatisfy(Document.isKind) else { return nil }
            self = .documents(kinds: kinds)
        case 8: self = .meshNames
        case 9: self = .meshService(ByteKey(key))
        case 10: self = .meshGateways
        case Self.farKinds:
            guard let end = key.firstIndex(of: .max),
                let topic = ViewTopic(kind: kind - Self.farKinds.lowerBound, key: Array(key[(end + 1)...])),
                topic.crossesLinks
            else { return nil }
            self = .far(topic, datacenter: String(decoding: key[..<end], as: UTF8.self))
        default: return nil
        }
    }

    private static let farKinds: Range<UInt32> = 64..<128
    private static let mostKinds = 64
    private static let longestKey = 4096
}
