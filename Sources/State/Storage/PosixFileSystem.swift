import Files
import Glibc

/// Real files. It has no state: each call opens the files that it needs.
public struct PosixFileSystem: FileSystem {
    public init() {}

    public var vfsName: String? { nil }

    public func createDirectory(_ path: String) throws(StorageError) {
        if path.isEmpty || path == "/" || path == "." { return }
        var status = stat()
        let parent = parentDirectory(path)
        if stat(path, &status) == 0 {
            guard status.st_mode & S_IFMT == S_IFDIR else { throw .invalid("\(path) is not a directory") }
            // An earlier start may have created the directory and ended before the directory entry was synced.
            return try self.syncDirectory(parent, ifReadable: true)
        }
        if errno != ENOENT { throw Self.failure("stat", path) }
        try self.createDirectory(parent)
        if mkdir(path, 0o700) != 0 && errno != EEXIST { throw Self.failure("mkdir", path) }
        try self.syncDirectory(parent)
    }

    public func size(_ path: String) throws(StorageError) -> UInt64? {
        var status = stat()
        if stat(path, &status) == 0 { return UInt64(max(0, status.st_size)) }
        if errno == ENOENT { return nil }
        throw Self.failure("stat", path)
    }

    public func list(_ directory: String) throws(StorageError) -> [String] {
        do { return try Folder.names(in: directory) } catch {
            if error.isMissing { return [] }
            throw Self.failure(error.call == "open" ? "opendir" : error.call, directory, error.code)
        }
    }

    public func read(_ path: String, at offset: UInt64, count: Int) throws(StorageError) -> [UInt8] {
        let file = try Self.open(path, O_RDONLY)
        defer { close(file) }
        var bytes = [UInt8](repeating: 0, count: count)
        var filled = 0
        while filled < count {
            let got = bytes.withUnsafeMutableBytes { buffer in
                pread(file, buffer.baseAddress.map { $0 + filled }, count - filled, off_t(offset) + off_t(filled))
            }
            if got < 0 && errno == EINTR { continue }
            if got < 0 { throw Self.failure("read", path) }
            if got == 0 { break }
            filled += got
        }
        if filled < count { bytes.removeLast(count - filled) }
        return bytes
    }

    public func write(_ path: String, at offset: UInt64, _ bytes: [UInt8]) throws(StorageError) {
        let file = try Self.open(path, O_WRONLY | O_CREAT)
        defer { close(file) }
        var written = 0
        while written < bytes.count {
            let put = bytes.withUnsafeBytes { buffer in
                pwrite(
                    file, buffer.baseAddress.map { $0 + written }, bytes.count - written, off_t(offset) + off_t(written)
                )
            }
            if put < 0 && errno == EINTR { continue }
            if put < 0 { throw Self.failure("write", path) }
            written += put
        }
    }

    public func sync(_ path: String) throws(StorageError) {
        let file = try Self.open(path, O_RDWR)
        defer { close(file) }
        if fdatasync(file) != 0 { throw Self.failure("fdatasync", path) }
    }

    public func syncDirectory(_ path: String) throws(StorageError) { try self.syncDirectory(path, ifReadable: false) }

    /// - Parameter ifReadable: skips a directory that this user may not read, like the one that systemd creates for
    ///   services with their own user. A user without this right can't have created anything there.
    private func syncDirectory(_ path: String, ifReadable: Bool) throws(StorageError) {
        if ifReadable, access(path, R_OK) != 0, errno == EACCES { return }
        do { try Folder.synchronize(path) } catch {
            throw Self.failure(error.call == "sync" ? "fsync" : error.call, path, error.code)
        }
    }

    public func rename(_ from: String, to: String) throws(StorageError) {
        if Glibc.rename(from, to) != 0 { throw Self.failure("rename", from) }
    }

    public func remove(_ path: String) throws(StorageError) {
        if unlink(path) != 0 && errno != ENOENT { throw Self.failure("unlink", path) }
    }

    public func reserve(_ path: String, bytes: UInt64) throws(StorageError) {
        let file = try Self.open(path, O_WRONLY | O_CREAT)
        defer { close(file) }
        let status = posix_fallocate(file, 0, off_t(bytes))
        if status != 0 { throw Self.failure("fallocate", path, status) }
    }

    public func lock(_ path: String) throws(StorageError) -> any FileLock {
        let file = try Self.open(path, O_RDWR | O_CREAT | O_NOFOLLOW)
        if flock(file, LOCK_EX | LOCK_NB) != 0 {
            let reason = errno
            close(file)
            guard reason == EWOULDBLOCK else { throw Self.failure("flock", path, reason) }
            let holder = String(decoding: try self.read(path, at: 0, count: 256), as: UTF8.self)
            let line = holder.split(separator: "\n").first.map(String.init) ?? "another process"
            throw .locked(directory: parentDirectory(path), owner: line)
        }
        let held = PosixFileLock(descriptor: file)
        // The text only informs the next process. The lock itself belongs to the kernel and ends with the process.
        let text = Array("pid \(getpid())\n".utf8)
        let put = text.withUnsafeBytes { pwrite(file, $0.baseAddress, $0.count, 0) }
        if put != text.count || ftruncate(file, off_t(text.count)) != 0 {
            // A full disk must not prevent the start, because the server may need to compact its log.
            if !NoRoom.says(errno) { throw Self.failure("write", path) }
        }
        return held
    }

    private static func open(_ path: String, _ flags: CInt) throws(StorageError) -> CInt {
        while true {
            let file = Glibc.open(path, flags | O_CLOEXEC, 0o600)
            if file >= 0 { return file }
            if errno != EINTR { throw Self.failure("open", path) }
        }
    }

    private static func failure(_ call: String, _ path: String, _ number: CInt = errno) -> StorageError {
        if NoRoom.says(number) { return .diskFull }
        return .fatal("\(call) \(path): \(systemReason(number))")
    }
}

/// The errors that mean "no space": the disk is full, the quota of the user or project is used up, or the file has
/// reached the largest size that the process limit or the file system allows.
enum NoRoom {
    static func says(_ number: CInt) -> Bool { number == ENOSPC || number == EDQUOT || number == EFBIG }
}

final class PosixFileLock: FileLock {
    private let descriptor: CInt
    init(descriptor: CInt) { self.descriptor = descriptor }
    deinit { close(self.descriptor) }
}
