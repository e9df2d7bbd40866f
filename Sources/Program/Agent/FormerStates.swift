import Backups
import ClusterAPI
import Files
import Glibc
import NIOCore
import NIOPosix
import Registry
import Server
import SnapshotArchive
import Storage
import Undo
import Units

/// Keeps the state from before each restore as a backup, so that a restore can be undone by another one.
struct FormerStates: Sendable {
    enum Occasion: String {
        case restore
        /// The records of a primary datacenter replace the own ones.
        case replacement
        /// A recovery or a rejoin has set a log aside, and an erasure has turned that into a backup.
        case repair
    }

    var occasion: Occasion = .restore
    /// A folder in place of the occasion's own.
    var place: String?
    private let server: Server
    private let dataDirectory: String
    private var folder: String { self.place ?? "\(self.dataDirectory)/before-\(self.occasion.rawValue)" }

    private static let kept: Int = 3
    private static let ending: String = ".snap"
    /// This prefix begins the names of the files that this process is writing. Others are left from a crash.
    private static let process: String = "\(UInt64.random(in: .min ... .max))-"

    init(_ server: Server, in dataDirectory: String) { (self.server, self.dataDirectory) = (server, dataDirectory) }

    /// Throws if `keepPresent` would lack room.
    func demandRoom() async throws(ClusterError) {
        let bytes: UInt64 = await self.server.storedBytes(onlyLog: true)
        do {
            try await Self.call { files in
                try DiskRoom.demand(bytes, in: self.dataDirectory)
                try files.createDirectory(self.folder)
            }
        } catch {
            throw self.refusal(error)
        }
    }

    /// Call `demandRoom` first. The file is named after the index at which its history began. So an attempt that has failed takes no
    /// place of its own.
    /// - Returns: the path of the backup, which is durable.
    func keepPresent() async throws(ClusterError) -> String {
        do {
            let history: UInt64 = try await self.server.view(.default, timeout: .seconds(10)).reading {
                self.occasion == .restore ? $0.restoreIndex : $0.documentIndex(Registry.copyKind)
            }
            let path: String = "\(self.folder)/\(history)\(Self.ending)"
            try await self.write(try await self.server.backup(stale: false), to: path)
            return path
        } catch {
            throw self.refusal(error)
        }
    }

    private func refusal(_ error: any Error) -> ClusterError {
        let verb: String = self.occasion == .restore ? "restored" : "replaced"
        return error as? ClusterError
            ?? .refused(.failed, "nothing was \(verb), because the present state can't be kept: \(error)")
    }

    /// - Returns: the path of the backup, which is durable.
    func keep(_ state: Registry, as name: String) async throws -> String {
        let path: String = "\(self.folder)/\(name)\(Self.ending)"
        try await self.server.demandRoom(forCopies: 2, of: state)
        try await Self.call { try $0.createDirectory(self.folder) }
        try await self.write(try await self.server.backup(of: state, made: state.newestWallTime), to: path)
        return path
    }

    private func write(_ backup: Backup, to path: String) async throws {
        let unfinished: String = "\(self.folder)/\(Self.process)\(UInt64.random(in: .min ... .max)).tmp"
        do {
            let pieces: ByteSource = backup.archive
            var size: UInt64 = 0
            while let piece = try await pieces() {
                try await Self.call { [size] in try $0.write(unfinished, at: size, Array(piece.readableBytesView)) }
                size += UInt64(piece.readableBytes)
            }
            try await Self.call { try self.publish(unfinished, as: path, $0) }
        } catch {
            // The first restore after a restart removes it otherwise.
            try? await Self.call { try $0.remove(unfinished) }
            throw error
        }
    }

    /// Writes the files anew that have values which were erased after `index`.
    /// - Returns: the files that are deleted instead, because they are damaged or the orders are no longer known.
    func erase(after index: UInt64, in present: Registry) async throws -> [String] {
        let names: [String] = try await Self.call { Folder.exists(self.folder) ? try $0.list(self.folder) : [] }
        var deleted: [String] = []
        for name in names.sorted() {
            let path: String = "\(self.folder)/\(name)"
            if name.hasSuffix(".tmp"), !name.hasPrefix(Self.process) { try await Self.call { try $0.remove(path) } }
            guard name.hasSuffix(Self.ending), try await !self.erase(path, after: index, in: present) else { continue }
            try await Self.call { try $0.remove(path) }
            deleted.append(path)
        }
        return deleted
    }

    /// - Returns: false if the file may still have erased values.
    private func erase(_ path: String, after index: UInt64, in present: Registry) async throws -> Bool {
        // The file is unpacked on the disk. Only then is its size known.
        try await self.server.demandRoom(forCopies: 1, of: present)
        let file: OpenFile = try await Self.call { _ in try OpenFile(reading: path) }
        let archive: ByteSource = {
            let piece: [UInt8] = try await Self.call { _ in try file.read(upTo: 256 << 10) }
            return piece.isEmpty ? nil : ByteBuffer(bytes: piece)
        }
        let former: (state: Registry, made: UInt64?)
        do throws(ClusterError) {
            former = try await self.server.read(backup: Backup.state(in: archive))
        } catch {
            if case .refused(.invalid, _) = error { return false }
            throw error
        }
        let state: Registry = former.state
        // A repaired state is from another past, so its indexes don't tell which orders are older than it.
        let first: UInt64 = self.occasion == .repair ? index : max(index, state.shownIndex)
        guard let orders = Erasure(after: first, in: present, ofCluster: self.server.clusterID, unknownTo: state) else {
            return false
        }
        guard let clean = try await Self.call({ _ in try orders.applied(to: state, present: present) }) else {
            return true
        }
        try await self.server.demandRoom(forCopies: 2, of: clean)
        try await self.write(try await self.server.backup(of: clean, made: former.made), to: path)
        return true
    }

    private func publish(_ unfinished: String, as path: String, _ files: PosixFileSystem) throws(StorageError) {
        try files.sync(unfinished)
        try files.rename(unfinished, to: path)
        try files.syncDirectory(self.folder)
        for name in try files.list(self.folder) where name.hasSuffix(".tmp") && !name.hasPrefix(Self.process) {
            try files.remove("\(self.folder)/\(name)")
        }
    }

    /// Call it only after a restore has succeeded: the restored file may be one of the old ones.
    func removeOld(besides newest: String) async throws {
        try await Self.call { files in
            let paths: [String] = try files.list(self.folder).filter { $0.hasSuffix(Self.ending) }
                .compactMap { UInt64($0.dropLast(Self.ending.count)) }.sorted()
                .map { "\(self.folder)/\($0)\(Self.ending)" }
            // An operator may try several backups in a row. Only the state before the first has writes that no backup has.
            let first: String? = try paths.first(where: Self.isFromLastDay)
            for path in paths.filter({ $0 != newest }).dropLast(Self.kept - 1) where path != first {
                try files.remove(path)
            }
        }
    }

    private static func isFromLastDay(_ path: String) throws -> Bool {
        var facts = stat()
        guard stat(path, &facts) == 0 else { throw IOError(errnoCode: errno, reason: "stat \(path)") }
        return facts.st_mtim.tv_sec + 86_400 > Int(SystemClock.wallTime() / 1_000_000_000)
    }

    private static func call<Value: Sendable>(_ body: @escaping @Sendable (PosixFileSystem) throws -> Value)
        async throws -> Value
    {
        try await NIOThreadPool.singleton.runIfActive { try body(PosixFileSystem()) }
    }
}
