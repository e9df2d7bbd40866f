import Files

extension FileSystem {
    /// Replaces `to`. The copy is not durable before `sync`.
    public func copy(_ from: String, to: String) throws(StorageError) {
        try self.remove(to)
        try self.write(to, at: 0, [])
        var offset: UInt64 = 0
        while case let piece = try self.read(from, at: offset, count: 1 << 20), !piece.isEmpty {
            try self.write(to, at: offset, piece)
            offset += UInt64(piece.count)
        }
    }
}

extension PosixFileSystem {
    /// Makes the next reading of a synced file come from the disk, not from the kernel's copy.
    public func dropFromCache(_ path: String) { try? OpenFile(reading: path).dropFromCache() }

    /// Copies those of the named files of a log that exist.
    /// - Returns: the paths of the copies.
    /// - Throws: `.locked` while a server uses the directory, because the copies would not fit together.
    func copy(_ names: [String], ofLog directory: String, to scratch: String) throws(StorageError) -> [String] {
        let held: (any FileLock)?
        do { held = try self.lock("\(directory)/lock") } catch {
            if case .locked = error { throw error }
            // A read-only copy can't be locked, and no server can write to it.
            held = nil
        }
        defer { withExtendedLifetime(held) {} }
        try self.createDirectory(scratch)
        var copies: [String] = []
        for name in names where try self.size("\(directory)/\(name)") != nil {
            try self.copy("\(directory)/\(name)", to: "\(scratch)/\(name)")
            copies.append("\(scratch)/\(name)")
        }
        return copies
    }
}
