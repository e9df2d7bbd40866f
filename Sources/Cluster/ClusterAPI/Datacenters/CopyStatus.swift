/// A secondary datacenter's copy of the shared records, as one server sees it. Its JSON is a part of the API.
public struct CopyStatus: Sendable, Equatable, Codable {
    public enum State: String, Sendable, Codable {
        /// It was equal to the primary's records within the last seconds.
        case current
        case behind
        /// It stays as it is until an operator accepts the primary's records.
        case held
    }

    public var state: State
    /// The primary's index of the last copied change.
    public var index: UInt64 = 0
    /// The time since it was last seen to be equal. Nil if this process has not seen that.
    public var ageMs: UInt64?
    /// Why it is held or behind. It may contain text from the other side.
    public var reason: String

    public init(_ state: State, reason: String = "") { (self.state, self.reason) = (state, reason) }

    private enum CodingKeys: String, CodingKey {
        case state = "State", index = "Index", ageMs = "AgeMs", reason = "Reason"
    }
}

/// How the shared records here would change if the primary's were accepted. Its JSON is the response of the API.
public struct CopyPreview: Sendable, Equatable, Codable {
    /// A number of records, with the names of the first ones.
    public struct Records: Sendable, Equatable, Codable {
        public var count: Int
        public var first: [String]

        public init<Record>(_ records: [Record], name: (Record) -> String) {
            (self.count, self.first) = (records.count, records.prefix(200).map(name))
        }

        public var lines: [String] {
            self.first + (self.count > self.first.count ? ["and \(self.count - self.first.count) more"] : [])
        }

        private enum CodingKeys: String, CodingKey { case count = "Count", first = "First" }
    }

    public var primary: String
    /// A `CopyPoint`: the state that was compared.
    public var point: String
    public var added: Records
    public var changed: Records
    public var removed: Records
    /// The accessors of the tokens that were revoked here, and would work again. Nil for none.
    public var revoked: [String]?

    public init(primary: String, point: String, added: Records, changed: Records, removed: Records) {
        (self.primary, self.point, self.added, self.changed, self.removed) = (primary, point, added, changed, removed)
    }

    private enum CodingKeys: String, CodingKey {
        case primary = "Primary", point = "Point", added = "Added", changed = "Changed", removed = "Removed"
        case revoked = "Revoked"
    }
}
