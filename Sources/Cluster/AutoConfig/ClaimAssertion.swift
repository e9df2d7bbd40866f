import AccessPolicy
import Filter
import Units

/// One of `claim_assertions`: a selector in which `${node}` stands for the name that an agent asks for.
struct ClaimAssertion {
    /// The name belongs between each two of them.
    private let parts: [String]

    private static let mark: Character = "\u{0}"

    /// Throws for an unknown variable.
    init(_ text: String) throws(AccessRecordError) {
        // Consul has the last two for its Enterprise features.
        let values = ["node": String(Self.mark), "segment": "", "partition": "default"]
        let marked = try NameTemplate(text).filled { values[$0] }
        self.parts = marked.split(separator: Self.mark, omittingEmptySubsequences: false).map(String.init)
    }

    var namesNode: Bool { self.parts.count > 1 }

    /// The name is put in in lower case, as in Consul.
    /// - Parameter node: must be valid for a `NodeIdentity`. It then has no quote, space or bracket that would end its value.
    func selector(for node: String) -> String {
        let name = node.asciiLowercased
        var text = self.parts.first ?? ""
        for part in self.parts.dropFirst() {
            // In a pattern, the name `web.1` must not match the claim `web-1`.
            text += Self.endsInPattern(text) ? name.replacing(".", with: "[.]") : name
            text += part
        }
        return text
    }

    func filter(for node: String) throws(FilterError) -> RowFilter<ProvenIdentity> {
        try AuthMethodSettings.Kind.jwt.filter(self.selector(for: node))
    }

    /// True if the text ends within the value behind a `matches`.
    private static func endsInPattern(_ text: String) -> Bool {
        var quote: Character?
        var outside = ""
        for character in text {
            if let open = quote {
                if character == open { (quote, outside) = (nil, "") }
            } else if character == "\"" || character == "`" {
                quote = character
            } else {
                outside.append(character)
            }
        }
        let words = outside.split(whereSeparator: \.isWhitespace)
        let isInWord = quote == nil && outside.last?.isWhitespace == false
        return words.dropLast(isInWord ? 1 : 0).last == "matches"
    }
}
