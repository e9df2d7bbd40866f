import FoundationEssentials

// Messages between agents and servers about the mesh's certificates, in JSON.

/// An agent's request for the leaf of one of its services.
public struct MeshSignRequest: Sendable, Codable {
    public var service: String
    /// A PKCS #10 request in DER.
    public var request: Data
    /// Host names and addresses, if the certificate is for the agent's own listeners. `service` is "" then.
    public var listenerNames: [String]?

    public init(service: String, request: [UInt8], listenerNames: [String]? = nil) {
        self.listenerNames = listenerNames
        self.service = service
        self.request = Data(request)
    }
}

public struct MeshSignAnswer: Sendable, Codable {
    public var leaf: MeshSignedLeaf
    /// The identity that the server has assigned to the service.
    public var identity: String
    /// The last log index that the server had applied.
    public var index: UInt64

    public init(leaf: MeshSignedLeaf, identity: String, index: UInt64) {
        self.leaf = leaf
        self.identity = identity
        self.index = index
    }
}

/// An agent's request for a certificate that one of its API gateways shows to clients.
public struct GatewayCertificateRequest: Sendable, Codable {
    /// The gateway's name in the catalog.
    public var gateway: String
    /// The name of the `inline-certificate`.
    public var name: String

    public init(gateway: String, name: String) {
        self.gateway = gateway
        self.name = name
    }
}

/// A gateway's certificate chain and key, both in PEM.
public struct GatewayCertificate: Sendable, Codable {
    public var chain: String
    public var key: String

    public init(chain: String, key: String) {
        self.chain = chain
        self.key = key
    }
}

extension UnixSeconds: Codable {}

public enum MeshWire {
    public static func encode(_ value: some Encodable) -> [UInt8] {
        (try? JSONEncoder().encode(value)).map { [UInt8]($0) } ?? []
    }

    /// Nil when the bytes are not a valid value.
    public static func decode<Value: Decodable>(_ type: Value.Type, _ bytes: some Sequence<UInt8>) -> Value? {
        try? JSONDecoder().decode(type, from: Data(bytes))
    }
}
