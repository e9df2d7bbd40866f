/// What Serai makes of a state of Consul.
public struct ImportReport: Sendable, Equatable, Codable {
    /// Consul's index of that state.
    public var index: UInt64 = 0
    public var taken: [Count] = []
    public var leftOut: [Note] = []
    /// What is taken over, but needs a look.
    public var remarks: [Note] = []

    public struct Count: Sendable, Equatable, Codable {
        /// The kind, in the plural, such as `keys`.
        public var kind: String
        public var count: Int

        public init(_ kind: String, _ count: Int) { (self.kind, self.count) = (kind, count) }

        private enum CodingKeys: String, CodingKey {
            case kind = "Kind"
            case count = "Count"
        }
    }

    public struct Note: Sendable, Equatable, Codable {
        public var text: String
        /// Whom it concerns. May be empty.
        public var names: RestorePreview.Names = .init()

        private enum CodingKeys: String, CodingKey {
            case text = "Text"
            case names = "Names"
        }
    }

    public init() {}

    private enum CodingKeys: String, CodingKey {
        case index = "Index"
        case taken = "Taken"
        case leftOut = "LeftOut"
        case remarks = "Remarks"
    }
}

extension [ImportReport.Note] {
    private static var most: Int { 100 }

    /// Notes with the same text become one.
    public mutating func add(_ text: String, _ name: String? = nil) {
        var text: String = .init(text.prefix(600))
        if self.count >= Self.most, !self.contains(where: { $0.text == text }) { text = "For other reasons" }
        let place: Int = self.firstIndex { $0.text == text } ?? self.count
        if place == self.count { self.append(ImportReport.Note(text: text)) }
        if let name { self[place].names.add(name) }
    }
}
