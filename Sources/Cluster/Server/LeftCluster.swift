import Files
import FoundationEssentials
import Glibc
import Storage

/// A server that has left must not found a cluster, because its own goes on. So the file `leaving` has the cluster's id and the
/// addresses of the other servers. It moves aside with the log, and is removed when the server has joined again.
public struct LeftCluster: Sendable {
    private(set) var paths: [String] = []
    public private(set) var addresses: [String] = []
    /// The logs of completed leaves. The cluster has all their writes.
    private var obsolete: [String] = []

    /// The file that marks such a log. It has the cluster's id.
    public static let completed: String = "left"

    static func content(cluster: String, addresses: [String]) -> [UInt8] {
        Array(([cluster] + addresses).joined(separator: "\n").utf8)
    }

    /// Blocks.
    public init(_ cluster: String, in directory: String) throws {
        for name in try PosixFileSystem().list(directory) where name.hasPrefix("raft.left-") {
            if try Self.lines(of: "\(directory)/\(name)/\(Self.completed)").first == cluster {
                self.obsolete.append("\(directory)/\(name)")
            }
            let path: String = "\(directory)/\(name)/leaving"
            let lines: [String] = try Self.lines(of: path)
            guard lines.first == cluster else { continue }
            self.paths.append(path)
            self.addresses += lines.dropFirst()
        }
    }

    private static func lines(of path: String) throws(FileFailure) -> [String] {
        do throws(FileFailure) {
            let bytes: [UInt8] = try OpenFile(reading: path).read(16_384, at: 0)
            return String(decoding: bytes, as: UTF8.self).split(separator: "\n").map(String.init)
        } catch {
            // Only a log that was moved aside for a leave has this file. An operator may have packed one as `raft.left-ID.tar`.
            if error.isMissing || error.code == ENOTDIR { return [] }
            throw error
        }
    }

    /// Keeps only the log of the last leave. Logs that a repair has moved aside stay. Blocks.
    func forget() throws {
        if self.paths.isEmpty { return }
        for path in self.paths { try PosixFileSystem().remove(path) }
        for path in self.obsolete where !self.paths.contains("\(path)/leaving") {
            try FileManager.default.removeItem(atPath: path)
        }
    }
}
