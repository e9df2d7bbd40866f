import JSON
import Units

/// A line of the audit file as a reader needs it: its place in the chain, and whether its hash is right.
struct AuditLine: Sendable, Equatable {
    var number: UInt64
    var previous: String
    /// The hash that the line names.
    var hash: String
    /// False if the line has another hash than it names, so somebody changed it.
    var isIntact: Bool
    /// The rest of the line.
    var fields: [String: JSONValue]

    private static let previousMark = Array(",\"previous\":\"".utf8)
    private static let hashMark = Array("\",\"hash\":\"".utf8)
    private static let hashCount = 64
    /// The length of everything from the previous line's hash on.
    private static let endCount = previousMark.count + hashCount + hashMark.count + hashCount + 2

    /// Nil if this is no line of an audit file, or not a whole one.
    /// - Parameter bytes: the line without its newline.
    init?(_ bytes: ArraySlice<UInt8>) {
        guard bytes.count > Self.endCount, bytes.count < AuditChain.lineMax, bytes.suffix(2).elementsEqual("\"}".utf8)
        else { return nil }
        var end = bytes.suffix(Self.endCount)
        func take(_ count: Int) -> ArraySlice<UInt8> {
            defer { end = end.dropFirst(count) }
            return end.prefix(count)
        }
        guard take(Self.previousMark.count).elementsEqual(Self.previousMark),
            let previous = Self.hash(take(Self.hashCount)),
            take(Self.hashMark.count).elementsEqual(Self.hashMark), let hash = Self.hash(take(Self.hashCount)),
            case .success(let value) = Self.parse(bytes), let number = value.fields["number"]?.integer, number > 0
        else { return nil }
        self.number = UInt64(number)
        self.previous = previous
        self.hash = hash
        // The quote belongs to the field before.
        let hashed = bytes.dropLast(Self.hashMark.count - 1 + Self.hashCount + 2)
        self.isIntact = AuditChain.hash(of: hashed) == hash
        self.fields = value.fields
    }

    private static func parse(_ bytes: ArraySlice<UInt8>) -> Result<JSONValue, JSONError> {
        Result { () throws(JSONError) in try JSONValue.parse(Array(bytes), maximumDepth: 2) }
    }

    private static func hash(_ bytes: ArraySlice<UInt8>) -> String? {
        let isHash = bytes.count == self.hashCount && bytes.allSatisfy { hexDigit($0) != nil }
        return isHash ? String(decoding: bytes, as: UTF8.self) : nil
    }

    var time: String { self.fields["time"]?.text ?? "" }
    var event: String { self.fields["event"]?.text ?? "" }
    /// The length of the incomplete line before this one, for the event `opened`.
    var torn: Int { Int(self.fields["torn"]?.integer ?? 0) }
    /// The number of lines that could not be written, for the event `missing`.
    var missing: UInt64 { self.event == "missing" ? UInt64(max(0, self.fields["count"]?.integer ?? 0)) : 0 }
}
