import Raft
import Registry
import Units

extension SnapshotStore {
    /// Loads the newest intact snapshot. An unusable one is reported, and the one before it is tried. Every byte of the
    /// returned snapshot is read and checked.
    ///
    /// - Throws: `.newerFormat` when a newer version wrote a snapshot, because an older snapshot must not replace it.
    public func newest() throws(StorageError) -> Newest {
        var findings: [String] = []
        for name in try self.described() {
            guard let meta = try self.description(name), Self.name(meta) == name else {
                findings.append("\(name): its description is damaged")
                continue
            }
            do {
                return Newest(meta: meta, registry: try self.load(meta), findings: findings)
            } catch {
                guard case .corrupt(let text) = error else { throw error }
                findings.append("\(name): \(text)")
            }
        }
        return Newest(meta: nil, registry: nil, findings: findings)
    }

    /// Checks the file's size and SHA-256 and loads a registry from it. The snapshot and its names are durable when
    /// this returns, so the log may be truncated up to its index.
    ///
    /// - Throws: `.corrupt` when the file is missing, differs from `meta`, or can't be loaded.
    public func load(_ meta: SnapshotMeta) throws(StorageError) -> Registry {
        let name = Self.name(meta)
        try self.check(self.path(name, "db"), meta)
        let registry = try self.registry(from: self.path(name, "db"), meta)
        try Self.checkState(registry, meta)
        try self.makeDurable(name)
        return registry
    }

    func makeDurable(_ name: String) throws(StorageError) {
        for ending in ["db", "meta"] { try self.fileSystem.makeDurable(self.path(name, ending)) }
        try self.fileSystem.syncDirectory(self.directory)
    }

    func check(_ path: String, _ meta: SnapshotMeta) throws(StorageError) {
        guard let size = try self.fileSystem.size(path) else { throw .corrupt("the file is missing") }
        if size != meta.totalBytes { throw .corrupt("the file has \(size) bytes instead of \(meta.totalBytes)") }
        if try self.digest(path) != meta.sha256 { throw .corrupt("the file's SHA-256 is wrong") }
    }

    func registry(from path: String, _ meta: SnapshotMeta) throws(StorageError) -> Registry {
        var registry = Registry()
        try self.forEachRow(in: path) { try registry.load($0) }
        if registry.appliedIndex != meta.index {
            throw .corrupt("it holds the state after \(registry.appliedIndex), not \(meta.index)")
        }
        return registry
    }

    /// Visits the rows in the order of loading.
    func forEachRow(in path: String, _ body: (Row) throws -> Void) throws(StorageError) {
        try self.read(path) { file in
            let format = Int(try file.integer("PRAGMA user_version") ?? 0)
            if format > SnapshotSchema.format {
                throw StorageError.newerFormat(file: path, found: format, supported: SnapshotSchema.format)
            }
            var reader = SnapshotRowReader()
            var rows: Int64 = 0
            for (table, _) in SnapshotSchema.loadOrder {
                let statement = try file.prepare("SELECT * FROM \(table) ORDER BY rowid")
                while try statement.step() {
                    try body(reader.row(table, statement))
                    rows += 1
                }
            }
            if try file.integer("SELECT value FROM snapshot WHERE key='rows'") != rows {
                throw StorageError.corrupt("it holds \(rows) rows, not as many as were written")
            }
        }
    }

    /// Throws for what `write` asserts. A backup needs none of this, because no server continues its log from one.
    private static func checkState(_ registry: Registry, _ meta: SnapshotMeta) throws(StorageError) {
        if registry.appliedTerm > meta.term {
            throw .corrupt("it holds a state of term \(registry.appliedTerm), not \(meta.term)")
        }
        if meta.chain.count != Chain.byteCount { throw .corrupt("its chain has \(meta.chain.count) bytes") }
        if let flaw = registry.flaw { throw .corrupt(flaw) }
    }

    /// Opens a snapshot file and reads from it.
    /// - Throws: what `body` throws; `.fatal` when the disk fails, and `.corrupt` for every other fault of the file.
    func read<Value>(_ path: String, _ body: (SQLiteFile) throws -> Value) throws(StorageError) -> Value {
        do {
            return try body(
                SQLiteFile(
                    path: path, vfs: self.fileSystem.vfsName, readOnly: true,
                    firstStatements: ["PRAGMA trusted_schema=OFF"]))
        } catch let failure as SQLiteFailure {
            throw failure.isIO ? .fatal("reading a snapshot: \(failure.text)") : .corrupt(failure.text)
        } catch let error as StorageError {
            throw error
        } catch {
            throw .corrupt("\(error)")
        }
    }

    // MARK: - Sending

    /// A chunk of a snapshot's file for a follower. Nil when the file no longer exists or has become shorter.
    /// `checksum` is the CRC-32C of `data`.
    public func readChunk(
        _ meta: SnapshotMeta, offset: UInt64, maxBytes: Int
    ) throws(StorageError) -> (data: [UInt8], checksum: UInt32, isLast: Bool)? {
        let name = Self.name(meta)
        guard offset <= meta.totalBytes, maxBytes > 0, try self.description(name) == meta,
            try self.fileSystem.size(self.path(name, "db")) == meta.totalBytes
        else { return nil }
        let wanted = Int(min(UInt64(maxBytes), meta.totalBytes - offset))
        let data = try self.fileSystem.read(self.path(name, "db"), at: offset, count: wanted)
        if data.count != wanted { return nil }
        return (data, CRC32C.checksum(data), offset + UInt64(wanted) == meta.totalBytes)
    }

    // MARK: - Receiving

    /// Stores a received chunk. A damaged or misplaced chunk is not stored. The result is the number of stored bytes,
    /// which is also the offset of the next chunk to send. The data is not durable before `finish`. An interrupted
    /// transfer resumes, even after a restart.
    public func storeChunk(_ chunk: Message.SnapshotChunk) throws(StorageError) -> UInt64 {
        let part = self.partName(chunk.meta)
        try self.removeParts(except: part)
        let path = "\(self.directory)/\(part)"
        let have = try self.fileSystem.size(path) ?? 0
        let end = chunk.offset + UInt64(chunk.data.count)
        guard chunk.offset == have, end <= chunk.meta.totalBytes, CRC32C.checksum(chunk.data) == chunk.checksum
        else { return min(have, chunk.meta.totalBytes) }
        if !chunk.data.isEmpty { try self.fileSystem.write(path, at: have, chunk.data) }
        return end
    }

    /// Checks a completely received file (size, SHA-256, SQLite's structure), loads it, and makes it durable under its
    /// final name. Afterwards the log may be replaced (`LogStorage.replaceLog`).
    ///
    /// - Throws: after any error, the received file is deleted and must be sent again. A retry would be unsafe: after a failed
    ///   sync, the data can still be read and a second sync reports success, but a power loss can remove the data.
    public func finish(_ meta: SnapshotMeta) throws(StorageError) -> Registry {
        let path = "\(self.directory)/\(self.partName(meta))"
        guard try self.fileSystem.size(path) != nil else {
            guard try self.description(Self.name(meta)) == meta else { throw .corrupt("no part of it was received") }
            return try self.load(meta)
        }
        let registry: Registry
        do {
            try self.fileSystem.sync(path)
            try self.check(path, meta)
            try self.checkStructure(path)
            registry = try self.registry(from: path, meta)
            try Self.checkState(registry, meta)
        } catch {
            try self.fileSystem.remove(path)
            throw error
        }
        try self.publish(path, meta)
        try self.removeOld()
        return registry
    }

    func checkStructure(_ path: String) throws(StorageError) {
        try self.read(path) { file in
            let answer = try file.text("PRAGMA quick_check(1)") ?? ""
            if answer != "ok" { throw StorageError.corrupt(answer) }
        }
    }

    /// The name contains the hash, because another server's snapshot of the same index has different bytes.
    private func partName(_ meta: SnapshotMeta) -> String {
        let hash = meta.sha256.prefix(8).map { ($0 < 16 ? "0" : "") + String($0, radix: 16) }.joined()
        return "\(Self.name(meta))-\(hash).part"
    }

    private func removeParts(except part: String) throws(StorageError) {
        for file in try self.fileSystem.list(self.directory) where file.hasSuffix(".part") && file != part {
            try self.fileSystem.remove("\(self.directory)/\(file)")
        }
    }
}
