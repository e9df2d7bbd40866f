import Raft
import Registry
import Units

extension SnapshotStore {
    /// The path of a snapshot's file, for callers that copy the whole file.
    public func path(of meta: SnapshotMeta) -> String { self.path(Self.name(meta), "db") }

    /// Loads a registry from a snapshot file without its description, as in a backup. Checks SQLite's structure, the
    /// format and the number of rows.
    ///
    /// - Throws: `.corrupt` when the file is damaged or not a snapshot.
    public func readArchive(_ path: String) throws(StorageError) -> Registry {
        let index = try self.read(path) { file in
            guard try file.integer("PRAGMA application_id") == Int64(SnapshotSchema.applicationID) else {
                throw StorageError.corrupt("it is not a snapshot")
            }
            return LogIndex(UInt64(max(0, try file.integer("SELECT value FROM snapshot WHERE key='index'") ?? 0)))
        }
        try self.checkStructure(path)
        let described = SnapshotMeta(
            index: index, term: .zero, configuration: .empty, configurationIndex: .zero, totalBytes: 0, sha256: [],
            chain: [])
        return try self.registry(from: path, described)
    }

    /// `StateHashes.restorable` of the state in a backup. It reads all rows as `readArchive` does, but keeps only a few.
    public func restorableHash(ofArchive path: String) throws(StorageError) -> [UInt8] {
        try self.checkStructure(path)
        var hash = RestorableHash()
        try self.forEachRow(in: path) { try hash.add($0) }
        return hash.value
    }

    /// When a backup was made, in nanoseconds since 1970. Nil for those of versions up to 0.3.0.
    public func time(ofArchive path: String) throws(StorageError) -> UInt64? {
        try self.read(path) {
            try $0.integer("SELECT value FROM snapshot WHERE key='made'").map { UInt64(clamping: $0) }
        }
    }
}
