import Units

/// A small named JSON document that the cluster stores: a prepared query, a setting, a node's coordinate. The registry
/// does not interpret the content. The module that owns the document's kind defines it.
public struct Document: Sendable, Equatable {
    /// Letters, digits and hyphens; 64 bytes at most.
    public var kind: String
    /// The name is unique within the kind.
    public var name: String
    /// A second name for lookups, unique within the kind; "" for none.
    public var alias: String
    /// The session or node that the document belongs to.
    public var owner: Owner
    public var body: [UInt8]
    public var createIndex: UInt64
    public var modifyIndex: UInt64

    /// Deleting the owner deletes the document.
    public enum Owner: Sendable, Equatable {
        case nobody
        case session(String)
        case node(String)
    }

    public init(
        kind: String, name: String, alias: String = "", owner: Owner = .nobody, body: [UInt8], createIndex: UInt64 = 0,
        modifyIndex: UInt64 = 0
    ) {
        self.kind = kind
        self.name = name
        self.alias = alias
        self.owner = owner
        self.body = body
        self.createIndex = createIndex
        self.modifyIndex = modifyIndex
    }

    /// The largest body, in bytes.
    public static let largestBody = 512 * 1024

    /// Nil for a body that may be stored. The state keeps the text, so it must never change.
    public static func refusal(ofSize bytes: Int) -> String? {
        bytes <= self.largestBody ? nil : "\(bytes) bytes are more than a document may have: \(self.largestBody)"
    }

    static func isKind(_ text: String) -> Bool {
        !text.isEmpty && text.utf8.count <= 64
            && text.utf8.allSatisfy { $0 == 0x2D || (0x30...0x39).contains($0) || (0x61...0x7A).contains($0 | 0x20) }
    }
}

/// How to change a document.
public enum DocumentChange: Sendable, Equatable {
    /// Leaves the document unchanged.
    case keep
    /// Writes this document, which replaces the old one.
    case put(Document)
    case delete
}

extension Document: CanonicalRow {
    func write<Sink: RowSink>(to sink: inout Sink) {
        self.writeHead(to: &sink)
        sink.bytes(self.body)
    }

    private func writeHead<Sink: RowSink>(to sink: inout Sink) {
        sink.text(self.kind)
        sink.text(self.name)
        sink.text(self.alias)
        switch self.owner {
        case .nobody: sink.number(0)
        case .session(let id):
            sink.number(1)
            sink.text(id)
        case .node(let name):
            sink.number(2)
            sink.text(name)
        }
        sink.number(self.createIndex)
        sink.number(self.modifyIndex)
    }

    var head: [UInt8] {
        var writer = RowWriter()
        self.writeHead(to: &writer)
        return writer.output
    }

    /// A document whose body is still empty.
    init(head: [UInt8]) throws(RegistryError) {
        var reader = RowReader(head)
        let (kind, name, alias) = (try reader.text(), try reader.text(), try reader.text())
        let owner: Owner
        switch try reader.number() {
        case 0: owner = .nobody
        case 1: owner = .session(try reader.text())
        case 2: owner = .node(try reader.text())
        case let other: throw .badRow("a document's owner of kind \(other)")
        }
        self.init(
            kind: kind, name: name, alias: alias, owner: owner, body: [], createIndex: try reader.number(),
            modifyIndex: try reader.number())
        guard reader.isAtEnd else { throw .badRow("bytes after the end of a document's head") }
    }
}

/// Keys sort by kind, then by name, so that all documents of a kind are adjacent.
func documentKey(_ kind: String, _ name: String) -> ByteKey {
    var key = CompositeKey()
    key.exact(kind)
    key.rest(ByteKey(name))
    return key.key
}

func documentPrefix(_ kind: String) -> ByteKey { documentKey(kind, "") }

extension Document.Owner {
    /// The key prefix of everything that this owner owns; nil for `nobody`.
    var prefix: ByteKey? {
        var key = CompositeKey()
        switch self {
        case .nobody: return nil
        case .session(let id):
            key.exact("session")
            key.exact(id)
        case .node(let name):
            key.exact("node")
            key.folded(name)
        }
        return key.key
    }
}
