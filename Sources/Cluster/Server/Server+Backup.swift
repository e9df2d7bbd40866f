import AccessPolicy
import ClusterAPI
import Cryptography
import Files
import FoundationEssentials
import Glibc
import Logging
import NodeParts
import Protocol
import RaftRecovery
import Registry
import Storage
import Synchronization
import Units

/// A backup for a client: the bytes of a snapshot file, followed by a trailer with their SHA-256.
public final class Backup: Sendable {
    /// The index of the state, as clients see it.
    public let index: LogIndex
    public let term: Term
    /// The log's time of the state, in nanoseconds since 1970.
    public let logTime: UInt64
    /// `StateHashes.restorable` of the state.
    public let hash: [UInt8]
    /// The size in bytes, including the trailer.
    public let size: Int
    private let file: BackupFile
    private let thread: BlockingThread

    init(of registry: Registry, file: BackupFile, thread: BlockingThread) {
        self.index = LogIndex(registry.shownIndex)
        self.term = registry.appliedTerm
        self.logTime = registry.newestWallTime
        self.hash = registry.hashes.restorable
        self.size = file.size + BackupTrailer.count
        self.file = file
        self.thread = thread
    }

    /// Returns the next piece, or nil at the end.
    public func next() async throws -> [UInt8]? {
        let file = self.file
        return try await self.thread.run { try file.next() }
    }
}

/// The file of a backup. Its name is already removed, so the data are deleted after the last piece, or with the last
/// reference. Unchecked: only the thread of its `Backup` uses it.
final class BackupFile: @unchecked Sendable {
    /// Nil after the last piece.
    private var file: OpenFile?
    let size: Int
    private var hash = SHA256()
    private static let pieceBytes = 256 * 1024

    /// Opens the file. The caller then removes its name.
    init(path: String) throws(StorageError) {
        do { self.file = try OpenFile(reading: path) } catch { throw .fatal("open \(path): \(error.reason)") }
        self.size = self.file?.size ?? 0
    }

    func next() throws(StorageError) -> [UInt8]? {
        guard let file else { return nil }
        let piece: [UInt8]
        do { piece = try file.read(upTo: Self.pieceBytes) } catch {
            throw .fatal("reading the backup: \(error.reason)")
        }
        if piece.isEmpty {
            self.file = nil
            return BackupTrailer.bytes(self.hash)
        }
        self.hash.update(piece)
        return piece
    }
}

/// The end of a backup: eight marker bytes and the SHA-256 of everything before. SQLite ignores it.
enum BackupTrailer {
    static let magic = Array("SERAIBK1".utf8)
    static let count = 40

    static func bytes(_ hash: SHA256) -> [UInt8] { Self.magic + hash.finalize().bytes }
}

extension Server {
    /// Writes the state as a snapshot file. With `stale`, uses this server's own state without asking the leader.
    /// - Parameter thread: does the work; nil for the thread of the server's other files.
    public func backup(stale: Bool, on thread: BlockingThread? = nil) async throws(ClusterError) -> Backup {
        let view = try await self.view(stale ? .stale : .consistent, timeout: .seconds(10))
        return try await self.backup(of: view.registry, made: SystemClock.wallTime(), on: thread)
    }

    /// - Parameter made: the time of the state, in nanoseconds since 1970.
    public func backup(
        of registry: Registry, made: UInt64?, on thread: BlockingThread? = nil
    ) async throws(ClusterError) -> Backup {
        let thread = thread ?? self.files
        let configuration = self.loop.published.withLock { $0.configuration }
        let directory = self.newScratchDirectory()
        do {
            let file = try await thread.run {
                defer { Self.removeDirectory(directory) }
                let store = try SnapshotStore(directory: directory)
                let meta = try store.write(
                    registry.withoutRemains, index: registry.appliedIndex, term: registry.appliedTerm,
                    configuration: configuration,
                    configurationIndex: registry.appliedIndex, chain: [UInt8](repeating: 0, count: 16),
                    made: made)
                return try BackupFile(path: store.path(of: meta))
            }
            return Backup(of: registry, file: file, thread: thread)
        } catch StorageError.diskFull {
            throw .refused(.failed, "no space left on this server's disk for the backup")
        } catch let error as ClusterError {
            throw error
        } catch {
            throw .refused(.failed, "the backup could not be made: \(error)")
        }
    }

    private func newScratchDirectory() -> String {
        "\(self.settings.dataDirectory)/backup-\(UInt64.random(in: 1 << 60 ... .max))"
    }

    private static func removeDirectory(_ directory: String) {
        let files = PosixFileSystem()
        for name in (try? files.list(directory)) ?? [] { unlink("\(directory)/\(name)") }
        rmdir(directory)
    }

    /// Removes the files of interrupted backups and snapshots. An operator's own `backup-daily` stays.
    static func removeLeftovers(in dataDirectory: String) {
        unlink("\(ServerFiles.logDirectory(dataDirectory))/snapshots/writing.tmp")
        for name in (try? PosixFileSystem().list(dataDirectory)) ?? []
        where name.hasPrefix("backup-") && name.count > 19 && UInt64(name.dropFirst(7)) != nil {
            Self.removeDirectory("\(dataDirectory)/\(name)")
        }
    }

    /// Replaces the cluster's keys, sessions and catalog with those of a backup, through the log. Returns when this
    /// server uses the restored state. A damaged backup is refused with status 400 and changes nothing.
    public func restore(_ next: @Sendable () async throws -> [UInt8]?) async throws(ClusterError) {
        try await self.restore { () async throws(ClusterError) in
            let state = try await self.read(backup: next).state
            return (state, state.indexFloor)
        } saving: { () async throws(ClusterError) in
        }
    }

    /// Restores any state. The state is made by a function, so that its memory is free before the log brings it back.
    /// Rows keep their indexes. All later indexes are above those, and above `indexFloor`.
    /// - Parameter save: keeps the present state. No write is acknowledged between its last call and the restore.
    public func restore(
        stateOf make: () async throws(ClusterError) -> (state: Registry, indexFloor: UInt64),
        saving save: () async throws(ClusterError) -> Void
    ) async throws(ClusterError) {
        var restored = try await self.encode(try await make())
        try await DocumentStore(self).prepareServers()
        restored.indexFloor = try await self.indexFloor(for: restored)
        _ = try await self.view(.consistent, timeout: .seconds(10))
        let bytes: Int = restored.pieces.reduce(0) { $0 + $1.count }
        try await self.demandRoom(toRestore: bytes)
        self.noticeRestore()
        var commit: LogRestoreCommit = .init()
        commit.indexFloor = restored.indexFloor
        commit.awaitsAgents = restored.isIntoNewServers
        commit.id = try await self.replicate(&restored)
        try await self.finishRestore(commit, saving: save)
        self.logger.notice("a backup was restored", metadata: ["bytes": "\(bytes)"])
        _ = try await self.view(.consistent, timeout: .seconds(10))
        self.noticeRestore()
        await self.agentService.nameHistory()
    }

    private func indexFloor(for state: EncodedState) async throws(ClusterError) -> UInt64 {
        let (present, founding): (UInt64, HistoryID?) = try await self.view(.consistent, timeout: .seconds(10)).reading
        {
            ($0.shownIndex, $0.founding(ofCluster: self.clusterID))
        }
        // This log has gone on from the backup, so it is above all that clients have seen.
        if state.founding != nil, state.founding == founding, state.index <= present { return 0 }
        return Registry.restoreFloor(above: max(state.index, state.indexFloor), now: SystemClock.wallTime())
    }

    private struct EncodedState: Sendable {
        var pieces: [[UInt8]] = []
        var hash: [UInt8]
        var index: UInt64
        var indexFloor: UInt64
        var founding: HistoryID?
        var isIntoNewServers: Bool
    }

    private func encode(_ made: (state: Registry, indexFloor: UInt64)) async throws(ClusterError) -> EncodedState {
        try Self.demandKnownLevel(of: made.state)
        let encoded = try? await self.files.run {
            var state: Registry = made.state.withImportRecord
            state.noteRestore(over: self.registry, ofCluster: self.clusterID)
            let isIntoNewServers: Bool = self.noteOriginal(in: &state)
            var encoded = EncodedState(
                hash: state.hashes.restorable, index: state.shownIndex, indexFloor: made.indexFloor,
                founding: state.founding(ofCluster: self.clusterID),
                isIntoNewServers: isIntoNewServers)
            state.encodeRows(.restorable, pieceBytes: Self.restorePieceBytes) { bytes in
                for start in stride(from: 0, to: bytes.count, by: 2 * Self.restorePieceBytes) {
                    encoded.pieces.append(Array(bytes[start...].prefix(2 * Self.restorePieceBytes)))
                }
            }
            return encoded
        }
        guard let encoded else { throw .shuttingDown }
        return encoded
    }

    /// The state in a backup, and when the backup was made. It refuses what `restore` refuses.
    public func read(
        backup next: @Sendable () async throws -> [UInt8]?
    ) async throws(ClusterError) -> (state: Registry, made: UInt64?) {
        let found: (state: Registry, made: UInt64?) = try await self.receive(next, on: self.files) {
            (state: try $0.readArchive($1).withRelinkedLogins, made: try $0.time(ofArchive: $1))
        }
        try Self.demandKnownLevel(of: found.state)
        return found
    }

    private static func demandKnownLevel(of backup: Registry) throws(ClusterError) {
        if let complaint = backup.levelComplaint { throw .refused(.invalid, "the backup \(complaint)") }
    }

    /// Throws unless a restore of the backup would bring back a state with this `StateHashes.restorable`. It needs little
    /// memory.
    public func verify(
        _ next: @Sendable () async throws -> [UInt8]?, hash: [UInt8], on thread: BlockingThread
    ) async throws(ClusterError) {
        let found = try await self.receive(next, on: thread) { try $0.restorableHash(ofArchive: $1) }
        if found != hash {
            throw .refused(.invalid, "the backup has another state than the one that was saved")
        }
    }

    /// Writes a backup into a temporary file, checks its SHA-256, and lets `read` use it.
    private func receive<Value: Sendable>(
        _ next: @Sendable () async throws -> [UInt8]?, on thread: BlockingThread,
        _ read: @escaping @Sendable (SnapshotStore, _ path: String) throws -> Value
    ) async throws(ClusterError) -> Value {
        let directory = self.newScratchDirectory()
        do throws(ClusterError) {
            return try await self.receive(next, in: directory, on: thread, read)
        } catch {
            try? await thread.run { Self.removeDirectory(directory) }
            throw error
        }
    }

    private func receive<Value: Sendable>(
        _ next: @Sendable () async throws -> [UInt8]?, in directory: String, on thread: BlockingThread,
        _ read: @escaping @Sendable (SnapshotStore, _ path: String) throws -> Value
    ) async throws(ClusterError) -> Value {
        let path = "\(directory)/backup.db"
        do {
            try await thread.run { try PosixFileSystem().createDirectory(directory) }
            var size: UInt64 = 0
            while let piece = try await next() {
                let offset = size
                size += UInt64(piece.count)
                guard size <= Registry.largestRestore else {
                    throw ClusterError.refused(
                        .tooLarge, "the backup is larger than \(Registry.largestRestore) bytes")
                }
                try await thread.run { try PosixFileSystem().write(path, at: offset, piece) }
            }
            let total = size
            guard total > 0 else { throw ClusterError.refused(.invalid, "the backup is empty") }
            return try await thread.run {
                defer { Self.removeDirectory(directory) }
                try Self.checkTrailer(path, size: total)
                return try read(SnapshotStore(directory: directory), path)
            }
        } catch let error as ClusterError {
            throw error
        } catch StorageError.corrupt(let text) {
            throw .refused(.invalid, "the backup can't be used: \(text)")
        } catch StorageError.newerFormat(_, let found, let supported) {
            throw .refused(
                .invalid, "the backup has format \(found), this version knows up to \(supported)")
        } catch StorageError.diskFull {
            throw .refused(.failed, "no space left on this server's disk for the backup")
        } catch is CancellationError {
            throw .shuttingDown
        } catch {
            throw .refused(.failed, "the backup could not be read: \(error)")
        }
    }

    /// A backup without a trailer is a plain snapshot file, which only SQLite's own checks can verify.
    private static func checkTrailer(_ path: String, size: UInt64) throws(StorageError) {
        let files = PosixFileSystem()
        guard size > UInt64(BackupTrailer.count) else { throw .corrupt("it is too short") }
        let end = size - UInt64(BackupTrailer.count)
        let trailer = try files.read(path, at: end, count: BackupTrailer.count)
        guard trailer.starts(with: BackupTrailer.magic) else {
            // SQLite would fill a short last page with zeros.
            let isDatabase: Bool = try files.read(path, at: 0, count: 15).elementsEqual("SQLite format 3".utf8)
            if isDatabase, !size.isMultiple(of: 4096) { throw .corrupt("it is cut off, or its end is damaged") }
            return
        }
        var hash = SHA256()
        var offset: UInt64 = 0
        while offset < end {
            let piece = try files.read(path, at: offset, count: Int(min(1 << 20, end - offset)))
            if piece.isEmpty { throw .corrupt("it is cut off") }
            hash.update(piece)
            offset += UInt64(piece.count)
        }
        if BackupTrailer.bytes(hash) != trailer { throw .corrupt("its SHA-256 is wrong") }
        if truncate(path, off_t(end)) != 0 { throw .fatal("truncate \(path): \(systemReason())") }
    }

    /// The usual size of one part in the log, in bytes. A part has at most twice as many.
    private static let restorePieceBytes = 256 * 1024

    /// Frees each piece when the log has it.
    /// - Returns: the id of the restore.
    private func replicate(_ state: inout EncodedState) async throws(ClusterError) -> UInt64 {
        let id = UInt64.random(in: 1 ... .max)
        var begin = LogCommand()
        begin.restoreBegin.id = id
        begin.restoreBegin.totalBytes = UInt64(state.pieces.reduce(0) { $0 + $1.count })
        begin.restoreBegin.sha256 = .init(state.hash)
        try await self.proposeRestore(begin)
        var offset: UInt64 = 0
        for place in state.pieces.indices {
            var piece = LogCommand()
            piece.restoreChunk.id = id
            piece.restoreChunk.offset = offset
            piece.restoreChunk.data = .init(exchange(&state.pieces[place], with: []))
            try await self.proposeRestore(piece)
            offset += UInt64(piece.restoreChunk.data.count)
        }
        return id
    }

    /// Saves the state again if the leader has changed meanwhile, or has gone on with writes.
    private func finishRestore(
        _ commit: LogRestoreCommit, saving save: () async throws(ClusterError) -> Void
    ) async throws(ClusterError) {
        var command: LogCommand = .init()
        command.restoreCommit = commit
        for _ in 0..<3 {
            try await self.holdWrites(for: commit.id)
            // A disk that hangs must not hold them for ever.
            let renewals: Task<Void, Never> = Task {
                for _ in 0..<300 {
                    if (try? await Task.sleep(for: .seconds(1))) == nil { return }
                    try? await self.holdWrites(for: commit.id)
                }
            }
            defer { renewals.cancel() }
            command.restoreCommit.savedAt = try await self.view(.consistent, timeout: .seconds(10)).reading {
                $0.appliedIndex.rawValue
            }
            try await save()
            do throws(ClusterError) {
                return try await self.proposeRestore(command)
            } catch {
                guard case .refused(.invalid, _) = error else { throw error }
            }
        }
        throw .unavailable("nothing was restored, because the leader could not hold writes back: try again")
    }

    /// Its result is always a failure, because the piece is empty.
    private func holdWrites(for restore: UInt64) async throws(ClusterError) {
        var piece: LogCommand = .init()
        piece.restoreChunk.id = restore
        _ = try await self.propose(piece, identity: "operator", timeout: .seconds(30))
    }

    private func proposeRestore(_ command: LogCommand) async throws(ClusterError) {
        let result = try await self.propose(command, identity: "operator", timeout: .seconds(30))
        if case .failure(let failure)? = result.kind { throw .refused(.failed, failure.text) }
    }
}
