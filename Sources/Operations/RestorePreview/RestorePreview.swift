/// What a restore would change. It is the answer of `POST /v1/snapshot/preview`.
package struct RestorePreview: Sendable, Equatable, Codable {
    package var index: UInt64
    /// When the backup was made, as in RFC 3339. Backups of versions up to 0.3.0 have only the time of their last write.
    package var time: String
    package var ageSeconds: UInt64
    /// Only the kinds with a difference.
    package var differences: [Difference]
    /// The secrets in the backup that the cluster's key does not open, by kind.
    package var unreadable: [Unreadable]
    package var ownToken: OwnToken
    package var meshCA: MeshCA
    /// Only for a backup of Consul.
    package var imported: ImportReport?

    package struct Difference: Sendable, Equatable, Codable {
        /// In the plural, such as `keys`.
        package var kind: String
        /// What only the present state has.
        package var lost = Names()
        /// What gets its old content back.
        package var reverted = Names()
        /// What only the backup has.
        package var returning = Names()

        private enum CodingKeys: String, CodingKey {
            case kind = "Kind"
            case lost = "Lost"
            case reverted = "Reverted"
            case returning = "Returning"
        }
    }

    package struct Unreadable: Sendable, Equatable, Codable {
        package var kind: String
        package var secrets = Names()

        private enum CodingKeys: String, CodingKey {
            case kind = "Kind"
            case secrets = "Secrets"
        }
    }

    /// A count, and the first names.
    package struct Names: Sendable, Equatable, Codable {
        package private(set) var count = 0
        package private(set) var first: [String] = []

        private static let shownMax = 20
        private static let lengthMax = 256

        package init() {}

        package mutating func add(_ name: @autoclosure () -> String) {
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
    package enum OwnToken: String, Sendable, Codable {
        /// The request has none, or access control is off.
        case unused
        case kept
        /// It stays, but without `acl:write`. So it can't restore another backup.
        case weakened
        case lost
    }

    package enum MeshCA: String, Sendable, Codable {
        case kept
        /// The backup has another active root.
        case replaced
        /// The backup has none that this cluster can use. The cluster makes a new one.
        case new
    }

    package var changesNothing: Bool { self.differences.isEmpty && self.unreadable.isEmpty && self.meshCA == .kept }

    private enum CodingKeys: String, CodingKey {
        case index = "Index"
        case time = "Time"
        case ageSeconds = "AgeSeconds"
        case differences = "Differences"
        case unreadable = "Unreadable"
        case ownToken = "OwnToken"
        case meshCA = "MeshCA"
        case imported = "Import"
    }
}
