import CSQLite
import Cryptography
import JSON
import Raft
import Registry
import Units

/// The snapshots of the registry. Each consists of `snapshot-<index>-<term>.db`, an ordinary SQLite database, and its
/// description in `snapshot-<index>-<term>.meta`. A snapshot is valid once its description exists. The newest two are kept.
///
/// The store has no state of its own; everything is in the directory. Any thread may use it, but only one thread at a
/// time may write, and only one may receive.
public struct SnapshotStore: Sendable {
    public let directory: String
    let fileSystem: any FileSystem

    /// The number of snapshots to keep. If the newest one is damaged, the one before it is used.
    public static let kept = 2
    private static let copyBytes = 1 << 20

    /// Creates the directory if necessary.
    public init(directory: String, fileSystem: any FileSystem = PosixFileSystem()) throws(StorageError) {
        self.directory = directory
        self.fileSystem = fileSystem
        try fileSystem.createDirectory(directory)
    }

    /// The newest usable snapshot.
    public struct Newest: Sendable {
        public var meta: SnapshotMeta?
        /// The registry loaded from the snapshot; nil when `meta` is nil.
        public var registry: Registry?
        /// The unusable snapshots and the reasons; empty when all were intact.
        public var findings: [String]
    }

    // MARK: - Writing

    /// Writes a snapshot of a registry. The rows pass through SQLite's cache one by one, so the memory use is limited
    /// for any size. The snapshot is durable under its name when this returns. Only then may the log be compacted.
    ///
    /// - Parameters:
    ///   - index: the last entry that the registry has applied; `term` and `chain` (16 bytes) belong to the same entry.
    ///   - configurationIndex: the log index of `configuration`, which is the one in effect at `index`.
    ///   - journal: the path of the journal to include; nil for none.
    ///   - made: the wall time for a backup, in nanoseconds since 1970.
    ///   - damaged: a snapshot to set aside, once the new file is complete.
    /// - Throws: `.diskFull`; the partial file is deleted, and the older snapshots stay.
    public func write(
        _ registry: Registry, index: LogIndex, term: Term, configuration: Configuration, configurationIndex: LogIndex,
        chain: [UInt8], journal: String? = nil, made: UInt64? = nil, replacing damaged: SnapshotMeta? = nil
    ) throws(StorageError) -> SnapshotMeta {
        invariant(
            registry.appliedIndex == index && registry.appliedTerm == term,
            "snapshot of \(index) in term \(term) with a state of \(registry.appliedIndex) in \(registry.appliedTerm)")
        invariant(chain.count == Chain.byteCount, "snapshot of \(index) with a chain of \(chain.count) bytes")
        invariant(registry.flaw == nil, registry.flaw ?? "")
        let path = "\(self.directory)/writing.tmp"
        for suffix in ["", "-journal", "-wal"] { try self.fileSystem.remove(path + suffix) }
        var meta = SnapshotMeta(
            index: index, term: term, configuration: configuration, configurationIndex: configurationIndex,
            totalBytes: 0,
            sha256: [], chain: chain)
        do {
            try self.fill(path, registry, meta, journal: journal, made: made)
            try self.fileSystem.sync(path)
            meta.totalBytes = try self.fileSystem.size(path) ?? 0
            meta.sha256 = try self.digest(path)
            if let damaged { try self.setAside(damaged) }
            try self.publish(path, meta)
        } catch {
            try self.fileSystem.remove(path)
            throw error
        }
        try self.removeOld()
        return meta
    }

    private func fill(
        _ path: String, _ registry: Registry, _ meta: SnapshotMeta, journal: String?, made: UInt64?
    ) throws(StorageError) {
        do {
            // No journal and no sync while the file is being written: a partial file has a temporary name and is never used.
            let file = try SQLiteFile(
                path: path, vfs: self.fileSystem.vfsName,
                firstStatements: [
                    "PRAGMA page_size=4096", "PRAGMA locking_mode=EXCLUSIVE", "PRAGMA journal_mode=OFF",
                    "PRAGMA synchronous=OFF", "PRAGMA cache_size=-512", "PRAGMA temp_store=MEMORY",
                ])
            try file.execute("BEGIN IMMEDIATE")
            for sql in SnapshotSchema.tables { try file.execute(sql) }
            try file.execute("PRAGMA user_version=\(SnapshotSchema.format)")
            try file.execute("PRAGMA application_id=\(SnapshotSchema.applicationID)")
            let writer = try SnapshotRowWriter(file)
            try registry.forEachRow { row in try writer.write(row) }
            try self.describe(file, meta, rows: writer.count)
            if let made { try file.execute("INSERT INTO snapshot VALUES('made',\(made))") }
            // Versions that know no journal don't look at these tables.
            if let journal { try JournalStorage.copy(from: journal, into: file) }
            try file.execute("COMMIT")
        } catch let failure as SQLiteFailure {
            throw failure.isFull ? .diskFull : .fatal("writing a snapshot: \(failure.text)")
        } catch let error as StorageError {
            throw error
        } catch {
            throw .fatal("writing a snapshot: \(error)")
        }
    }

    private func describe(_ file: SQLiteFile, _ meta: SnapshotMeta, rows: UInt64) throws(SQLiteFailure) {
        let text = try file.prepare("INSERT INTO snapshot VALUES(?1,?2)")
        let numbers: [(String, UInt64)] = [
            ("index", meta.index.rawValue), ("term", meta.term.rawValue),
            ("configuration_index", meta.configurationIndex.rawValue), ("rows", rows),
        ]
        for (key, number) in numbers {
            text.bind(1, key)
            text.bind(2, number)
            try text.run()
        }
        let members = JSONValue.array(
            meta.configuration.allMembers.map { member in
                .object([
                    .init(name: "id", value: .string("\(member.id)")), .init(name: "name", value: .string(member.name)),
                    .init(name: "address", value: .string(member.address)),
                    .init(name: "voter", value: .number(meta.configuration.isVoter(member.id) ? "1" : "0")),
                ])
            })
        text.bind(1, "members")
        text.bind(2, members.column)
        try text.run()
    }

    /// Renames a complete, synced file to its final name, then writes its description. If a sync fails, no valid
    /// snapshot remains.
    func publish(_ path: String, _ meta: SnapshotMeta) throws(StorageError) {
        let name = Self.name(meta)
        if try self.description(name) == meta, try self.isWhole(self.path(name, "db"), meta) {
            // The same file exists already. Its content was compared, not only its name and size, so a damaged file is
            // replaced by an intact one.
            try self.makeDurable(name)
            return try self.fileSystem.remove(path)
        }
        // Remove the old description first. Otherwise it could be combined with the new file after a crash.
        try self.fileSystem.remove(self.path(name, "meta"))
        do {
            try self.giveNames(path, name, meta)
        } catch {
            for ending in ["meta", "meta.tmp", "db"] { try self.fileSystem.remove(self.path(name, ending)) }
            throw error
        }
    }

    private func giveNames(_ path: String, _ name: String, _ meta: SnapshotMeta) throws(StorageError) {
        try self.fileSystem.syncDirectory(self.directory)
        try self.fileSystem.rename(path, to: self.path(name, "db"))
        try self.fileSystem.syncDirectory(self.directory)
        let temporary = self.path(name, "meta.tmp")
        try self.fileSystem.remove(temporary)
        try self.fileSystem.write(temporary, at: 0, Self.encode(meta))
        try self.fileSystem.sync(temporary)
        try self.fileSystem.rename(temporary, to: self.path(name, "meta"))
        try self.fileSystem.syncDirectory(self.directory)
    }

    private func isWhole(_ path: String, _ meta: SnapshotMeta) throws(StorageError) -> Bool {
        guard try self.fileSystem.size(path) == meta.totalBytes else { return false }
        return try self.digest(path) == meta.sha256
    }

    /// Removes all but the newest snapshots. The descriptions are removed first, because a file without one is not valid.
    func removeOld() throws(StorageError) { try self.remove(try self.described().dropFirst(Self.kept)) }

    /// Removes the snapshots of states before this index. The newest one always stays. Once that one has reached the index,
    /// the pieces that crashes and interrupted transfers have left go too.
    public func remove(before index: LogIndex) throws(StorageError) {
        func isOld(_ name: String) -> Bool {
            name.split(separator: "-").dropFirst().first.flatMap { UInt64($0) }.map { $0 < index.rawValue } ?? false
        }
        let names: [String] = try self.described()
        try self.remove(names.dropFirst().drop { !isOld($0) })
        guard let newest = names.first, !isOld(newest) else { return }
        for file in try self.fileSystem.list(self.directory) where file.hasPrefix("snapshot-") && isOld(file) {
            try self.fileSystem.remove("\(self.directory)/\(file)")
        }
    }

    private func remove(_ old: ArraySlice<String>) throws(StorageError) {
        if old.isEmpty { return }
        for name in old { try self.fileSystem.remove(self.path(name, "meta")) }
        try self.fileSystem.syncDirectory(self.directory)
        for name in old { try self.fileSystem.remove(self.path(name, "db")) }
    }

    // MARK: - Names and descriptions

    static func name(_ meta: SnapshotMeta) -> String { "snapshot-\(meta.index)-\(meta.term)" }

    func path(_ name: String, _ ending: String) -> String { "\(self.directory)/\(name).\(ending)" }

    /// The names of all snapshots that have a description, newest first.
    func described() throws(StorageError) -> [String] {
        var found: [(index: UInt64, term: UInt64, name: String)] = []
        for file in try self.fileSystem.list(self.directory)
        where file.hasPrefix("snapshot-") && file.hasSuffix(".meta") {
            let name = String(file.dropLast(".meta".count))
            let parts = name.split(separator: "-")
            guard parts.count == 3, let index = UInt64(parts[1]), let term = UInt64(parts[2]) else { continue }
            found.append((index, term, name))
        }
        return found.sorted { ($0.index, $0.term) > ($1.index, $1.term) }.map(\.name)
    }

    private static let magic: UInt64 = 0x5345_5241_4953_4E41

    static func encode(_ meta: SnapshotMeta) -> [UInt8] {
        let body = EntryCoding.encode(meta)
        var writer = ByteWriter()
        writer.put(Self.magic)
        writer.put(UInt32(SnapshotSchema.format))
        writer.put(CRC32C.checksum(body))
        writer.put(raw: body)
        return writer.bytes
    }

    /// Nil when the description is missing or damaged.
    func description(_ name: String) throws(StorageError) -> SnapshotMeta? {
        let path = self.path(name, "meta")
        guard let size = try self.fileSystem.size(path), size < 1 << 20 else { return nil }
        let bytes = try self.fileSystem.read(path, at: 0, count: Int(size))
        var reader = ByteReader(bytes)
        guard reader.read(UInt64.self) == Self.magic, let format = reader.read(UInt32.self),
            let checksum = reader.read(UInt32.self)
        else { return nil }
        let body = Array(bytes[reader.position...])
        guard CRC32C.checksum(body) == checksum else { return nil }
        if format > UInt32(SnapshotSchema.format) {
            throw .newerFormat(file: path, found: Int(format), supported: SnapshotSchema.format)
        }
        return EntryCoding.decodeMeta(body)
    }

    /// The SHA-256 of the whole file, read in pieces.
    func digest(_ path: String) throws(StorageError) -> [UInt8] {
        var hash = SHA256()
        var offset: UInt64 = 0
        while true {
            let piece = try self.fileSystem.read(path, at: offset, count: Self.copyBytes)
            if piece.isEmpty { break }
            hash.update(piece)
            offset += UInt64(piece.count)
        }
        return hash.finalize().bytes
    }
}
