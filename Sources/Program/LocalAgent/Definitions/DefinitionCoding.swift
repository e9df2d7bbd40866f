import APIModel
import FoundationEssentials

/// A registered service on disk.
struct StoredService: Codable {
    var definition: StoredDefinition<ServiceDefinition>
    /// The service that this sidecar belongs to. "" if this is not a sidecar.
    var parent: String
    /// True if the service comes from a configuration file, false if it comes from the API.
    var configured: Bool
}

/// A registered check on disk.
struct StoredCheck: Codable {
    var definition: StoredDefinition<CheckDefinition>
    var configured: Bool
}

/// A TTL check's last report on disk.
struct StoredCheckState: Codable, Equatable {
    var status: String
    var output: String
    /// Nanoseconds since 1970.
    var expiresAt: UInt64
}

/// A deregistration that the catalog may not know yet.
struct StoredRemoval: Codable, Equatable {
    var isService: Bool
    var id: String
    /// The name of the removed row's service; "" for a check of the node. Older versions did not store it.
    var owner: String?
    /// True if the catalog's row may belong to another owner.
    var isDoubted: Bool?
}

enum StoredCoding {
    static func encode(_ value: some Encodable) throws -> [UInt8] {
        let encoder = JSONEncoder()
        encoder.outputFormatting = .sortedKeys
        return Array(try encoder.encode(value))
    }

    static func decode<Value: Decodable>(_ type: Value.Type, from bytes: [UInt8]) throws -> Value {
        try JSONDecoder().decode(type, from: Data(bytes))
    }
}
