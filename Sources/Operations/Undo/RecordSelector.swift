import Units

/// The kinds of records that people write. They are in the order in which they come back: later ones may refer to earlier ones.
public enum RecordKind: String, Sendable, CaseIterable, Codable {
    case policy, role
    case bindingRule = "binding-rule"
    case config, query, key
}

/// `KIND:NAME`, which chooses one record, or all below a prefix.
public struct RecordSelector: Sendable, Equatable {
    public struct Invalid: Error, Sendable, Equatable {
        public var text: String
    }

    /// The intentions for any destination. This star is a name, and marks no prefix.
    public static let wildcardEntry: String = "service-intentions/*"

    public let text: String
    public let kind: RecordKind
    /// The whole name, or its beginning. Only keys tell upper from lower case.
    public let name: ByteKey
    public let isPrefix: Bool

    /// A name is a prefix only if it says so. So `key:shop` does not choose `shopping/`.
    public init(_ text: String) throws(Invalid) {
        let bytes: [UInt8] = Array(text.utf8)
        let word: String = .init(decoding: bytes.prefix { $0 != UInt8(ascii: ":") }, as: UTF8.self)
        var name: [UInt8] = Array(bytes.dropFirst(word.utf8.count + 1))
        guard let kind = word == "intention" ? RecordKind.config : RecordKind(rawValue: word), !name.isEmpty else {
            let kinds: String = (RecordKind.allCases.map(\.rawValue) + ["intention"]).sorted().joined(separator: ", ")
            throw Invalid(text: "\"\(text.printable)\" is not KIND:NAME, such as key:shop/. The kinds are \(kinds)")
        }
        if word == "intention" { name = Array("service-intentions/".utf8) + name }
        let isWildcardEntry: Bool =
            kind == .config && String(decoding: name, as: UTF8.self).asciiLowercased == Self.wildcardEntry
        let hasStar: Bool = name.last == UInt8(ascii: "*") && !isWildcardEntry
        self.isPrefix = hasStar || name.last == UInt8(ascii: "/")
        if hasStar { name.removeLast() }
        (self.text, self.kind) = (text, kind)
        self.name = kind == .key ? ByteKey(name) : ByteKey(String(decoding: name, as: UTF8.self).asciiLowercased)
    }

    public init(_ kind: RecordKind, _ name: ByteKey, isPrefix: Bool) {
        (self.kind, self.name, self.isPrefix) = (kind, name, isPrefix)
        self.text = "\(kind.rawValue):\(name)\(isPrefix ? "*" : "")"
    }

    public func chooses(_ record: DocumentName) -> Bool {
        record.kind == self.kind
            && (self.isPrefix
                ? ByteKey(record.name.asciiLowercased).hasPrefix(self.name)
                : [record.name, record.id].contains { ByteKey($0.asciiLowercased) == self.name })
    }

    public func chooses(key: ArraySlice<UInt8>) -> Bool {
        self.kind == .key && (self.isPrefix || key.count == self.name.count) && key.starts(with: self.name.bytes)
    }

    /// A record that was renamed is chosen by both names.
    public func chooses(_ change: RecordChange) -> Bool {
        if case .key(let key, _, _) = change.subject { return self.chooses(key: key.bytes[...]) }
        return self.kind != .key && change.documents.contains { self.chooses($0) }
    }

    /// True if it may choose a key with this prefix.
    public func reaches(below prefix: ByteKey) -> Bool {
        self.kind == .key && (self.name.hasPrefix(prefix) || self.isPrefix && prefix.hasPrefix(self.name))
    }
}
