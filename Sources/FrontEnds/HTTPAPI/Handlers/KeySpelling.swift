import Registry
import Units

/// What a key name with `//`, `.` or `..` means (`kv_key_names`). Only servers interpret such names.
public enum KeyNames: String, Sendable {
    /// Reads find both names. A write reaches the clean name only where its sender must mean it.
    case auto
    /// The name as it is written, as in 0.3.0.
    case exact
    /// The clean name, unless a key has the written one, as in 0.4.0.
    case clean
}

/// The two names that a path can stand for: the written one, and the one that Consul redirects to.
struct KeySpelling: Sendable {
    enum Kind: Sendable {
        /// `/a/b`. Consul's own command drops this slash.
        case leadingSlash
        /// `a//b`: careless joining, or `a/$NAME/b` without a name.
        case emptyPart
        /// `a/../b` or `a/%2Fb`. These often come from data, and can lead to any other key.
        case dotsOrEscapes
        /// `a/http://b`.
        case url
    }

    static var slash: UInt8 { UInt8(ascii: "/") }

    let written: ByteKey
    let clean: ByteKey
    let kind: Kind
    let hasDots: Bool
    let policy: KeyNames

    /// Nil if the path has only one meaning.
    init?(_ request: APIRequest, _ policy: KeyNames) {
        guard policy != .exact, let clean = request.cleanKey else { return nil }
        self.written = ByteKey(Array(request.rest))
        self.clean = clean
        self.policy = policy
        self.hasDots = Array(request.rest).split(separator: Self.slash).contains(where: Self.isDots)
        if request.rest.contains("://".utf8) {
            self.kind = .url
        } else if self.hasDots || !request.target.utf8.prefix(while: { $0 != UInt8(ascii: "?") }).contains("//".utf8) {
            self.kind = .dotsOrEscapes
        } else {
            self.kind = Self.hasOnlyLeadingSlash(self.written) ? .leadingSlash : .emptyPart
        }
    }

    var parts: [ArraySlice<UInt8>] {
        Array(self.written.bytes).split(separator: Self.slash, omittingEmptySubsequences: false)
    }

    static func hasOnlyLeadingSlash(_ key: ByteKey) -> Bool { cleanedPath(Array(key.bytes)).elementsEqual(key.bytes) }

    private static func isDots(_ part: ArraySlice<UInt8>) -> Bool {
        part.elementsEqual(".".utf8) || part.elementsEqual("..".utf8)
    }

    /// The rows below this prefix. If both names of a key exist, only the written one is listed.
    func list<Row: Sendable>(_ rows: (ByteKey) -> Answer<[Row]>, name: (Row) -> ByteKey) -> Answer<[Row]> {
        let own: Answer<[Row]> = rows(self.written)
        let names: [ByteKey] = own.value.map(name)
        guard names.isEmpty || self.spansBothTrees(names) else { return own }
        let other: Answer<[Row]> = rows(self.clean)
        let hidden: Set<ByteKey> = Set(names.map { ByteKey(Array(cleanedPath(Array($0.bytes)).dropFirst())) })
        let added: [Row] = other.value.filter { !hidden.contains(name($0)) && !name($0).hasPrefix(self.written) }
        return Answer(
            value: (own.value + added).sorted { name($0) < name($1) }, index: max(own.index, other.index),
            watch: own.watch + other.watch)
    }

    /// True if writes below this prefix can reach both trees, although the written one has these names.
    private func spansBothTrees(_ names: [ByteKey]) -> Bool {
        guard self.policy == .auto else { return false }
        switch self.kind {
        case .leadingSlash: return !names.contains(where: Self.hasOnlyLeadingSlash)
        // The prefix `a/.` asks for names such as `a/.lock`.
        case .emptyPart, .dotsOrEscapes: return !Self.isDots(self.parts.last ?? [])
        case .url: return false
        }
    }
}
