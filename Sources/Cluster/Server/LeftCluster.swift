import Files
import Glibc
import Storage

/// A server that has left must not found a cluster, because its own goes on. So the file `leaving` has the cluster's id and the
/// addresses of the other servers. It moves aside with the log, and is removed when the server has joined again.
public struct LeftCluster: Sendable {
    private(set) var paths: [String] = []
    public private(set) var addresses: [String] = []

    static func content(cluster: String, addresses: [String]) -> [UInt8] {
        Array(([cluster] + addresses).joined(separator: "\n").utf8)
    }

    /// Blocks.
    public init(_ cluster: String, in directory: String) throws {
        for name in try PosixFileSystem().list(directory) where name.hasPrefix("raft.left-") {
            let path: String = "\(directory)/\(name)/leaving"
            let bytes: [UInt8] = try Self.read(path)
            let lines: [String] = String(decoding: bytes, as: UTF8.self).split(separator: "\n").map(String.init)
            guard lines.first == cluster else { continue }
            self.paths.append(path)
            self.addresses += lines.dropFirst()
        }
    }

    private static func read(_ path: String) throws(FileFailure) -> [UInt8] {
        do throws(FileFailure) {
            return try OpenFile(reading: path).read(16_384, at: 0)
        } catch {
            // Only a log that was moved aside for a leave has this file. An operator may have packed one as `raft.left-ID.tar`.
            if error.isMissing || error.code == ENOTDIR { return [] }
            throw error
        }
    }

    /// Blocks.
    func forget() throws(StorageError) { for path in self.paths { try PosixFileSystem().remove(path) } }
}
