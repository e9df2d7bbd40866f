import Backups
import Cluster
import ClusterAPI
import NIOCore
import NIOPosix
import SnapshotArchive
import Storage
import Units

/// Keeps the state from before each restore as a backup, so that a restore can be undone by another one.
struct FormerStates: Sendable {
    private let server: Server
    private let dataDirectory: String
    private var folder: String { "\(self.dataDirectory)/before-restore" }

    private static let kept: Int = 3
    private static let ending: String = ".snap"
    /// Begins the names of the files that this process is writing. Others are left from a crash.
    private static let process: String = "\(UInt64.random(in: .min ... .max))-"

    init(_ server: Server, in dataDirectory: String) { (self.server, self.dataDirectory) = (server, dataDirectory) }

    /// - Returns: the path of the backup, which is durable.
    func keepPresent() async throws(ClusterError) -> String {
        let unfinished: String = "\(self.folder)/\(Self.process)\(UInt64.random(in: .min ... .max)).tmp"
        do {
            let bytes: UInt64 = await self.server.storedBytes()
            try await Self.call { files in
                try DiskRoom.demand(bytes, in: self.dataDirectory)
                try files.createDirectory(self.folder)
            }
            let pieces: ByteSource = try await self.server.backup(stale: false).archive
            var size: UInt64 = 0
            while let piece = try await pieces() {
                try await Self.call { [size] in try $0.write(unfinished, at: size, Array(piece.readableBytesView)) }
                size += UInt64(piece.readableBytes)
            }
            return try await Self.call { try self.publish(unfinished, $0) }
        } catch {
            // The first restore after a restart removes it otherwise.
            try? await Self.call { try $0.remove(unfinished) }
            if let error = error as? ClusterError { throw error }
            throw .refused(status: 500, text: "nothing was restored, because the present state can't be kept: \(error)")
        }
    }

    /// Numbers order the files, because a clock may be wrong.
    private func publish(_ unfinished: String, _ files: PosixFileSystem) throws(StorageError) -> String {
        let names: [String] = try files.list(self.folder)
        let numbers: [UInt32] = names.filter { $0.hasSuffix(Self.ending) }
            .compactMap { UInt32($0.dropLast(Self.ending.count)) }.sorted()
        let path: String = "\(self.folder)/\(UInt64(numbers.last ?? 0) + 1)\(Self.ending)"
        try files.sync(unfinished)
        try files.rename(unfinished, to: path)
        try files.syncDirectory(self.folder)
        let leftovers: [String] = names.filter { $0.hasSuffix(".tmp") && !$0.hasPrefix(Self.process) }
        for name in numbers.dropLast(Self.kept - 1).map({ "\($0)\(Self.ending)" }) + leftovers {
            try files.remove("\(self.folder)/\(name)")
        }
        return path
    }

    private static func call<Value: Sendable>(_ body: @escaping @Sendable (PosixFileSystem) throws -> Value)
        async throws -> Value
    {
        try await NIOThreadPool.singleton.runIfActive { try body(PosixFileSystem()) }
    }
}
