/// The response of `GET /v1/operator/journal/history`.
public struct RecordHistory: Sendable, Codable {
    public struct Version: Sendable, Codable {
        /// A key has these three. Its value is in Base64, and nil if it is no longer known.
        public var Size: Int?
        public var Flags: UInt64?
        public var Value: String?
        /// Other records have their JSON, without secrets.
        public var Text: String?

        public init(Size: Int? = nil, Flags: UInt64? = nil, Value: String? = nil, Text: String? = nil) {
            (self.Size, self.Flags, self.Value, self.Text) = (Size, Flags, Value, Text)
        }
    }

    public struct Change: Sendable, Codable {
        public var Index: UInt64
        public var Time: String
        public var By: String
        public var ByName: String = ""
        public var Kind: RecordKind = .key
        public var Name: String = ""
        /// `created`, `changed` or `deleted`.
        public var Action: String = ""
        public var Before: Version?
        public var After: Version?
        public var Erased: Bool = false

        public init(Index: UInt64, Time: String, By: String) { (self.Index, self.Time, self.By) = (Index, Time, By) }
    }

    /// The newest first.
    public var Changes: [Change] = []
    /// True if there are older ones.
    public var More: Bool = false
    public var Missing: MissingValues?

    public init() {}
}
