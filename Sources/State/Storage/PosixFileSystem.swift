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
        try Self.attempt { () throws(FileFailure) in try OpenFile(reading: path).read(count, at: Int(clamping: offset))
        }
    }

    public func write(_ path: String, at offset: UInt64, _ bytes: [UInt8]) throws(StorageError) {
        try Self.attempt { () throws(FileFailure) in
            try OpenFile(changing: path, .create).write(bytes, at: Int(clamping: offset))
        }
    }

    public func sync(_ path: String) throws(StorageError) {
        try Self.attempt { () throws(FileFailure) in try OpenFile(changing: path).synchronizeData() }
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
        try Self.attempt { () throws(FileFailure) in
            try OpenFile(changing: path, .create).allocate(Int(clamping: bytes))
        }
    }

    public func lock(_ path: String) throws(StorageError) -> any FileLock {
        let held: OpenFile? = try Self.attempt { () throws(FileFailure) in
            let file: OpenFile = try OpenFile(changing: path, [.create, .refuseLinks])
            guard try file.tryLock() else { return nil }
            // The text only informs the next process. The lock itself belongs to the kernel and ends with the process.
            let text: [UInt8] = Array("pid \(getpid())\n".utf8)
            do throws(FileFailure) {
                try file.write(text, at: 0)
                try file.truncate(to: text.count)
            } catch {
                // A full disk must not prevent the start, because the server may need to compact its log.
                if !NoRoom.says(error.code) { throw error }
            }
            return file
        }
        if let held { return held }
        let holder: String = .init(decoding: try self.read(path, at: 0, count: 256), as: UTF8.self)
        let line: String = holder.split(separator: "\n").first.map(String.init) ?? "another process"
        throw .locked(directory: parentDirectory(path), owner: line)
    }

    private static func attempt<Value>(_ body: () throws(FileFailure) -> Value) throws(StorageError) -> Value {
        do { return try body() } catch { throw Self.failure(error.call, error.path, error.code) }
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

extension OpenFile: FileLock {}
