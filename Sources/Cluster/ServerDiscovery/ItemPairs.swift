/// The `key=value key="a value"` of an item, in the syntax of go-discover. Each part can be a secret, even a key: a secret
/// that lacks its quotes falls into pieces.
struct ItemPairs {
    private var values: [String: String] = [:]

    init(_ text: String) throws(DiscoveryError) {
        var rest = text.unicodeScalars[...]
        while Self.skipSpace(&rest) {
            let place = "pair \(self.values.count + 1) of an item"
            let advice = "write key=value, and put a value with spaces or = into double quotes"
            guard let key = try Self.word(&rest, place), Self.skipSpace(&rest), rest.popFirst() == "=",
                Self.skipSpace(&rest), let value = try Self.word(&rest, place), rest.first != "="
            else { throw DiscoveryError("\(place) can't be read: \(advice)") }
            if self.values.updateValue(value, forKey: key) != nil {
                throw DiscoveryError("an item has \(Self.shown(key) ?? "a key") twice")
            }
        }
    }

    /// Nil for a key that is missing or empty.
    mutating func take(_ key: String) -> String? {
        self.values.removeValue(forKey: key).flatMap { $0.isEmpty ? nil : $0 }
    }

    /// The keys that nobody has taken, for messages.
    var unusedKeys: [String] { self.values.keys.sorted().map { Self.shown($0) ?? "an unknown key" } }

    /// Nil unless the text looks like the name of a key or of a provider.
    static func shown(_ text: String) -> String? {
        let isName = text.utf8.count <= 24 && text.utf8.allSatisfy { (0x61...0x7A).contains($0) || $0 == 0x5F }
        return isName || text == "k8s" ? text : nil
    }

    /// Returns false at the end of the text.
    private static func skipSpace(_ rest: inout Substring.UnicodeScalarView) -> Bool {
        rest = rest.drop(while: \.properties.isWhitespace)
        return !rest.isEmpty
    }

    /// Nil if there is none.
    private static func word(_ rest: inout Substring.UnicodeScalarView, _ place: String) throws(DiscoveryError)
        -> String?
    {
        guard rest.first == "\"" else {
            let word = rest.prefix { $0 != "=" && !$0.properties.isWhitespace }
            rest = rest[word.endIndex...]
            return word.isEmpty ? nil : String(Substring(word))
        }
        rest.removeFirst()
        var word = ""
        while let scalar = rest.popFirst() {
            if scalar == "\"" { return word }
            guard let meant = scalar == "\\" ? Self.escaped(&rest) : scalar else {
                throw DiscoveryError("\(place) has an unknown escape: write \\\\ for a backslash")
            }
            word.unicodeScalars.append(meant)
        }
        throw DiscoveryError("\(place) lacks its closing quote")
    }

    /// Reads what follows a backslash. These are Go's escapes of the characters that a value can have.
    private static func escaped(_ rest: inout Substring.UnicodeScalarView) -> Unicode.Scalar? {
        let count: Int
        switch rest.popFirst() {
        case "\\": return "\\"
        case "\"": return "\""
        case "n": return "\n"
        case "r": return "\r"
        case "t": return "\t"
        case "x": count = 2
        case "u": count = 4
        case "U": count = 8
        default: return nil
        }
        let digits = rest.prefix(count)
        rest = rest[digits.endIndex...]
        guard digits.count == count, digits.allSatisfy(\.properties.isASCIIHexDigit) else { return nil }
        return UInt32(Substring(digits), radix: 16).flatMap { Unicode.Scalar($0) }
    }
}
