import Storage

/// Keeps a server's log and snapshots as they are before a recovery, in `raft.before-recovery-N`. All calls block.
public struct LogCopy: Sendable {
    public static let namePrefix: String = "raft.before-recovery-"
    /// This file exists until all others are durable. The next copy takes the place of such a one.
    private static let mark: String = "incomplete"
    /// The folder may be the root of a disk of its own, so the names are listed.
    private static let prefixes: [String] = [
        "raft.db", "promise", "generation", "journal.db", "erased", "snapshot-",
    ]

    private let directory: String
    private let fileSystem: any FileSystem

    /// - Parameter directory: the data directory.
    public init(in directory: String, fileSystem: any FileSystem = PosixFileSystem()) {
        self.directory = directory
        self.fileSystem = fileSystem
    }

    /// The log must be closed.
    /// - Returns: the path of the copy, which is durable.
    public func make() throws(StorageError) -> String {
        let lock: any FileLock = try self.fileSystem.lock("\(self.directory)/raft/lock")
        defer { withExtendedLifetime(lock) {} }
        let copy: String = try self.freePath()
        try self.fileSystem.createDirectory(copy)
        try self.fileSystem.write("\(copy)/\(Self.mark)", at: 0, [])
        try self.fileSystem.syncDirectory(copy)
        do throws(StorageError) {
            try self.empty(copy)
            for folder in ["", "/snapshots"] {
                try self.copyFiles(of: "\(self.directory)/raft\(folder)", to: copy + folder)
            }
        } catch {
            try self.empty(copy)
            throw error
        }
        try self.fileSystem.remove("\(copy)/\(Self.mark)")
        try self.fileSystem.syncDirectory(copy)
        return copy
    }

    /// Gives up a copy that `make` has just returned, if the copy before it is complete.
    /// - Returns: the path of the one that counts.
    func withdraw(_ copy: String) throws(StorageError) -> String {
        let stem: String = "\(self.directory)/\(Self.namePrefix)"
        guard let number = Int(copy.dropFirst(stem.count)), number > 1 else { return copy }
        try self.fileSystem.write("\(copy)/\(Self.mark)", at: 0, [])
        try self.fileSystem.syncDirectory(copy)
        try self.empty(copy)
        return "\(stem)\(number - 1)"
    }

    private func freePath() throws(StorageError) -> String {
        var number: Int = 1
        while true {
            let path: String = "\(self.directory)/\(Self.namePrefix)\(number)"
            let names: [String] = try self.fileSystem.list(path)
            if names.isEmpty || names.contains(Self.mark) { return path }
            number += 1
        }
    }

    private func names(in folder: String) throws(StorageError) -> [String] {
        try self.fileSystem.list(folder).filter { name in Self.prefixes.contains { name.hasPrefix($0) } }
    }

    private func copyFiles(of folder: String, to target: String) throws(StorageError) {
        try self.fileSystem.createDirectory(target)
        for name in try self.names(in: folder) {
            do throws(StorageError) {
                try self.fileSystem.copy("\(folder)/\(name)", to: "\(target)/\(name)")
            } catch {
                // A bad sector must not stop a recovery that does not need the file. A start finds the copy cut short.
                if self.isReadable("\(folder)/\(name)") { throw error }
            }
            try self.fileSystem.sync("\(target)/\(name)")
        }
        try self.fileSystem.syncDirectory(target)
    }

    private func isReadable(_ path: String) -> Bool {
        var offset: UInt64 = 0
        while let piece = try? self.fileSystem.read(path, at: offset, count: 1 << 20) {
            if piece.isEmpty { return true }
            offset += UInt64(piece.count)
        }
        return false
    }

    private func empty(_ copy: String) throws(StorageError) {
        for folder in [copy, "\(copy)/snapshots"] {
            for name in try self.names(in: folder) { try self.fileSystem.remove("\(folder)/\(name)") }
        }
    }
}
