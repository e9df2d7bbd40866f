import Units

/// A check, identified by its node's name and its own id. Keys are compared by bytes, because `String` treats some
/// texts with different bytes as equal.
public struct OutputKey: Hashable, Sendable {
    public let node: String
    public let check: String

    public init(node: String, check: String) {
        self.node = node
        self.check = check
    }

    public static func == (left: OutputKey, right: OutputKey) -> Bool {
        left.check.utf8.elementsEqual(right.check.utf8) && left.node.utf8.elementsEqual(right.node.utf8)
    }

    public func hash(into hasher: inout Hasher) {
        for var name in [self.node, self.check] {
            name.withUTF8 { hasher.combine(bytes: UnsafeRawBufferPointer($0)) }
            hasher.combine(0xFF as UInt8)
        }
    }
}

/// The newest output of each check whose output has changed without its status. Only the last value is stored, without
/// a history. When the total size exceeds the limit, the least recently changed outputs are removed. Their checks then
/// show the output of the catalog's row.
public struct OutputTable: Sendable {
    public struct Output: Sendable, Equatable {
        public var text: String
        /// The version of the catalog's row to which the output belongs. When the row has another version, the row's
        /// own output is newer.
        public var modifyIndex: UInt64
        /// True if the check's node reported it to this server, which then forwards it to the others.
        public var isOwn: Bool

        public init(_ text: String, modifyIndex: UInt64, isOwn: Bool) {
            self.text = text
            self.modifyIndex = modifyIndex
            self.isOwn = isOwn
        }
    }

    private struct Entry {
        var output: Output
        /// The version of the table when this entry was added.
        var version: UInt64
    }

    private let limit: Int
    private var entries: [OutputKey: Entry] = [:]
    /// All changes from `oldest` on, oldest first. An entry that has changed several times occurs several times.
    private var changes: [(version: UInt64, key: OutputKey)] = []
    private var oldest = 0
    /// Own outputs that have changed since `takeNews` was last called. All of them exist in `entries`.
    private var news: Set<OutputKey> = []
    public private(set) var bytes = 0
    /// The version grows with each change.
    public private(set) var version: UInt64 = 0

    /// - Parameter limit: the maximum total size of the outputs in bytes, including the overhead.
    public init(limit: ByteCount) { self.limit = limit.rawValue }

    public var isEmpty: Bool { self.entries.isEmpty }
    public var count: Int { self.entries.count }

    public subscript(key: OutputKey) -> Output? { self.entries[key]?.output }

    /// The output for a row of this version. Nil when the row's own output is the newest.
    public func text(of key: OutputKey, at modifyIndex: UInt64) -> String? {
        guard let output = self.entries[key]?.output, output.modifyIndex == modifyIndex else { return nil }
        return output.text
    }

    public mutating func put(_ output: Output, of key: OutputKey) {
        if let known = self.entries[key]?.output, known.text == output.text, known.modifyIndex == output.modifyIndex {
            // Only the server that reports it has changed. The former one may have failed before all others got the output.
            if output.isOwn, !known.isOwn { self.news.insert(key) }
            if !output.isOwn { self.news.remove(key) }
            self.entries[key]?.output.isOwn = output.isOwn
            return
        }
        self.remove(key)
        self.version += 1
        self.entries[key] = Entry(output: output, version: self.version)
        self.changes.append((self.version, key))
        self.bytes += Self.bytes(key, output)
        if output.isOwn { self.news.insert(key) }
        self.shrink()
    }

    /// Returns the own outputs that have changed since the last call.
    public mutating func takeNews() -> Set<OutputKey> {
        defer { self.news = [] }
        return self.news
    }

    /// All outputs that nodes reported to this server.
    public var own: [OutputKey] { self.entries.filter(\.value.output.isOwn).map(\.key) }
    public var hasOwn: Bool { self.entries.contains(where: \.value.output.isOwn) }

    /// The version of the row that each output belongs to.
    var rowVersions: [(key: OutputKey, modifyIndex: UInt64)] {
        self.entries.map { ($0.key, $0.value.output.modifyIndex) }
    }

    /// Removes these outputs, unless they belong to a newer row by now.
    mutating func remove(_ outputs: [(key: OutputKey, modifyIndex: UInt64)]) {
        for (key, modifyIndex) in outputs where self[key]?.modifyIndex == modifyIndex { self.remove(key) }
        self.entries.releaseSpareRoom()
        self.shrink()
    }

    private mutating func remove(_ key: OutputKey) {
        guard let entry = self.entries.removeValue(forKey: key) else { return }
        self.bytes -= Self.bytes(key, entry.output)
        self.news.remove(key)
    }

    private mutating func shrink() {
        while self.bytes > self.limit, self.oldest < self.changes.count {
            let (version, key) = self.changes[self.oldest]
            self.oldest += 1
            if self.entries[key]?.version == version { self.remove(key) }
        }
        // This happens only after as many changes as there are entries, so the average cost per change is constant.
        if self.changes.count > 2 * self.entries.count + 1024 {
            self.changes = self.changes[self.oldest...].filter { self.entries[$0.key]?.version == $0.version }
            self.oldest = 0
        }
    }

    /// The size includes the overhead of the dictionary and the array.
    private static func bytes(_ key: OutputKey, _ output: Output) -> Int {
        output.text.utf8.count + key.node.utf8.count + key.check.utf8.count + 256
    }
}
