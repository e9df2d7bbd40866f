import Storage

/// A server that has left must not found a cluster, because its own goes on. So the file `leaving` has the cluster's id and the
/// addresses of the other servers. It moves aside with the log, and is removed when the server has joined again.
struct LeftCluster: Sendable {
    private(set) var paths: [String] = []
    private(set) var addresses: [String] = []

    static func content(cluster: String, addresses: [String]) -> [UInt8] {
        Array(([cluster] + addresses).joined(separator: "\n").utf8)
    }

    /// Blocks.
    init(_ cluster: String, in directory: String) throws(StorageError) {
        let files = PosixFileSystem()
        for name in try files.list(directory) where name.hasPrefix("raft.left-") {
            let path: String = "\(directory)/\(name)/leaving"
            // Only a log that was moved aside for a leave has this file.
            let bytes: [UInt8] = (try? files.read(path, at: 0, count: 16_384)) ?? []
            let lines: [String] = String(decoding: bytes, as: UTF8.self).split(separator: "\n").map(String.init)
            guard lines.first == cluster else { continue }
            self.paths.append(path)
            self.addresses += lines.dropFirst()
        }
    }

    /// Blocks.
    func forget() throws(StorageError) { for path in self.paths { try PosixFileSystem().remove(path) } }
}
