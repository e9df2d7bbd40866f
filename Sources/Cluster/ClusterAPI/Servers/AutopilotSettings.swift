import FoundationEssentials
import Registry
import Units

/// The rules for managing servers (see Consul's API documentation, "Operator" and "Autopilot"). The cluster stores them in one
/// document. The settings in a server's configuration matter only for the first leader, which creates the document.
public struct AutopilotSettings: Sendable, Equatable, Codable {
    /// True to remove dead servers after others have replaced them.
    public var cleanupDeadServers = true
    /// A server is unhealthy if it has not answered the leader for longer than this. Zero means the default.
    public var lastContactThreshold = Self.standardContact
    /// A server is unhealthy if it is further behind than this number of entries. Zero means the default.
    public var maxTrailingLogs = Self.standardTrailing
    /// The minimum number of voters that must remain, even if some are dead.
    public var minQuorum: UInt64 = 0
    /// How long a replacement must have been healthy before the dead server is removed.
    public var serverStabilizationTime = Nanoseconds.seconds(10)
    // Only Consul's enterprise edition uses these. They are stored so that clients can read them.
    public var redundancyZoneTag = ""
    public var disableUpgradeMigration = false
    public var upgradeVersionTag = ""

    public static let standardContact = Nanoseconds.milliseconds(200)
    public static let standardTrailing: UInt64 = 250

    public init() {}

    public static let kind = "autopilot"
    public static let name = "configuration"

    /// Returns the current settings and their document. The document is nil before the first leader has written it.
    public static func stored(in registry: Registry) -> (settings: AutopilotSettings, document: Document?) {
        let document = registry.document(Self.kind, Self.name).value
        let settings = document.flatMap { $0.decoded(as: Self.self) }
        return (settings ?? AutopilotSettings(), document)
    }

    /// The settings as a document, which is how the cluster stores them.
    public var document: Document {
        let encoder = JSONEncoder()
        // Equal settings must have equal text, so that writing them again changes nothing.
        encoder.outputFormatting = .sortedKeys
        let json = (try? encoder.encode(self)).map { [UInt8]($0) } ?? []
        return Document(kind: Self.kind, name: Self.name, body: json)
    }
}

/// A duration is encoded as a number.
extension Nanoseconds: Codable {}
