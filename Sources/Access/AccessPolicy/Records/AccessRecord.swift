import FoundationEssentials
import Registry

/// A token, policy or role. Each is a document in the format of `Codable`. New fields must be optional, because existing
/// documents do not contain them.
public protocol AccessRecord: Sendable, Equatable, Codable {
    static var kind: String { get }
    /// The document's name.
    var id: String { get set }
    /// The document's alias.
    var alias: String { get }
    /// Changes with the content: `Hash` in the API. Whoever writes the record sets it.
    var contentHash: String { get set }
    var createIndex: UInt64 { get set }
    var modifyIndex: UInt64 { get set }
    /// What the hash is made from.
    var hashedContent: Self { get }
    /// Takes over the alias of its document.
    mutating func adopt(alias: String)
}

extension AccessRecord {
    public var document: Document {
        Document(kind: Self.kind, name: self.id, alias: self.alias, body: Self.body(self))
    }

    /// Nil for a body that this version can't read.
    public init?(_ document: Document) {
        guard let record = document.decoded(as: Self.self) else { return nil }
        self = record
        self.id = document.name
        self.adopt(alias: document.alias)
        self.createIndex = document.createIndex
        self.modifyIndex = document.modifyIndex
    }

    /// The bytes from which to compute `contentHash`.
    public var hashedBytes: [UInt8] {
        var content = self.hashedContent
        content.contentHash = ""
        return Self.body(content)
    }

    public func adopt(alias: String) {}

    public var hashedContent: Self { self }

    private static func body(_ record: Self) -> [UInt8] {
        let encoder = JSONEncoder()
        encoder.outputFormatting = [.sortedKeys, .withoutEscapingSlashes]
        // Records contain only texts, whole numbers, flags and lists of them, so encoding can't fail.
        return [UInt8]((try? encoder.encode(record)) ?? Data())
    }
}

/// Ids that the program uses itself.
public enum ReservedID {
    /// Clients can't choose ids that begin with this.
    public static let prefix = "00000000-0000-0000-0000-0000000000"
    public static let globalManagement = prefix + "01"
    public static let globalReadOnly = prefix + "02"
    /// The accessor of the token that requests without a token use.
    public static let anonymous = prefix + "02"

    /// Throws if a client can't choose this id, in Consul's words.
    public static func check(_ id: String, _ field: String) throws(AccessRecordError) {
        if !isUUID(id) { throw AccessRecordError("Invalid Token: \(field) - not a valid UUID") }
        if id.lowercased().hasPrefix(self.prefix) {
            throw AccessRecordError("Invalid Token: \(field) - UUIDs with the prefix \"\(self.prefix)\" are reserved")
        }
    }

    public static func isUUID(_ text: String) -> Bool {
        let bytes = Array(text.utf8)
        return bytes.count == 36
            && bytes.indices.allSatisfy { place in
                let byte = bytes[place]
                if [8, 13, 18, 23].contains(place) { return byte == UInt8(ascii: "-") }
                return (UInt8(ascii: "0")...UInt8(ascii: "9")).contains(byte)
                    || (UInt8(ascii: "a")...UInt8(ascii: "f")).contains(byte | 0x20)
            }
    }
}
