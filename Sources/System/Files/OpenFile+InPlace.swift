import Glibc
import SystemPackage

// Files that are changed in place, such as logs and locks.
extension OpenFile {
    public struct Options: OptionSet, Sendable {
        public let rawValue: CInt
        public init(rawValue: CInt) { self.rawValue = rawValue }

        public static let create: Options = .init(rawValue: O_CREAT)
        public static let append: Options = .init(rawValue: O_APPEND)
        public static let truncate: Options = .init(rawValue: O_TRUNC)
        public static let refuseLinks: Options = .init(rawValue: O_NOFOLLOW)
    }

    /// Opens a file for reading and writing.
    public convenience init(changing path: String, _ options: Options = [], mode: mode_t = 0o600) throws(FileFailure) {
        try self.init(path, .readWrite, FileDescriptor.OpenOptions(rawValue: options.rawValue), mode: mode)
    }

    /// Returns fewer bytes only at the end of the file.
    public func read(_ count: Int, at offset: Int) throws(FileFailure) -> [UInt8] {
        var bytes: [UInt8] = try self.read(upTo: count, at: offset)
        while bytes.count < count, !bytes.isEmpty {
            let piece: [UInt8] = try self.read(upTo: count - bytes.count, at: offset + bytes.count)
            if piece.isEmpty { break }
            bytes += piece
        }
        return bytes
    }

    public func write(_ bytes: [UInt8], at offset: Int) throws(FileFailure) {
        _ = try attempt("write", self.path) { try self.file.writeAll(toAbsoluteOffset: Int64(offset), bytes) }
    }

    public func truncate(to size: Int) throws(FileFailure) {
        try attempt("write", self.path) { try self.file.resize(to: Int64(size)) }
    }

    /// Returns when the disk has the content and the size. The times of the file may still be missing.
    public func synchronizeData() throws(FileFailure) {
        if fdatasync(self.file.rawValue) != 0 { throw FileFailure("fdatasync", self.path) }
    }

    /// Makes the next reading of a synchronized file come from the disk, not from the kernel's copy.
    public func dropFromCache() { posix_fadvise(self.file.rawValue, 0, 0, POSIX_FADV_DONTNEED) }

    /// Locks the file until it is closed, or until this process ends.
    /// - Returns: false if another has the lock.
    public func tryLock() throws(FileFailure) -> Bool {
        if flock(self.file.rawValue, LOCK_EX | LOCK_NB) == 0 { return true }
        if errno == EWOULDBLOCK { return false }
        throw FileFailure("flock", self.path)
    }

    // MARK: - Room on the disk

    /// Makes the file at least this long, with blocks of its own.
    public func allocate(_ size: Int) throws(FileFailure) {
        let code: Int32 = posix_fallocate(self.file.rawValue, 0, off_t(size))
        if code != 0 { throw FileFailure("fallocate", self.path, code) }
    }

    private typealias Allocate = @convention(c) (Int32, Int32, off_t, off_t) -> Int32

    /// glibc's headers hide this function from Swift.
    private static let fallocate: Allocate? = dlsym(nil, "fallocate").map { unsafeBitCast($0, to: Allocate.self) }
    private static let keepsSize: Int32 = 1

    /// Gives the file blocks for later writes, and keeps its size.
    /// - Returns: false if the file system can't reserve anything.
    public func reserve(_ range: Range<Int>) throws(FileFailure) -> Bool {
        guard let fallocate = Self.fallocate else { return false }
        while fallocate(self.file.rawValue, Self.keepsSize, off_t(range.lowerBound), off_t(range.count)) != 0 {
            if errno == EINTR { continue }
            if errno == EOPNOTSUPP || errno == ENOSYS { return false }
            throw FileFailure("fallocate", self.path)
        }
        return true
    }

    /// Throws `ENOSPC` if the file system has less room than that.
    public func demandRoom(for bytes: Int) throws(FileFailure) {
        var system: statvfs = statvfs()
        guard fstatvfs(self.file.rawValue, &system) == 0 else { throw FileFailure("stat", self.path) }
        if DiskSpace(system).free < bytes { throw FileFailure("write", self.path, ENOSPC) }
    }
}
