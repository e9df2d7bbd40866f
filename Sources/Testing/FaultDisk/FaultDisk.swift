import CFaultVFS
import Storage

/// A disk in memory that loses, tears and fails writes on command, for the simulator and the tests. SQLite accesses it
/// through its own VFS, and all other code through `FileSystem`. It uses no real files.
///
/// It is deterministic: all variation comes from the given seeds.
///
/// Unchecked: the disk behind `handle` uses a lock for every call, and `handle` never changes.
public final class FaultDisk: FileSystem, @unchecked Sendable {
    public let name: String
    private let handle: OpaquePointer

    /// The effect of a crash on sectors (512 bytes) that were not synced.
    public enum Crash: Int32, Sendable, CaseIterable {
        /// All these sectors are lost, and so are new names in directories that were not synced.
        case loseAll = 0
        /// The seed determines for each sector whether it is kept or lost.
        case subset = 1
        /// Each sector is kept, lost, or torn in the middle.
        case torn = 2
        /// Only the process has died, not the machine. Everything can still be read, but nothing has become durable. A
        /// later power failure removes data that was not synced since.
        case keepAll = 3
    }

    /// How the disk reports that it is full.
    public enum Fullness: Int32, Sendable, CaseIterable {
        /// A write finds no space (ENOSPC).
        case disk = 0
        /// A write exceeds the user's quota (EDQUOT).
        case quota = 1
        /// Writes succeed, but the sync finds no space and fails, as on a thin volume.
        case late = 2
    }

    public struct Counters: Equatable, Sendable {
        public var writes: UInt64
        /// Syncs of files; those of directories are counted separately.
        public var syncs: UInt64
        public var directorySyncs: UInt64
        public var bytesWritten: UInt64
        /// All writes, syncs, creations, renames and removals.
        public var operations: UInt64
    }

    /// The durable content at some moment.
    public final class Image {
        fileprivate let pointer: UnsafeMutableRawPointer
        fileprivate init(pointer: UnsafeMutableRawPointer) { self.pointer = pointer }
        deinit { fault_image_free(self.pointer) }
    }

    /// - Parameter name: letters, digits, "-" and "_". No other existing disk may have the same name.
    public init(name: String, seed: UInt64) {
        guard let handle = fault_disk_create(name, seed) else { preconditionFailure("no memory for a disk") }
        self.name = name
        self.handle = handle
    }

    private init(name: String, handle: OpaquePointer) {
        self.name = name
        self.handle = handle
    }

    deinit {
        fault_disk_set_hook(self.handle, nil, nil)
        fault_disk_destroy(self.handle)
    }

    // MARK: - Faults

    /// Simulates a power failure, or only the end of the process. Open handles become invalid, and locks and injected
    /// failures end.
    public func crash(seed: UInt64, _ mode: Crash) { fault_disk_crash(self.handle, seed, mode.rawValue) }

    /// A new disk with the content that this one would have after a crash now. This disk continues unchanged.
    public func crashedCopy(name: String, seed: UInt64, _ mode: Crash) -> FaultDisk {
        guard let copy = fault_disk_crashed_copy(self.handle, name, seed, mode.rawValue) else {
            preconditionFailure("no memory for a disk")
        }
        return FaultDisk(name: name, handle: copy)
    }

    /// The nth write from now on fails without writing anything (1 is the next write). 0 cancels this.
    public func failWrite(nth: UInt64) { fault_disk_fail_write(self.handle, nth) }
    /// The nth sync of a file from now on fails. Its sectors then count as clean, although they are not durable.
    public func failSync(nth: UInt64) { fault_disk_fail_sync(self.handle, nth) }
    /// The nth read from now on fails: of a file's size or content, or of a directory's names.
    public func failLook(nth: UInt64) { fault_disk_fail_look(self.handle, nth) }
    /// After the nth operation from now on, everything fails until the next crash, as if the process had lost the disk.
    public func halt(afterOperations nth: UInt64) { fault_disk_halt(self.handle, nth) }
    /// The limit for the total size of all files in bytes; nil for no limit.
    public func setCapacity(_ bytes: UInt64?, _ fullness: Fullness = .disk) {
        fault_disk_set_capacity(self.handle, bytes ?? 0, fullness.rawValue)
    }
    public var bytesUsed: UInt64 { fault_disk_used(self.handle) }
    /// Flips a bit in the cached and the durable content. Returns false after the end of the file.
    public func flipBit(_ path: String, at offset: UInt64, bit: Int) -> Bool {
        fault_disk_flip_bit(self.handle, path, offset, Int32(bit)) == Int32(FAULT_OK)
    }
    /// The content that is durable now.
    public func image() -> Image { Image(pointer: fault_disk_image(self.handle)) }
    /// Restores an earlier content, as from a backup. Open handles become invalid.
    public func restore(_ image: Image) { fault_disk_restore(self.handle, image.pointer) }
    /// The time that SQLite sees, in milliseconds since 1970.
    public func setTime(milliseconds: Int64) { fault_disk_set_time(self.handle, milliseconds) }

    public var counters: Counters {
        let counters = fault_disk_counters(self.handle)
        return Counters(
            writes: counters.writes, syncs: counters.syncs, directorySyncs: counters.dir_syncs,
            bytesWritten: counters.bytes_written, operations: counters.operations)
    }

    /// Calls `observe` after every operation of `body`. `observe` may create crashed copies, but must not write to this disk.
    public func observing<Result>(_ observe: () -> Void, during body: () throws -> Result) rethrows -> Result {
        try withoutActuallyEscaping(observe) { escapable in
            let box = Observer(call: escapable)
            fault_disk_set_hook(
                self.handle,
                { context in if let context { Unmanaged<Observer>.fromOpaque(context).takeUnretainedValue().call() } },
                Unmanaged.passUnretained(box).toOpaque())
            defer { fault_disk_set_hook(self.handle, nil, nil) }
            return try withExtendedLifetime(box) { try body() }
        }
    }

    private final class Observer {
        let call: () -> Void
        init(call: @escaping () -> Void) { self.call = call }
    }

    // MARK: - FileSystem

    public var vfsName: String? { self.name }

    public func createDirectory(_ path: String) throws(StorageError) {}

    public func size(_ path: String) throws(StorageError) -> UInt64? {
        var size: UInt64 = 0
        let result = fault_file_size(self.handle, path, &size)
        if result == Int32(FAULT_NO_FILE) { return nil }
        try Self.check(result, "stat", path)
        return size
    }

    public func list(_ directory: String) throws(StorageError) -> [String] {
        final class Names { var list: [String] = [] }
        let names = Names()
        let result = fault_dir_list(
            self.handle, directory,
            { context, name in
                guard let context, let name else { return }
                Unmanaged<Names>.fromOpaque(context).takeUnretainedValue().list.append(String(cString: name))
            }, Unmanaged.passUnretained(names).toOpaque())
        try Self.check(result, "readdir", directory)
        return names.list
    }

    public func read(_ path: String, at offset: UInt64, count: Int) throws(StorageError) -> [UInt8] {
        var bytes = [UInt8](repeating: 0, count: count)
        var got = 0
        let result = bytes.withUnsafeMutableBytes {
            fault_file_read(self.handle, path, offset, $0.baseAddress, count, &got)
        }
        try Self.check(result, "read", path)
        if got < count { bytes.removeLast(count - got) }
        return bytes
    }

    public func write(_ path: String, at offset: UInt64, _ bytes: [UInt8]) throws(StorageError) {
        let result = bytes.withUnsafeBytes { fault_file_write(self.handle, path, offset, $0.baseAddress, $0.count) }
        try Self.check(result, "write", path)
    }

    public func sync(_ path: String) throws(StorageError) {
        try Self.check(fault_file_sync(self.handle, path), "fdatasync", path)
    }
    public func syncDirectory(_ path: String) throws(StorageError) {
        try Self.check(fault_dir_sync(self.handle, path), "fsync", path)
    }
    public func rename(_ from: String, to: String) throws(StorageError) {
        try Self.check(fault_file_rename(self.handle, from, to), "rename", from)
    }
    public func remove(_ path: String) throws(StorageError) {
        let result = fault_file_remove(self.handle, path)
        if result != Int32(FAULT_NO_FILE) { try Self.check(result, "unlink", path) }
    }

    public func reserve(_ path: String, bytes: UInt64) throws(StorageError) {
        let have = try self.size(path) ?? 0
        if bytes > have { try self.write(path, at: have, [UInt8](repeating: 0, count: Int(bytes - have))) }
    }

    public func lock(_ path: String) throws(StorageError) -> any FileLock {
        var holder: UInt64 = 0
        let result = fault_lock_take(self.handle, path, &holder)
        if result == Int32(FAULT_BUSY) {
            throw .locked(directory: String(path.dropLast("/lock".count)), owner: "another process")
        }
        try Self.check(result, "flock", path)
        return Lock(disk: self, path: path, holder: holder)
    }

    private final class Lock: FileLock {
        let disk: FaultDisk
        let path: String
        let holder: UInt64
        init(disk: FaultDisk, path: String, holder: UInt64) {
            self.disk = disk
            self.path = path
            self.holder = holder
        }
        deinit { fault_lock_release(self.disk.handle, self.path, self.holder) }
    }

    private static func check(_ result: Int32, _ call: String, _ path: String) throws(StorageError) {
        switch Int(result) {
        case FAULT_OK: return
        case FAULT_FULL: throw .diskFull
        case FAULT_NO_FILE: throw .fatal("\(call) \(path): no such file")
        default: throw .fatal("\(call) \(path): input/output error")
        }
    }
}
