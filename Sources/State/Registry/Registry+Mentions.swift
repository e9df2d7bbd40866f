import JSON
import Units

// Config entries name each other and services. An index finds the entries that mention a name, so that nobody has to read
// all entries of a kind. The index is made from the documents, and is not a part of the hashed state.

extension Registry {
    /// The documents of a kind that have one of the names in an indexed field, at any depth, in order of their own names.
    /// Ignores ASCII case. Fields with the same name can mean different things, so the caller must check what it gets.
    /// - Parameter kind: one of `Document.indexedFields`.
    public func documents(_ kind: String, mentioning names: [String]) -> Answer<[Document]> {
        invariant(!Document.indexedFields(of: kind).isEmpty, "the mentions in documents of \(kind) have no index")
        var keys: Set<ByteKey> = []
        for name in names { self.mentions.forEach(in: mentionKey(kind, name)) { keys.insert($0) } }
        return self.changes(ofDocuments: kind).map { keys.sorted().compactMap { self.documents.indexed($0) } }
    }

    /// True if the entry of a terminating gateway has this name. A wildcard does not count.
    public func hasTerminatingGateway(naming service: String) -> Bool {
        !self.documents(ViewTopic.gatewayKind, mentioning: [service]).value.isEmpty
    }

    /// The index and the watch of `documents(kind)`. Reads no document.
    public func changes(ofDocuments kind: String) -> Answer<Void> {
        Answer(
            value: (), index: self.documentIndex(kind),
            watch: [WatchKey(table: .documents, key: documentPrefix(kind), isPrefix: true)])
    }

    /// Call it for each document that is added or removed.
    mutating func noteMentions(_ key: ByteKey, _ document: Document, isThere: Bool) {
        for name in document.mentions {
            let group = mentionKey(document.kind, name)
            if isThere { self.mentions.insert(key, into: group) } else { self.mentions.remove(key, from: group) }
        }
    }
}

private func mentionKey(_ kind: String, _ name: String) -> ByteKey {
    var key = CompositeKey()
    key.exact(kind)
    key.folded(name)
    return key.key
}

extension Document {
    /// The names of the JSON fields whose texts the index has.
    fileprivate static func indexedFields(of kind: String) -> [String] {
        switch kind {
        case "service-resolver", "service-router", "service-splitter": ["Service"]
        case "http-route", "ingress-gateway", "tcp-route", "terminating-gateway": ["Name"]
        case "service-intentions": ["Name", "LegacyID"]
        case "acl-binding-rule": ["method"]
        default: []
        }
    }

    /// The texts of the indexed fields. Reads the body once, without recursion. Any bytes are allowed.
    fileprivate var mentions: [String] {
        let fields = Self.indexedFields(of: self.kind)
        if fields.isEmpty { return [] }
        let (body, mark) = (self.body, UInt8(ascii: "\""))
        var found: [String] = []
        var place = 0
        /// The end of the last text, if that text is the name of an indexed field.
        var fieldEnd: Int?
        while let start = body[place...].firstIndex(of: mark) {
            place = JSONScan.endOfString(in: body, from: start)
            let text = body[start..<place]
            if let fieldEnd, body[fieldEnd..<start].lazy.filter({ $0 > 0x20 }).elementsEqual(":".utf8),
                let name = JSONScan.text(text)
            {
                found.append(name)
            }
            fieldEnd = fields.contains { text.dropFirst().dropLast().elementsEqual($0.utf8) } ? place : nil
        }
        return found
    }
}
