import Units

/// Reads columns so that equal long values share their memory. In a file, each check has its own copy of the names of its node and
/// its service, and of the tags. An earlier version may have stored gigabytes of them.
struct RepeatedColumns {
    private struct Content: Hashable {
        let key: ByteKey

        /// This is much faster than the hash of an array, which takes each byte alone.
        func hash(into hasher: inout Hasher) { self.key.bytes.withUnsafeBytes { hasher.combine(bytes: $0) } }
    }

    /// The longest value that is copied, in bytes. The registry shares shorter values itself.
    private static let longestCopied = 128

    private var texts: [Content: String] = [:]
    private var lists: [Content: [String]] = [:]

    mutating func text(_ at: SQLiteStatement, _ column: CInt) -> String {
        guard let content = Self.content(at, column) else { return at.text(column) }
        if let known = self.texts[content] { return known }
        let text = at.text(column)
        self.texts[content] = text
        return text
    }

    mutating func list(
        _ at: SQLiteStatement, _ column: CInt, _ parse: (String) throws(StorageError) -> [String]
    ) throws(StorageError) -> [String] {
        guard let content = Self.content(at, column) else { return try parse(at.text(column)) }
        if let known = self.lists[content] { return known }
        let list = try parse(at.text(column))
        self.lists[content] = list
        return list
    }

    private static func content(_ at: SQLiteStatement, _ column: CInt) -> Content? {
        at.size(column) > self.longestCopied ? Content(key: ByteKey(at.bytes(column))) : nil
    }
}
