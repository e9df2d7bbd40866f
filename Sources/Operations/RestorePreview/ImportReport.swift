/// What Serai makes of a state of Consul.
package struct ImportReport: Sendable, Equatable, Codable {
    /// Consul's index of that state.
    package var index: UInt64 = 0
    package var taken: [Count] = []
    package var leftOut: [Note] = []
    /// What is taken over, but needs a look.
    package var remarks: [Note] = []

    package struct Count: Sendable, Equatable, Codable {
        /// In the plural, such as `keys`.
        package var kind: String
        package var count: Int

        package init(_ kind: String, _ count: Int) { (self.kind, self.count) = (kind, count) }

        private enum CodingKeys: String, CodingKey {
            case kind = "Kind"
            case count = "Count"
        }
    }

    package struct Note: Sendable, Equatable, Codable {
        package var text: String
        /// Whom it concerns. May be empty.
        package var names: RestorePreview.Names = RestorePreview.Names()

        private enum CodingKeys: String, CodingKey {
            case text = "Text"
            case names = "Names"
        }
    }

    package init() {}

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
    package mutating func add(_ text: String, _ name: String? = nil) {
        var text: String = String(text.prefix(600))
        if self.count >= Self.most, !self.contains(where: { $0.text == text }) { text = "For other reasons" }
        let place: Int = self.firstIndex { $0.text == text } ?? self.count
        if place == self.count { self.append(ImportReport.Note(text: text)) }
        if let name { self[place].names.add(name) }
    }
}
