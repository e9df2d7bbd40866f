import Glibc
import SystemPackage

/// A file that is closed when its last user is gone. All calls block.
public final class OpenFile: Sendable {
    public static let standardInput: OpenFile = .init(.standardInput, path: "/dev/stdin")

    let file: FileDescriptor
    let path: String

    private init(_ file: FileDescriptor, path: String) { (self.file, self.path) = (file, path) }

    convenience init(
        _ path: String, _ access: FileDescriptor.AccessMode, _ options: FileDescriptor.OpenOptions, mode: mode_t = 0
    ) throws(FileFailure) {
        let file: FileDescriptor = try attempt("open", path) {
            try .open(path, access, options: options.union(.closeOnExec), permissions: FilePermissions(rawValue: mode))
        }
        self.init(file, path: path)
    }

    /// - Parameter waits: false if a pipe without a writer must not hold the thread.
    public convenience init(reading path: String, waits: Bool = true) throws(FileFailure) {
        try self.init(path, .readOnly, waits ? [] : .nonBlocking)
    }

    /// An existing file is emptied, unless `mustBeNew` refuses it.
    public convenience init(writing path: String, mustBeNew: Bool, mode: mode_t = 0o600) throws(FileFailure) {
        try self.init(path, .writeOnly, [.create, mustBeNew ? .exclusiveCreate : .truncate], mode: mode)
    }

    public convenience init(appending path: String, mode: mode_t) throws(FileFailure) {
        try self.init(path, .writeOnly, [.create, .append], mode: mode)
    }

    convenience init(folder path: String) throws(FileFailure) { try self.init(path, .readOnly, .directory) }

    deinit { try? self.file.close() }

    /// A new file without a name. It is gone when this process ends.
    public static func temporary() throws(FileFailure) -> OpenFile {
        var path: [CChar] = Array(
            ((getenv("TMPDIR").map { String(cString: $0) } ?? "/tmp") + "/serai-XXXXXX").utf8CString)
        let descriptor: Int32 = mkstemp(&path)
        let name: String = .init(decoding: path.dropLast().map { UInt8(bitPattern: $0) }, as: UTF8.self)
        guard descriptor >= 0 else { throw FileFailure("create", name) }
        unlink(name)
        return OpenFile(FileDescriptor(rawValue: descriptor), path: name)
    }

    // MARK: - Reading

    /// The text of a file that may be missing, such as one of `/proc`. Nil if it can't be read, or has more than 16 MiB.
    public static func text(of path: String) -> String? {
        (try? OpenFile(reading: path).readToEnd(atMost: 16 << 20)).map { String(decoding: $0, as: UTF8.self) }
    }

    /// Empty at the end of the file.
    /// - Parameter offset: for a regular file. With it, the position of the next read stays.
    public func read(upTo most: Int, at offset: Int? = nil) throws(FileFailure) -> [UInt8] {
        try attempt("read", self.path) {
            try [UInt8](unsafeUninitializedCapacity: most) { memory, count in
                let piece: UnsafeMutableRawBufferPointer = .init(
                    rebasing: UnsafeMutableRawBufferPointer(memory)[..<most])
                count =
                    try offset.map { try self.file.read(fromAbsoluteOffset: Int64($0), into: piece) }
                    ?? self.file.read(into: piece)
            }
        }
    }

    /// A regular file that is too large is not read. Pipes work, too.
    /// - Throws: `EFBIG` if there are more bytes than `most`.
    public func readToEnd(atMost most: Int = .max) throws(FileFailure) -> [UInt8] {
        if self.size ?? 0 > most { throw FileFailure("read", self.path, EFBIG) }
        var bytes: [UInt8] = []
        while bytes.count <= most {
            let piece: [UInt8] = try self.read(upTo: 64 * 1024)
            if piece.isEmpty { return bytes }
            bytes += piece
        }
        throw FileFailure("read", self.path, EFBIG)
    }

    /// Nil for a pipe and the like.
    public var size: Int? { self.regularStatus.map { Int($0.st_size) } }

    /// The permissions. Nil for a pipe and the like.
    public var mode: mode_t? { self.regularStatus.map { $0.st_mode & 0o777 } }

    private var regularStatus: stat? {
        var status: stat = stat()
        return fstat(self.file.rawValue, &status) == 0 && status.st_mode & S_IFMT == S_IFREG ? status : nil
    }

    // MARK: - Writing

    public func write(_ bytes: [UInt8]) throws(FileFailure) {
        if let code = Self.write(bytes, to: self.file.rawValue) { throw FileFailure("write", self.path, code) }
    }

    /// Writes all bytes to a descriptor that somebody else owns. A short text takes one system call, so that the lines of
    /// several threads don't mix.
    /// - Parameter waits: false to fail if the descriptor does not block and its reader is slow.
    /// - Returns: nil, or the error number.
    public static func write(_ bytes: [UInt8], to descriptor: Int32, waits: Bool = true) -> Int32? {
        var rest: ArraySlice<UInt8> = bytes[...]
        while !rest.isEmpty {
            do {
                let count: Int = try rest.withUnsafeBytes { try FileDescriptor(rawValue: descriptor).write($0) }
                if count == 0 { return EIO }
                rest = rest.dropFirst(count)
            } catch Errno.resourceTemporarilyUnavailable where waits {
                var entry: pollfd = pollfd(fd: descriptor, events: Int16(POLLOUT), revents: 0)
                _ = poll(&entry, 1, -1)
            } catch {
                return (error as? Errno)?.rawValue ?? EIO
            }
        }
        return nil
    }

    public func setMode(_ mode: mode_t) throws(FileFailure) {
        if fchmod(self.file.rawValue, mode) != 0 { throw FileFailure("set mode", self.path) }
    }

    /// Returns when the disk has all that was written.
    public func synchronize() throws(FileFailure) {
        if fsync(self.file.rawValue) != 0 { throw FileFailure("sync", self.path) }
    }

    /// The same for what others may have written. A file system that is read-only, or can't sync, has nothing to write.
    public func synchronizeIfPossible() throws(FileFailure) {
        do { try self.synchronize() } catch { if error.code != EROFS, error.code != EINVAL { throw error } }
    }

    /// Replaces a file in one step. After a crash it has the old or the new content.
    /// - Parameter temporary: a path in the same folder that no other writer uses.
    public static func replace(
        _ path: String, by bytes: [UInt8], via temporary: String, mode: mode_t = 0o600
    ) throws(FileFailure) {
        unlink(temporary)
        do throws(FileFailure) {
            let file: OpenFile = try OpenFile(writing: temporary, mustBeNew: true, mode: mode)
            try file.write(bytes)
            // The process's mask may have removed some of the permissions.
            if (file.mode ?? 0) & mode != mode { try file.setMode(mode) }
            try file.synchronize()
            if rename(temporary, path) != 0 { throw FileFailure("rename", path) }
        } catch {
            unlink(temporary)
            throw error
        }
        try Folder.synchronize(parentOf: path)
    }
}
