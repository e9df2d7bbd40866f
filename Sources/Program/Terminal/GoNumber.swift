import ArgumentParser

/// Parses integers as Go's flags do (`strconv.ParseUint` with base 0): `16`, `0x10`, `0o20`, `020`, `0b1_0000`.
public enum GoNumber {
    /// Nil when the text is not a number, or has a sign.
    public static func parse(_ text: String) -> UInt64? {
        let lowered = text.lowercased()
        let radix = ["0x": 16, "0o": 8, "0b": 2][String(lowered.prefix(2))]
        var groups = lowered.dropFirst(radix == nil ? 0 : 2).split(separator: "_", omittingEmptySubsequences: false)
        // Go also allows an underscore after the prefix: `0x_ff`.
        if radix != nil, groups.count > 1, groups[0].isEmpty { groups.removeFirst() }
        guard groups.allSatisfy({ !$0.isEmpty && $0.allSatisfy(\.isHexDigit) }) else { return nil }
        return UInt64(groups.joined(separator: ""), radix: radix ?? (lowered.hasPrefix("0") ? 8 : 10))
    }

    /// For use as the `transform` of an option.
    public static func unsigned(_ text: String) throws -> UInt64 {
        guard let number = self.parse(text) else { throw ValidationError("it is not a whole number") }
        return number
    }

    public static func signed(_ text: String) throws -> Int {
        let size = text.hasPrefix("-") || text.hasPrefix("+") ? String(text.dropFirst()) : text
        guard let number = self.parse(size).flatMap({ Int(exactly: $0) }) else {
            throw ValidationError("it is not a whole number")
        }
        return text.hasPrefix("-") ? -number : number
    }
}
