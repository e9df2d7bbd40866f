import Synchronization
import TextFiles

#if canImport(Glibc)
import Glibc
#elseif canImport(Musl)
import Musl
#elseif canImport(Darwin)
import Darwin
#endif

/// Small files with keys and certificates. All calls block, so do not use them on an event loop or a cooperative thread.
package enum SecretFile {
    /// Larger files are rejected. A key file has only a few kilobytes.
    static let bytesMax = 256 * 1024

    /// Replaces the file atomically: writes a temporary file, syncs it, renames it, and syncs the directory. After a
    /// crash, the file has either the old or the new content.
    package static func write(_ bytes: [UInt8], to path: String, mode: mode_t = 0o600) throws(CertificatesError) {
        let temporary = "\(path).tmp"
        unlink(temporary)
        let file = open(temporary, O_WRONLY | O_CREAT | O_EXCL | O_CLOEXEC, mode)
        guard file >= 0 else { throw Self.failure(temporary, "create") }
        do throws(CertificatesError) {
            try Self.writeAll(bytes, to: file, path: temporary)
            // The process's umask may have removed permission bits.
            guard fchmod(file, mode) == 0 else { throw Self.failure(temporary, "set mode") }
            guard fsync(file) == 0 else { throw Self.failure(temporary, "sync") }
        } catch {
            close(file)
            unlink(temporary)
            throw error
        }
        guard close(file) == 0 else { throw Self.failure(temporary, "close") }
        guard rename(temporary, path) == 0 else { throw Self.failure(path, "rename") }
        try Self.syncDirectory(of: path)
    }

    /// Writes a file whose old content may allow what is denied now. If that fails, the old file is removed.
    /// - Returns: what has gone wrong, for the log.
    package static func replaceOrRemove(_ path: String, by bytes: [UInt8]) -> String? {
        do throws(CertificatesError) {
            try Self.write(bytes, to: path)
            return nil
        } catch {
            if unlink(path) == 0 || errno == ENOENT { return "\(error)" }
            return
                "\(error). The old file stays, and may allow what is denied now: remove it before the agent starts again"
        }
    }

    /// Reads a file. Others must not have access to `secret` files. The group loses its access, which Kubernetes gives it
    /// each time it mounts a volume (`fsGroup`).
    ///
    /// The file and its name are durable when this returns, because the caller will request certificates or seal data
    /// with the key in it. A read alone does not guarantee this: the kernel may return data from a write that was
    /// interrupted before its last sync.
    package static func read(
        _ path: String, secret: Bool, bytesMax: Int = Self.bytesMax
    ) throws(CertificatesError) -> [UInt8] {
        let file = open(path, O_RDONLY | O_CLOEXEC)
        guard file >= 0 else {
            if errno == ENOENT { throw .fileMissing(path: path) }
            throw Self.failure(path, "open")
        }
        defer { close(file) }
        var status = stat()
        guard fstat(file, &status) == 0 else { throw Self.failure(path, "inspect") }
        guard status.st_mode & S_IFMT == S_IFREG else { throw .file(path: path, reason: "not a regular file") }
        if secret, status.st_mode & 0o007 != 0 {
            throw .filePermissions(path: path, mode: "0" + String(status.st_mode & 0o777, radix: 8))
        }
        if secret, status.st_mode & 0o070 != 0, fchmod(file, status.st_mode & 0o700) != 0 { Self.warn(ofGroupAt: path) }
        guard status.st_size <= bytesMax else { throw .fileDamaged(path: path, reason: "too large") }
        let bytes = try Self.readAll(file, path: path, bytesMax: bytesMax)
        guard Self.sync(file) else { throw Self.failure(path, "sync") }
        try Self.syncDirectory(of: path)
        return bytes
    }

    private static let warned: Mutex<Set<String>> = Mutex([])

    /// A mounted secret is read-only, and belongs to another user.
    private static func warn(ofGroupAt path: String) {
        guard self.warned.withLock({ $0.insert(path).inserted }) else { return }
        let line: String =
            "Warning: \(path) holds a secret that its group can read. Keep other users out of that group\n"
        _ = SystemCalls.write(STDERR_FILENO, line, line.utf8.count)
    }

    /// Also returns true when there is nothing to write: the file system is read-only or does not support sync.
    private static func sync(_ file: Int32) -> Bool { fsync(file) == 0 || errno == EROFS || errno == EINVAL }

    /// Adds `.damaged` to the name, which replaces an earlier such file. Does nothing if the file is missing.
    package static func setAside(_ path: String) throws(CertificatesError) {
        if rename(path, path + ".damaged") != 0, errno != ENOENT { throw Self.failure(path, "rename") }
    }

    static func makeDirectory(_ path: String) throws(CertificatesError) {
        if mkdir(path, 0o700) != 0, errno != EEXIST { throw Self.failure(path, "create directory") }
        try Self.syncDirectory(of: path)
    }

    private static func writeAll(_ bytes: [UInt8], to file: Int32, path: String) throws(CertificatesError) {
        var rest = bytes[...]
        while !rest.isEmpty {
            let written = rest.withUnsafeBytes { SystemCalls.write(file, $0.baseAddress, $0.count) }
            if written < 0 {
                if errno == EINTR { continue }
                throw Self.failure(path, "write")
            }
            rest = rest.dropFirst(written)
        }
    }

    private static func readAll(
        _ file: Int32, path: String, bytesMax: Int
    ) throws(CertificatesError) -> [UInt8] {
        var bytes: [UInt8] = []
        var chunk = [UInt8](repeating: 0, count: 16 * 1024)
        while bytes.count <= bytesMax {
            let count = chunk.withUnsafeMutableBytes { SystemCalls.read(file, $0.baseAddress, $0.count) }
            if count < 0 {
                if errno == EINTR { continue }
                throw Self.failure(path, "read")
            }
            if count == 0 { return bytes }
            bytes.append(contentsOf: chunk.prefix(count))
        }
        throw .fileDamaged(path: path, reason: "too large")
    }

    private static func syncDirectory(of path: String) throws(CertificatesError) {
        let parts = path.split(separator: "/", omittingEmptySubsequences: false).dropLast()
        let joined = parts.joined(separator: "/")
        let directory = joined.isEmpty ? (path.hasPrefix("/") ? "/" : ".") : joined
        let file = open(directory, O_RDONLY | O_DIRECTORY | O_CLOEXEC)
        // A process that may enter this directory but not list it can't have created files in it.
        if file < 0, errno == EACCES { return }
        guard file >= 0 else { throw Self.failure(directory, "open directory") }
        defer { close(file) }
        guard Self.sync(file) else { throw Self.failure(directory, "sync directory") }
    }

    private static func failure(_ path: String, _ what: String) -> CertificatesError {
        .file(path: path, reason: "can't \(what): \(String(cString: strerror(errno)))")
    }
}

/// The system's functions under separate names, because the methods of `SecretFile` hide the originals.
private enum SystemCalls {
    package static func read(_ file: Int32, _ buffer: UnsafeMutableRawPointer?, _ count: Int) -> Int {
        #if canImport(Glibc)
        Glibc.read(file, buffer, count)
        #elseif canImport(Musl)
        Musl.read(file, buffer, count)
        #elseif canImport(Darwin)
        Darwin.read(file, buffer, count)
        #endif
    }

    package static func write(_ file: Int32, _ buffer: UnsafeRawPointer?, _ count: Int) -> Int {
        #if canImport(Glibc)
        Glibc.write(file, buffer, count)
        #elseif canImport(Musl)
        Musl.write(file, buffer, count)
        #elseif canImport(Darwin)
        Darwin.write(file, buffer, count)
        #endif
    }
}

extension SecretFile {
    /// Reads a file that people may copy from one machine to another.
    static func text(_ path: String, secret: Bool) throws(CertificatesError) -> String {
        let bytes: [UInt8] = try self.read(path, secret: secret)
        do throws(PlainTextError) {
            return String(decoding: try PlainText.bytes(bytes), as: UTF8.self)
        } catch {
            throw .fileDamaged(path: path, reason: "\(error)")
        }
    }
}
