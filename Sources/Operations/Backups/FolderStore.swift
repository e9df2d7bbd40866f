import Files
import Glibc
import NIOCore
import SnapshotArchive
import Storage
import Synchronization
import Threads

/// Backups in a folder. A file gets its name only when it is durable and verified.
struct FolderStore: BackupStore {
    let path: String
    /// The data directory, if there is one.
    let spared: String?

    private static let pieceBytes = 1 << 20
    private static let unfinishedEnding = ".unverified"

    func files(beginning: String) async throws -> [(name: String, bytes: Int)] {
        try await self.call { files in
            try files.list(self.path).filter { $0.hasPrefix(beginning) }.compactMap { name in
                try files.size("\(self.path)/\(name)").map { (name: name, bytes: Int(clamping: $0)) }
            }
        }
    }

    func add(
        _ name: String, _ pieces: @escaping ByteSource,
        verify: (_ open: (_ bytes: Int) async throws -> ByteSource) async throws -> Void
    ) async throws {
        let hidden = ".\(name)\(Self.unfinishedEnding)"
        let unfinished = "\(self.path)/\(hidden)"
        try await self.call { try $0.createDirectory(self.path) }
        do {
            try await self.write(pieces, to: unfinished)
            try await verify { _ in self.read(unfinished) }
            try await self.call { files in
                try files.rename(unfinished, to: "\(self.path)/\(name)")
                try files.syncDirectory(self.path)
            }
        } catch {
            throw await self.removing(hidden, after: error)
        }
    }

    func remove(_ name: String) async throws {
        let file = "\(self.path)/\(name)"
        // A file system that is read-only refuses to remove even a file that is not there.
        try await self.call { if try $0.size(file) != nil { try $0.remove(file) } }
    }

    func removeUnfinished(beginning: String) async throws {
        for file in try await self.files(beginning: "." + beginning) where file.name.hasSuffix(Self.unfinishedEnding) {
            try await self.remove(file.name)
        }
    }

    private func write(_ pieces: ByteSource, to file: String) async throws {
        var (size, synced): (UInt64, UInt64) = (0, 0)
        while let piece = try await pieces() {
            let (offset, bytes) = (size, piece.getBytes(at: piece.readerIndex, length: piece.readableBytes) ?? [])
            size += UInt64(bytes.count)
            // On the log's disk, one large sync would hold up those of the log.
            let syncs = size - synced >= 8 << 20
            if syncs { synced = size }
            try await self.call { files in
                if let spared = self.spared, DiskRoom.isSameDisk(self.path, spared) {
                    try DiskRoom.demand(UInt64(bytes.count), in: self.path)
                }
                try files.write(file, at: offset, bytes)
                if syncs { try files.sync(file) }
            }
        }
        try await self.call { files in
            try files.sync(file)
            files.dropFromCache(file)
        }
    }

    private func read(_ file: String) -> ByteSource {
        let position = Mutex<UInt64>(0)
        return {
            let offset = position.withLock { $0 }
            let bytes = try await self.call { try $0.read(file, at: offset, count: Self.pieceBytes) }
            position.withLock { $0 += UInt64(bytes.count) }
            return bytes.isEmpty ? nil : ByteBuffer(bytes: bytes)
        }
    }

    // MARK: - Calls that may never return

    private static let timeLimit = 30
    /// The calls that have not returned.
    private static let pending = Atomic(0)
    private static let pendingMax = 16

    /// A call to a network folder can hang for good. So each has a thread of its own, which is given up after `timeLimit`.
    private func call<Value: Sendable>(_ body: @escaping @Sendable (PosixFileSystem) throws -> Value) async throws
        -> Value
    {
        guard Self.pending.load(ordering: .relaxed) < Self.pendingMax else {
            throw BackupError("\(Self.pendingMax) earlier calls to the directory still hang: check its mount")
        }
        Self.pending.add(1, ordering: .relaxed)
        let (results, sender) = AsyncStream.makeStream(of: Result<Value, any Error>.self)
        _ = WorkerThread(name: "serai-folder") {
            let result = Result { try body(PosixFileSystem()) }
            Self.pending.subtract(1, ordering: .relaxed)
            sender.yield(result)
        }
        let alarm = Task {
            try await Task.sleep(for: .seconds(Self.timeLimit))
            sender.yield(.failure(BackupError("the directory has not responded within \(Self.timeLimit) s")))
        }
        defer { alarm.cancel() }
        do {
            for await result in results { return try result.get() }
        } catch StorageError.fatal(let text) {
            let advice = ". Under systemd, add the directory to ReadWritePaths"
            throw BackupError(text + (text.hasSuffix(systemReason(EROFS)) ? advice : ""))
        }
        throw CancellationError()
    }
}

/// Keeps backups from filling the disk of the log. A server stops leading when that is full.
public enum DiskRoom {
    private static let reserve: UInt64 = 64 << 20

    /// Throws unless the reserve is left after writing so many bytes. This call blocks.
    public static func demand(_ bytes: UInt64, in folder: String) throws {
        guard let free = DiskSpace(of: folder)?.free, free < bytes + Self.reserve else { return }
        throw BackupError(
            "the disk of \(folder) has only \(free >> 20) MiB free, and the log needs them: free space there")
    }

    static func isSameDisk(_ one: String, _ other: String) -> Bool {
        var (first, second) = (stat(), stat())
        return stat(one, &first) == 0 && stat(other, &second) == 0 && first.st_dev == second.st_dev
    }
}
