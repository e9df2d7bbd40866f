/// The ordinary writes that bring records back. The client sends them in this order, with its own token.
public struct UndoPlan: Sendable, Equatable, Codable {
    public struct Change: Sendable, Equatable, Codable {
        public var Kind: RecordKind
        public var Name: String
        /// The present content; nil if the record is missing. A key shows only its size and flags, because it may be a secret.
        public var Before: String?
        /// Nil if the record is deleted.
        public var After: String?
        /// The values of a key, if they were asked for and are short texts.
        public var ValueBefore: String?
        public var ValueAfter: String?
        /// The further effect of the write.
        public var Effect: String?
    }

    public struct Omission: Sendable, Equatable, Codable {
        public var Kind: RecordKind
        public var Name: String
        public var Reason: String

        public init(Kind: RecordKind, Name: String, Reason: String) {
            (self.Kind, self.Name, self.Reason) = (Kind, Name, Reason)
        }
    }

    /// It makes all of its changes or none. It has failed unless it gets 200, with another body than `false`.
    public struct Write: Sendable, Equatable, Codable {
        public var Method: String
        /// With its query.
        public var Path: String
        /// In Base64.
        public var Body: String
        public var Changes: [Change]
    }

    public var Writes: [Write] = []
    /// The records that have other content now, and keep it.
    public var Conflicts: [Change] = []
    /// The records that can't come back.
    public var Skipped: [Omission] = []
    /// The number of records that are already as wanted.
    public var Unchanged: Int = 0
    /// Warnings about the source of the records.
    public var Warnings: [String] = []
    public var Missing: MissingValues?
    /// The beginning of the chosen time. A second run needs it in place of a duration.
    public var Since: String?

    public init() {}
}

/// Old values that the journal may lack.
public struct MissingValues: Sendable, Equatable, Codable {
    /// The journal has all later ones.
    public var Until: String
    public var Reason: String
    /// The newest scheduled backup from before the chosen changes.
    public var Backup: String?

    public init(Until: String, Reason: String) { (self.Until, self.Reason) = (Until, Reason) }
}
