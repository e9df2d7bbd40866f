import Raft

extension SnapshotStore {
    /// Reads every byte of a snapshot and of its description.
    /// - Throws: `.corrupt` if one of them is missing or differs from `meta`.
    public func verify(_ meta: SnapshotMeta) throws(StorageError) {
        guard try self.description(Self.name(meta)) == meta else {
            throw .corrupt("its description is missing or damaged")
        }
        try self.check(self.path(of: meta), meta)
    }

    /// Renames what is left of a snapshot to `damaged.db` and `damaged.meta`, which replaces those of an earlier one.
    public func setAside(_ meta: SnapshotMeta) throws(StorageError) {
        for ending in ["meta", "db"] where try self.fileSystem.size(self.path(Self.name(meta), ending)) != nil {
            try self.fileSystem.rename(self.path(Self.name(meta), ending), to: self.path("damaged", ending))
        }
        try self.fileSystem.syncDirectory(self.directory)
    }
}
