import Files
import Glibc
import Synchronization
import TextFiles

/// Small files with keys and certificates. All calls block, so do not use them on an event loop or a cooperative thread.
public enum SecretFile {
    /// Larger files are rejected. A key file has only a few kilobytes.
    public static let bytesMax = 256 * 1024

    /// Replaces the file atomically. After a crash, the file has either the old or the new content.
    public static func write(_ bytes: [UInt8], to path: String, mode: mode_t = 0o600) throws(CertificatesError) {
        do { try OpenFile.replace(path, by: bytes, via: "\(path).tmp", mode: mode) } catch {
            throw Self.failure(error, opening: "create")
        }
    }

    /// Writes a file whose old content may allow what is denied now. If that fails, the old file is removed.
    /// - Returns: what has gone wrong, for the log.
    public static func replaceOrRemove(_ path: String, by bytes: [UInt8]) -> String? {
        do throws(CertificatesError) {
            try Self.write(bytes, to: path)
            return nil
        } catch {
            if unlink(path) == 0 || errno == ENOENT { return "\(error)" }
            return
                "\(error). The old file stays, and may allow what is denied now: remove it before the agent starts again"
        }
    }

    /// Writes a file that must not be older than its writer's memory. On a full disk it is overwritten in its own blocks, which
    /// leave room to grow. A crash can then tear it, so its reader must notice damage. If all fails, the file is removed.
    static func keepCurrent(_ path: String, with bytes: [UInt8]) throws(CertificatesError) {
        do throws(CertificatesError) {
            try Self.write(bytes, to: path)
        } catch {
            guard (try? Self.overwrite(path, with: bytes)) != nil else {
                unlink(path)
                throw error
            }
        }
        _ = try? OpenFile(changing: path).reserve(0..<bytes.count + bytes.count / 4 + 32_768)
    }

    private static func overwrite(_ path: String, with bytes: [UInt8]) throws(FileFailure) {
        let file: OpenFile = try OpenFile(changing: path)
        try file.write(bytes, at: 0)
        // Truncating gives the spare blocks away.
        if file.size ?? 0 > bytes.count { try file.truncate(to: bytes.count) }
        try file.synchronize()
    }

    /// Reads a file. Others must not have access to `secret` files. The group loses its access, which Kubernetes gives it
    /// each time it mounts a volume (`fsGroup`).
    ///
    /// The file and its name are durable when this returns, because the caller will request certificates or seal data
    /// with the key in it. A read alone does not guarantee this: the kernel may return data from a write that was
    /// interrupted before its last sync.
    public static func read(
        _ path: String, secret: Bool, bytesMax: Int = Self.bytesMax
    ) throws(CertificatesError) -> [UInt8] {
        let file: OpenFile
        do { file = try OpenFile(reading: path) } catch {
            throw error.isMissing ? .fileMissing(path: path) : Self.failure(error)
        }
        guard let mode = file.mode else { throw .file(path: path, reason: "not a regular file") }
        if secret, mode & 0o007 != 0 { throw .filePermissions(path: path, mode: "0" + String(mode, radix: 8)) }
        if secret, mode & 0o070 != 0, (try? file.setMode(mode & 0o700)) == nil { Self.warn(ofGroupAt: path) }
        do throws(FileFailure) {
            let bytes: [UInt8] = try file.readToEnd(atMost: bytesMax)
            try file.synchronizeIfPossible()
            try Folder.synchronize(parentOf: path)
            return bytes
        } catch {
            throw error.code == EFBIG ? .fileDamaged(path: path, reason: "too large") : Self.failure(error)
        }
    }

    private static let warned: Mutex<Set<String>> = Mutex([])

    /// A mounted secret is read-only, and belongs to another user.
    private static func warn(ofGroupAt path: String) {
        guard self.warned.withLock({ $0.insert(path).inserted }) else { return }
        let line: String =
            "Warning: \(path) holds a secret that its group can read. Keep other users out of that group\n"
        _ = OpenFile.write(Array(line.utf8), to: STDERR_FILENO, waits: false)
    }

    /// Adds `.damaged` to the name, which replaces an earlier such file. Does nothing if the file is missing.
    public static func setAside(_ path: String) throws(CertificatesError) {
        if rename(path, path + ".damaged") != 0, errno != ENOENT { throw Self.failure(FileFailure("rename", path)) }
    }

    static func makeDirectory(_ path: String) throws(CertificatesError) {
        if mkdir(path, 0o700) != 0, errno != EEXIST { throw Self.failure(FileFailure("create directory", path)) }
        do { try Folder.synchronize(parentOf: path) } catch { throw Self.failure(error) }
    }

    private static func failure(_ error: FileFailure, opening: String = "open") -> CertificatesError {
        .file(path: error.path, reason: "can't \(error.call == "open" ? opening : error.call): \(error.reason)")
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
