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

    /// Gives the failure of a file the form `PATH: REASON`.
    static func catching<Value>(_ body: () throws -> Value) throws(AuditFailure) -> Value {
        do { return try body() } catch let error as FileFailure {
            throw AuditFailure("\(error.path): \(error.reason)")
        } catch {
            throw error as? AuditFailure ?? AuditFailure("\(error)")
        }
    }
}

/// Calls block, and only one thread may use it.
struct AuditFile: Sendable {
    private let settings: AuditSettings
    private let files: RotatedFiles
    /// Nil after `close`.
    private var file: OpenFile?
    private var size = 0
    private var openedAt = SystemClock.now()
    /// In enforced mode, the disk has blocks for the file up to this offset.
    private var reservedEnd = 0
    private static let step = 64 * 1024
    /// Where the chain goes on.
    let last: AuditChain
    /// The length of an incomplete line at the end, which a process leaves that ends while it writes.
    private(set) var torn: Int

    init(_ settings: AuditSettings) throws(AuditFailure) {
        self.settings = settings
        self.files = RotatedFiles(settings.path)
        let file: OpenFile = try Self.open(settings.path, settings.mode)
        let end: AuditFileEnd = try .init(file, path: settings.path)
        (self.file, self.size, self.torn) = (file, end.size, end.torn)
        // The first line of a new file goes on with the newest older one.
        var chain: AuditChain? = end.chain
        if chain == nil, let older = self.files.older.last { chain = try AuditFileEnd(path: older).chain }
        self.last = chain ?? AuditChain()
        self.removeOldest()
    }

    /// Two processes would break each other's chain, so the file is locked.
    private static func open(_ path: String, _ mode: UInt32, _ options: OpenFile.Options = []) throws(AuditFailure)
        -> OpenFile
    {
        try AuditFailure.catching {
            let file: OpenFile = try OpenFile(changing: path, options.union([.create, .append]), mode: mode)
            guard try file.tryLock() else { throw AuditFailure("\(path): another agent writes to this file") }
            // The process's mask may have removed some of the permissions.
            try? file.setMode(mode)
            return file
        }
    }

    private func use<Value>(_ body: (OpenFile) throws -> Value) throws(AuditFailure) -> Value {
        guard let file else { throw AuditFailure("\(self.settings.path): the file is closed") }
        return try AuditFailure.catching {
            // The file may have been opened under another name.
            do { return try body(file) } catch let error as FileFailure {
                throw FileFailure(error.call, self.settings.path, error.code)
            }
        }
    }

    // MARK: - Writing

    /// Writes all lines or none.
    mutating func write(_ lines: [UInt8]) throws(AuditFailure) {
        // An incomplete line stays as it is, and the next one begins behind it.
        let bytes = self.torn > 0 ? [UInt8(ascii: "\n")] + lines : lines
        do { try self.use { try $0.write(bytes) } } catch {
            if let file, let reached = file.size, reached > self.size {
                // This also gives back the reserved room.
                let isCut: Bool = (try? file.truncate(to: self.size)) != nil
                if !isCut { (self.size, self.torn) = (reached, self.torn + reached - self.size) }
                self.reservedEnd = 0
            }
            throw error
        }
        self.size += bytes.count
        self.torn = 0
    }

    /// Returns when everything is on the disk.
    func sync() throws(AuditFailure) { try self.use { try $0.synchronizeData() } }

    /// Makes sure that the disk has room for so many further bytes. Other programs can't take this room.
    mutating func reserve(_ bytes: Int) throws(AuditFailure) {
        if self.reservedEnd >= self.size + bytes { return }
        // The steps are large, so that most writes need no further call. Some file systems free the whole range of a call that
        // fails, so it must not contain older room.
        let new = max(self.reservedEnd, self.size)..<Self.end(of: self.size + bytes)
        if try self.use({ try $0.reserve(new) }) {
            self.reservedEnd = new.upperBound
        } else {
            try self.use { try $0.demandRoom(for: bytes) }
        }
    }

    private static func end(of size: Int) -> Int { (size / self.step + 1) * self.step }

    /// Gives back the reserved room, and the lock.
    mutating func close() {
        if self.reservedEnd > self.size { try? self.file?.truncate(to: self.size) }
        self.file = nil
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
        guard let next = try? Self.open(draft, self.settings.mode, .truncate) else { return }
        do {
            if reserve > 0, try !next.reserve(0..<Self.end(of: reserve)) { try next.demandRoom(for: reserve) }
            try self.files.rotate(at: SystemClock.wallTime())
            guard rename(draft, self.settings.path) == 0 else { throw FileFailure("rename", draft) }
        } catch {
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
        try self.init(AuditFailure.catching { try OpenFile(reading: path) }, path: path)
    }

    init(_ file: OpenFile, path: String) throws(AuditFailure) {
        let size: Int = file.size ?? 0
        let count: Int = min(size, Self.readMax)
        let bytes: [UInt8] = try AuditFailure.catching { try file.read(count, at: size - count) }
        guard bytes.count == count else { throw AuditFailure("\(path): \(systemReason(EIO))") }
        self.size = size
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
