import Raft
import Units

extension LogStorage {
    /// Copies the log before healing cuts it. The entries behind a damaged one may exist nowhere else.
    /// - Returns: a sentence about the copy. Nil if no healing begins.
    func keepOldLog(_ scan: LogScan) throws(StorageError) -> String? {
        guard scan.isQuarantined, self.isAsFound else { return nil }
        let copy: String = "\(self.directory)/raft.db.damaged"
        // A database with damaged pages is renamed instead.
        if !scan.pagesDamaged {
            do throws(StorageError) {
                try self.copyLog(to: copy)
            } catch .diskFull {
                for suffix in ["", "-wal"] { try self.fileSystem.remove(copy + suffix) }
                return "the disk has no room for a copy of the damaged log"
            }
        }
        return "the log from before the healing is kept as \(copy)"
    }

    private func copyLog(to copy: String) throws(StorageError) {
        let path: String = self.file.path
        for suffix in ["", "-wal"] { try self.fileSystem.remove(copy + suffix) }
        try self.fileSystem.write(copy, at: 0, [])
        let size: UInt64 = try self.fileSystem.size(path) ?? 0
        for offset in stride(from: UInt64(0), to: size, by: 1 << 16) {
            // A bad sector leaves zeros in the copy.
            let piece: [UInt8]? = self.file.bytes(at: offset, count: Int(min(1 << 16, size - offset)))
            if let piece { try self.fileSystem.write(copy, at: offset, piece) }
        }
        try self.fileSystem.sync(copy)
        if try self.fileSystem.size(path + "-wal") != nil {
            try self.fileSystem.copy(path + "-wal", to: copy + "-wal")
            try self.fileSystem.sync(copy + "-wal")
        }
        try self.fileSystem.syncDirectory(self.directory)
    }

    /// Like `chain(at:)`, for a snapshot that must be written even if the log is damaged. It then returns a link that fits no
    /// entry, so that the next start takes the snapshot and drops the log.
    public func chainDespiteDamage(at index: LogIndex) throws(StorageError) -> [UInt8]? {
        let isStored: Bool = self.position.first <= index && index < self.position.last
        if isStored, (try? self.statements.link(at: index)) == nil { return Chain.start.bytes }
        return try self.chain(at: index)
    }
}
