/// What a restore would change. It is the answer of `POST /v1/snapshot/preview`.
public struct RestorePreview: Sendable, Equatable, Codable {
    public var index: UInt64
    /// When the backup was made, as in RFC 3339. Backups of versions up to 0.3.0 have only the time of their last write.
    public var time: String
    public var ageSeconds: UInt64
    /// The differences. Kinds without one are left out.
    public var differences: [Difference]
    /// The secrets in the backup that the cluster's key does not open, by kind.
    public var unreadable: [Unreadable]
    public var ownToken: OwnToken
    public var meshCA: MeshCA
    /// The report of the import. Only a backup of Consul has one.
    public var imported: ImportReport?
    /// The datacenter of the backup. Nil if it is this one, or unknown.
    public var otherDatacenter: String?

    public struct Difference: Sendable, Equatable, Codable {
        /// The kind, in the plural, such as `keys`.
        public var kind: String
        /// What only the present state has.
        public var lost = Names()
        /// What gets its old content back.
        public var reverted = Names()
        /// What only the backup has.
        public var returning = Names()

        private enum CodingKeys: String, CodingKey {
            case kind = "Kind"
            case lost = "Lost"
            case reverted = "Reverted"
            case returning = "Returning"
        }
    }

    public struct Unreadable: Sendable, Equatable, Codable {
        public var kind: String
        public var secrets = Names()

        private enum CodingKeys: String, CodingKey {
            case kind = "Kind"
            case secrets = "Secrets"
        }
    }

    /// A count, and the first names.
    public struct Names: Sendable, Equatable, Codable {
        public private(set) var count = 0
        public private(set) var first: [String] = []

        private static let shownMax = 20
        private static let lengthMax = 256

        public init() {}

        public mutating func add(_ name: @autoclosure () -> String) {
            self.count += 1
            if self.first.count == Self.shownMax { return }
            let name = name().unicodeScalars
            self.first.append(String(name.prefix(Self.lengthMax)) + (name.count > Self.lengthMax ? "…" : ""))
        }

        private enum CodingKeys: String, CodingKey {
            case count = "Count"
            case first = "First"
        }
    }

    /// What becomes of the token that asks.
    public enum OwnToken: String, Sendable, Codable {
        /// The request has none, or access control is off.
        case unused
        case kept
        /// The token stays, but without `acl:write`. So it can't restore another backup.
        case weakened
        case lost
    }

    public enum MeshCA: String, Sendable, Codable {
        case kept
        /// The backup has another active root.
        case replaced
        /// The backup has none that this cluster can use. The cluster makes a new one.
        case new
    }

    public var changesNothing: Bool { self.differences.isEmpty && self.unreadable.isEmpty && self.meshCA == .kept }

    private enum CodingKeys: String, CodingKey {
        case index = "Index"
        case time = "Time"
        case ageSeconds = "AgeSeconds"
        case differences = "Differences"
        case unreadable = "Unreadable"
        case ownToken = "OwnToken"
        case meshCA = "MeshCA"
        case imported = "Import"
        case otherDatacenter = "OtherDatacenter"
    }
}
