import ClusterAPI
import Files
import Glibc
import Units

/// Where the audit lines go, and what happens when they can't be written.
public struct AuditSettings: Sendable, Equatable {
    public var path = ""
    /// True to refuse changes whose lines could not be written, and to answer each change only when its line is on the
    /// disk. False to go on, and to write later how many lines are missing.
    public var isEnforced = false
    /// 0 for no limit.
    public var rotateBytes = 0
    public var rotateDuration = Nanoseconds.seconds(24 * 3600)
    /// The number of rotated files to keep. 0 keeps all.
    public var maximumFiles = 0
    /// The permissions of the files.
    public var mode: UInt32 = 0o600
    public init() {}
}

/// The text is for the operator.
public struct AuditFailure: Error, Sendable, Equatable, CustomStringConvertible {
    public var description: String
    public init(_ description: String) { self.description = description }
    init(_ path: String, _ code: Int32) { self.init("\(path): \(systemReason(code))") }
}

/// Calls block, and only one thread may use it.
struct AuditFile: Sendable {
    private let settings: AuditSettings
    private let files: RotatedFiles
    private var file: Int32 = -1
    private var size = 0
    private var openedAt = SystemClock.now()
    /// In enforced mode: the disk has blocks for the file up to here.
    private var reservedEnd = 0
    private static let step = 64 * 1024
    /// Where the chain goes on.
    let last: AuditChain
    /// The length of an incomplete line at the end, which a process leaves that ends while it writes.
    private(set) var torn: Int

    init(_ settings: AuditSettings) throws(AuditFailure) {
        self.settings = settings
        self.files = RotatedFiles(settings.path)
        let file = try Self.open(settings.path, settings.mode)
        do throws(AuditFailure) {
            let end = try AuditFileEnd(file, path: settings.path)
            self.torn = end.torn
            if let chain = end.chain {
                self.last = chain
            } else {
                // The first line of a new file goes on with the newest older one.
                let older = self.files.older.last
                self.last =
                    try older.flatMap { name throws(AuditFailure) in try AuditFileEnd(path: name).chain }
                    ?? AuditChain()
            }
            self.size = end.size
        } catch {
            Glibc.close(file)
            throw error
        }
        self.file = file
        self.removeOldest()
    }

    /// Two processes would break each other's chain, so the file is locked.
    private static func open(_ path: String, _ mode: UInt32, flags: Int32 = 0) throws(AuditFailure) -> Int32 {
        let file = Glibc.open(path, O_RDWR | O_CREAT | O_APPEND | O_CLOEXEC | flags, mode)
        guard file >= 0 else { throw AuditFailure(path, errno) }
        guard flock(file, LOCK_EX | LOCK_NB) == 0 else {
            let code = errno
            Glibc.close(file)
            throw code == EWOULDBLOCK
                ? AuditFailure("\(path): another agent writes to this file") : AuditFailure(path, code)
        }
        // The process's mask may have removed some of the permissions.
        _ = fchmod(file, mode)
        return file
    }

    // MARK: - Writing

    /// Writes all lines or none.
    mutating func write(_ lines: [UInt8]) throws(AuditFailure) {
        // An incomplete line stays as it is, and the next one begins behind it.
        let bytes = self.torn > 0 ? [UInt8(ascii: "\n")] + lines : lines
        var written = 0
        while written < bytes.count {
            let count = bytes.withUnsafeBytes {
                Glibc.write(self.file, $0.baseAddress.map { $0 + written }, $0.count - written)
            }
            if count < 0, errno == EINTR { continue }
            if count <= 0 {
                let code = count < 0 ? errno : ENOSPC
                if written > 0 {
                    // This also gives back the reserved room.
                    let isCut = ftruncate(self.file, off_t(self.size)) == 0
                    if !isCut { (self.size, self.torn) = (self.size + written, self.torn + written) }
                    self.reservedEnd = 0
                }
                throw AuditFailure(self.settings.path, code)
            }
            written += count
        }
        self.size += bytes.count
        self.torn = 0
    }

    /// Returns when everything is on the disk.
    func sync() throws(AuditFailure) {
        if fdatasync(self.file) != 0 { throw AuditFailure(self.settings.path, errno) }
    }

    /// Makes sure that the disk has room for so many further bytes. Other programs can't take this room.
    mutating func reserve(_ bytes: Int) throws(AuditFailure) {
        if self.reservedEnd >= self.size + bytes { return }
        // In large steps, so that most writes need no further call. Some file systems free the whole range of a call that
        // fails, so it must not contain older room.
        let new = max(self.reservedEnd, self.size)..<Self.end(of: self.size + bytes)
        if try DiskRoom.allocate(new, of: self.file, self.settings.path) {
            self.reservedEnd = new.upperBound
        } else {
            try DiskRoom.demand(bytes, of: self.file, self.settings.path)
        }
    }

    private static func end(of size: Int) -> Int { (size / self.step + 1) * self.step }

    /// Gives back the reserved room.
    func close() {
        if self.reservedEnd > self.size { _ = ftruncate(self.file, off_t(self.size)) }
        Glibc.close(self.file)
    }

    // MARK: - Rotation

    /// Continues in a new file if the current one is large or old enough. If a new one can't be made, the old one is used
    /// further.
    /// - Parameter reserve: the room that the new file must have.
    mutating func rotateIfDue(reserve: Int) {
        let isLarge = self.settings.rotateBytes > 0 && self.size >= self.settings.rotateBytes
        let isOld = SystemClock.now().since(self.openedAt) >= self.settings.rotateDuration
        guard self.size > 0, isLarge || isOld else { return }
        // Prepared under another name, so that the file with the known name always takes lines.
        let draft = self.settings.path + ".new"
        guard let next = try? Self.open(draft, self.settings.mode, flags: O_TRUNC) else { return }
        do {
            if reserve > 0, try !DiskRoom.allocate(0..<Self.end(of: reserve), of: next, draft) {
                try DiskRoom.demand(reserve, of: next, draft)
            }
            try self.files.rotate(at: SystemClock.wallTime())
            guard rename(draft, self.settings.path) == 0 else { throw AuditFailure(draft, errno) }
        } catch {
            Glibc.close(next)
            unlink(draft)
            return
        }
        self.close()
        (self.file, self.size, self.reservedEnd) = (next, 0, 0)
        self.openedAt = SystemClock.now()
        self.removeOldest()
    }

    private func removeOldest() {
        if self.settings.maximumFiles > 0 { self.files.removeOlder(keeping: self.settings.maximumFiles) }
    }
}

/// The end of an existing file.
private struct AuditFileEnd {
    var size: Int
    /// The last whole line. Nil if there is none.
    var chain: AuditChain?
    var torn: Int

    private static let readMax = 64 * 1024

    init(path: String) throws(AuditFailure) {
        let file = open(path, O_RDONLY | O_CLOEXEC)
        guard file >= 0 else { throw AuditFailure(path, errno) }
        defer { close(file) }
        try self.init(file, path: path)
    }

    init(_ file: Int32, path: String) throws(AuditFailure) {
        var status = stat()
        guard fstat(file, &status) == 0 else { throw AuditFailure(path, errno) }
        self.size = Int(status.st_size)
        var bytes = [UInt8](repeating: 0, count: min(self.size, Self.readMax))
        let offset = off_t(self.size - bytes.count)
        let count = bytes.withUnsafeMutableBytes { pread(file, $0.baseAddress, $0.count, offset) }
        guard count == bytes.count else { throw AuditFailure(path, count < 0 ? errno : EIO) }
        let lines = bytes.split(separator: UInt8(ascii: "\n"), omittingEmptySubsequences: false)
        self.torn = lines.last?.count ?? 0
        let whole = lines.dropLast().reversed().filter { !$0.isEmpty }
        self.chain = whole.lazy.compactMap { AuditLine($0) }.first.map { AuditChain(number: $0.number, hash: $0.hash) }
        if self.chain == nil, !whole.isEmpty {
            throw AuditFailure(
                "\(path): the end of this file is not an audit line: move the file away, or choose another path")
        }
    }
}

/// Disk blocks that belong to a file although it does not use them yet.
private enum DiskRoom {
    private typealias Allocate = @convention(c) (Int32, Int32, off_t, off_t) -> Int32

    /// glibc's headers hide this function from Swift. `posix_fallocate` would make the file longer.
    private static let allocate: Allocate? = dlsym(nil, "fallocate").map { unsafeBitCast($0, to: Allocate.self) }
    private static let keepsSize: Int32 = 1

    /// Returns false if the file system can't reserve anything.
    static func allocate(_ range: Range<Int>, of file: Int32, _ path: String) throws(AuditFailure) -> Bool {
        guard let allocate = self.allocate else { return false }
        while allocate(file, self.keepsSize, off_t(range.lowerBound), off_t(range.count)) != 0 {
            if errno == EINTR { continue }
            if errno == EOPNOTSUPP || errno == ENOSYS { return false }
            throw AuditFailure(path, errno)
        }
        return true
    }

    /// Throws if the file system has less room than that.
    static func demand(_ bytes: Int, of file: Int32, _ path: String) throws(AuditFailure) {
        var system = statvfs()
        guard fstatvfs(file, &system) == 0 else { throw AuditFailure(path, errno) }
        if UInt64(system.f_bavail) * UInt64(system.f_frsize) < UInt64(bytes) { throw AuditFailure(path, ENOSPC) }
    }
}
