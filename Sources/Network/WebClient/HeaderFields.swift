/// The header fields of a message in their original order. Lookups ignore the case of names.
public struct HeaderFields: Sendable, Equatable {
    public struct Field: Sendable, Equatable {
        public var name: String
        public var value: String
    }

    public private(set) var all: [Field] = []

    public init() {}

    public init(_ fields: KeyValuePairs<String, String>) {
        self.all = fields.map { Field(name: $0.key, value: $0.value) }
    }

    public mutating func add(name: String, value: String) { self.all.append(Field(name: name, value: value)) }

    public mutating func remove(name: String) { self.all.removeAll { Self.isSame($0.name, name) } }

    public mutating func replaceOrAdd(name: String, value: String) {
        self.remove(name: name)
        self.add(name: name, value: value)
    }

    public func contains(name: String) -> Bool { self.all.contains { Self.isSame($0.name, name) } }

    public func first(name: String) -> String? { self.all.first { Self.isSame($0.name, name) }?.value }

    public subscript(name: String) -> [String] { self.all.filter { Self.isSame($0.name, name) }.map(\.value) }

    /// Appends a continuation line to the previous field.
    mutating func continueLast(_ text: String) {
        guard !self.all.isEmpty else { return }
        let last = self.all.count - 1
        if !self.all[last].value.isEmpty, !text.isEmpty { self.all[last].value += " " }
        self.all[last].value += text
    }

    private static func isSame(_ one: String, _ other: String) -> Bool {
        let (one, other) = (one.utf8, other.utf8)
        return one.count == other.count && zip(one, other).allSatisfy { $0.lowercasedASCII == $1.lowercasedASCII }
    }
}

extension UInt8 {
    var lowercasedASCII: UInt8 { (65...90).contains(self) ? self | 0x20 : self }

    /// A space, a tab, or a carriage return at the end of a line.
    var isBlank: Bool { self == 0x20 || self == 0x09 || self == 0x0D }

    /// RFC 9110 §5.6.2.
    var isTokenByte: Bool {
        switch self {
        case 0x30...0x39, 0x41...0x5A, 0x61...0x7A: true
        default: "!#$%&'*+-.^_`|~".utf8.contains(self)
        }
    }
}
