import Cryptography
import EnvoyMessages
import EnvoyProtocol
import FoundationEssentials
import SwiftProtobuf

/// The resources of an ADS stream.
public enum ResourceType: Int, Sendable, CaseIterable, Comparable {
    case secret, cluster, endpoint, listener, route
    /// The settings of one filter (ECDS).
    case filter

    public static func < (left: ResourceType, right: ResourceType) -> Bool { left.rawValue < right.rawValue }

    /// Listeners and routes may rely on a filter, such as the one that checks tokens.
    static let inOrderOfSending: [ResourceType] = [.secret, .cluster, .endpoint, .filter, .listener, .route]

    private static let prefix = "type.googleapis.com/"

    /// The type URL in requests and in `Any`.
    public var url: String {
        switch self {
        case .secret: Self.prefix + EnvoySecret.protoMessageName
        case .cluster: Self.prefix + EnvoyCluster.protoMessageName
        case .endpoint: Self.prefix + EnvoyClusterLoadAssignment.protoMessageName
        case .listener: Self.prefix + EnvoyListener.protoMessageName
        case .route: Self.prefix + EnvoyRouteConfiguration.protoMessageName
        case .filter: Self.prefix + EnvoyTypedExtensionConfig.protoMessageName
        }
    }

    /// Nil for an unsupported type.
    public init?(url: String) {
        guard let type = Self.allCases.first(where: { $0.url == url }) else { return nil }
        self = type
    }

    /// True if a client that gives no names gets all resources of this type. Such a client removes resources that are
    /// no longer sent. Resources of the other types are requested by name.
    var isWildcard: Bool { self == .cluster || self == .listener }

    /// A name for people, such as `clusters`.
    public var name: String {
        switch self {
        case .secret: "secrets"
        case .cluster: "clusters"
        case .endpoint: "endpoints"
        case .listener: "listeners"
        case .route: "routes"
        case .filter: "filters"
        }
    }
}

/// A resource in its encoded form. It is encoded once, and all streams share it.
public struct EncodedResource: Sendable {
    public var name: String { self.message.name }
    /// Equal for equal contents, on every node: 32 hexadecimal digits of the SHA-256 hash.
    public var version: String { self.message.version }
    /// The clusters that a client needs before it can use this resource.
    public let clusters: [String]
    /// True for endpoints without an instance that accepts connections.
    var isEmptyList = false
    /// True for a secret whose certificate and key are files on the proxy's machine.
    var namesFiles = false
    /// True for a cluster that the proxy refuses until some files exist on its machine.
    var awaitsFiles: Bool = false
    /// True for a filter that only a stream with a valid token gets: it has a secret key, or is not about inbound calls.
    var needsValidToken: Bool = false
    /// True for a cluster whose addresses the proxy looks up.
    public var namesHosts: Bool = false
    /// The same resource without settings that the proxy or its machine may not allow. A client that refuses the normal
    /// form gets these in turn.
    public private(set) var plainer: [EncodedResource] = []
    /// The listener for an Envoy that must drain its chains at each deny. Empty if that is the same.
    var draining: [EncodedResource] = []
    /// The chains of a listener in the form that Envoy gets.
    var generations: ChainGenerations?
    public internal(set) var message: EnvoyResource

    public init(_ name: String, _ content: some Message, clusters: [String] = []) throws {
        self.init(name, any: try Google_Protobuf_Any(encoding: content), clusters: clusters)
    }

    public mutating func addPlainer(_ resource: EncodedResource?) {
        guard let resource, !([self] + self.plainer).contains(where: { $0.version == resource.version }) else { return }
        self.plainer.append(resource)
    }

    init(_ name: String, any: Google_Protobuf_Any, clusters: [String]) {
        var message = EnvoyResource()
        message.name = name
        message.version = Self.version(of: any.value)
        message.resource = any
        self.message = message
        self.clusters = clusters
    }

    fileprivate static func version(of bytes: Data) -> String {
        let digits = Array("0123456789abcdef".utf8)
        return String(
            decoding: SHA256.hash(bytes).bytes.prefix(16).flatMap { [digits[Int($0 >> 4)], digits[Int($0 & 15)]] },
            as: UTF8.self)
    }
}

/// All resources for one proxy.
public struct ResourceSet: Sendable {
    private var tables: [[String: EncodedResource]] = ResourceType.allCases.map { _ in [:] }

    public init() {}

    public subscript(type: ResourceType) -> [String: EncodedResource] {
        get { self.tables[type.rawValue] }
        set { self.tables[type.rawValue] = newValue }
    }

    public mutating func insert(_ type: ResourceType, _ resource: EncodedResource) {
        self[type][resource.name] = resource
    }
}

extension Message {
    /// Equal for equal contents.
    var shortHash: String {
        get throws { String(EncodedResource.version(of: try Google_Protobuf_Any(encoding: self).value).prefix(16)) }
    }
}
