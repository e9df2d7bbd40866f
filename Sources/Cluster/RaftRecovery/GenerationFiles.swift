import Cryptography
import Storage
import Transport
import Units

/// The generations in a data directory. All calls block.
///
/// | file | contents |
/// | --- | --- |
/// | `generation` | the newest one that this node has heard of |
/// | `raft/generation` | that of the log |
/// | `raft/generation.next` | that of a recovery which is under way |
public struct GenerationFiles: Sendable {
    public enum File: String, Sendable {
        case newest = "generation"
        case log = "raft/generation"
        case next = "raft/generation.next"
    }

    private let directory: String
    private let fileSystem: any FileSystem
    private static let bytesMax = 64 * 1024

    public init(in directory: String, fileSystem: any FileSystem = PosixFileSystem()) {
        self.directory = directory
        self.fileSystem = fileSystem
    }

    private func path(_ file: File) -> String { "\(self.directory)/\(file.rawValue)" }
    private func folder(_ file: File) -> String { file == .newest ? self.directory : "\(self.directory)/raft" }

    /// Nil if the file is missing, or was left by another cluster.
    public func read(_ file: File, of cluster: String) throws(StorageError) -> Generation? {
        let path = self.path(file)
        guard try self.fileSystem.size(path) != nil else { return nil }
        let bytes = try self.fileSystem.read(path, at: 0, count: Self.bytesMax)
        let body = Array(bytes.dropFirst(32))
        guard bytes.starts(with: Self.checksum(body)), let generation = Generation(bytes: body) else {
            let remedy: String = file == .log ? "start the server, which fixes it or says how" : "move it aside"
            throw .corrupt("\(path) is damaged: \(remedy)")
        }
        return generation.clusterID == cluster ? generation : nil
    }

    /// Like `read`, for a start. A damaged file is set aside: a node hears of the newest generation again from its peers.
    /// - Returns: also what was wrong.
    public func readNewest(of cluster: String) throws(StorageError) -> (generation: Generation?, damage: String?) {
        do throws(StorageError) {
            return (try self.read(.newest, of: cluster), nil)
        } catch {
            guard case .corrupt = error else { throw error }
            try self.fileSystem.rename(self.path(.newest), to: self.path(.newest) + ".damaged")
            return (nil, "\(self.path(.newest)) was damaged: this node hears of recoveries again from the others")
        }
    }

    /// Durable when it returns. After a crash, the file has the old or the new content.
    public func write(_ generation: Generation, to file: File) throws(StorageError) {
        let (temporary, body) = (self.path(file) + ".tmp", generation.bytes)
        try self.fileSystem.remove(temporary)
        try self.fileSystem.write(temporary, at: 0, Self.checksum(body) + body)
        try self.fileSystem.sync(temporary)
        try self.fileSystem.rename(temporary, to: self.path(file))
        try self.fileSystem.syncDirectory(self.folder(file))
    }

    public func remove(_ file: File) throws(StorageError) {
        guard try self.fileSystem.size(self.path(file)) != nil else { return }
        try self.fileSystem.remove(self.path(file))
        try self.fileSystem.syncDirectory(self.folder(file))
    }

    private static func checksum(_ body: [UInt8]) -> [UInt8] {
        var hash = SHA256()
        hash.update(body)
        return hash.finalize().bytes
    }
}
