import Glibc

/// A file that is read or written from its beginning to its end. It is closed when its last user is gone.
package final class OpenFile: Sendable {
    package static let standardInput = OpenFile(0, path: "/dev/stdin")

    private let descriptor: Int32
    private let path: String

    private init(_ descriptor: Int32, path: String) {
        self.descriptor = descriptor
        self.path = path
    }

    private convenience init(_ path: String, flags: Int32) throws(FileFailure) {
        let descriptor = open(path, flags | O_CLOEXEC, 0o600)
        guard descriptor >= 0 else { throw FileFailure("open", path, errno) }
        self.init(descriptor, path: path)
    }

    package convenience init(reading path: String) throws(FileFailure) { try self.init(path, flags: O_RDONLY) }

    /// Only its owner may read a new file. An existing file is emptied, unless `mustBeNew` refuses it.
    package convenience init(writing path: String, mustBeNew: Bool) throws(FileFailure) {
        try self.init(path, flags: O_WRONLY | O_CREAT | (mustBeNew ? O_EXCL : O_TRUNC))
    }

    deinit { close(self.descriptor) }

    /// Empty at the end of the file.
    package func read(upTo most: Int) throws(FileFailure) -> [UInt8] {
        var piece = [UInt8](repeating: 0, count: most)
        while true {
            let count = piece.withUnsafeMutableBytes { Glibc.read(self.descriptor, $0.baseAddress, $0.count) }
            if count >= 0 { return Array(piece[..<count]) }
            if errno != EINTR { throw FileFailure("read", self.path, errno) }
        }
    }

    /// For a regular file. It does not move the position of `read`.
    package func read(upTo most: Int, at offset: Int) throws(FileFailure) -> [UInt8] {
        var piece = [UInt8](repeating: 0, count: most)
        let count = piece.withUnsafeMutableBytes { pread(self.descriptor, $0.baseAddress, $0.count, off_t(offset)) }
        guard count >= 0 else { throw FileFailure("read", self.path, errno) }
        piece.removeLast(most - count)
        return piece
    }

    /// Nil for a pipe and the like.
    package var size: Int? {
        var status = stat()
        return fstat(self.descriptor, &status) == 0 && status.st_mode & S_IFMT == S_IFREG ? Int(status.st_size) : nil
    }

    /// A new file without a name. It is gone when this process ends.
    package static func temporary() throws(FileFailure) -> OpenFile {
        var path = Array(((getenv("TMPDIR").map { String(cString: $0) } ?? "/tmp") + "/serai-XXXXXX").utf8CString)
        let descriptor = mkstemp(&path)
        let name = String(decoding: path.dropLast().map { UInt8(bitPattern: $0) }, as: UTF8.self)
        guard descriptor >= 0 else { throw FileFailure("create", name, errno) }
        unlink(name)
        return OpenFile(descriptor, path: name)
    }

    func readToEnd() throws(FileFailure) -> [UInt8] {
        var bytes: [UInt8] = []
        while true {
            let piece = try self.read(upTo: 64 * 1024)
            if piece.isEmpty { return bytes }
            bytes += piece
        }
    }

    package func write(_ bytes: [UInt8]) throws(FileFailure) {
        if let error = Output.write(bytes, to: self.descriptor) { throw FileFailure("write", self.path, error) }
    }

    /// Returns when the disk has all that was written.
    package func synchronize() throws(FileFailure) {
        if fsync(self.descriptor) != 0 { throw FileFailure("sync", self.path, errno) }
    }
}
