import ClusterAPI
import FoundationEssentials
import Registry
import Units

/// A secondary's request to its primary. Each message may gain optional fields.
public struct CopyRequest: Codable, Sendable {
    public enum Purpose: String, Codable, Sendable {
        /// Only the primary's present point.
        case point
        /// The difference to `base`. The request waits while there is none.
        case changes
        /// All records, for the log or for a preview.
        case whole, preview
    }

    public var purpose: Purpose
    /// No record is sent unless this is in the primary's past.
    public var base: CopyPoint?
    public var hasAccessControl: Bool
    /// As in the last page.
    public var next: CopyPage.Rest?
    /// The accessors of global tokens that the secondary has seen end. The primary deletes them.
    public var revoked: [String]?

    public init(_ purpose: Purpose, base: CopyPoint?, hasAccessControl: Bool) {
        (self.purpose, self.base, self.hasAccessControl) = (purpose, base, hasAccessControl)
    }
}

/// A part of one state of the primary's shared records, or of the difference to it.
public struct CopyPage: Codable, Sendable {
    public struct Rest: Codable, Sendable, Equatable {
        var transfer: UInt64
        var offset: Int
    }

    public var point: CopyPoint
    public var knowsBase: Bool
    /// True if the records that no page names are gone.
    public var isWhole: Bool = false
    /// The feature level that a cluster needs to obey these records.
    public var level: UInt32 = Registry.linksLevel
    /// True if the primary changes its past in one step. A mirror of Consul takes several, so equal records prove nothing there.
    public var isOriginal: Bool?
    /// How many of the request's `revoked` stay. Nil if the primary has not looked at them.
    public var keptTokens: Int?
    /// Why a mirror of Consul gets no changes now.
    public var stall: String?
    public var records: [SharedRecord] = []
    public var next: Rest?
}

/// The messages and the position are JSON.
enum CopyJSON {
    static func bytes(_ value: some Encodable) throws(ClusterError) -> [UInt8] {
        let encoder = JSONEncoder()
        encoder.outputFormatting = [.sortedKeys, .withoutEscapingSlashes]
        do { return [UInt8](try encoder.encode(value)) } catch {
            throw .refused(.failed, "a \(type(of: value)) can't be encoded")
        }
    }

    /// The decoder's error is left out, because it may quote a secret.
    static func value<Value: Decodable>(_ bytes: [UInt8]) throws(ClusterError) -> Value {
        do { return try JSONDecoder().decode(Value.self, from: Data(bytes)) } catch {
            throw .refused(.failed, "a \(Value.self) can't be read: upgrade the servers of both datacenters")
        }
    }
}
