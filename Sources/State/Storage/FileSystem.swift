/// The file operations that this module needs besides SQLite. `PosixFileSystem` is the real implementation. The simulator
/// has its own disk, which loses, tears and fails writes on command. Implementations must be thread-safe.
///
/// Errors: `.diskFull` when there is no space, `.locked` from `lock`, `.fatal` for everything else.
public protocol FileSystem: Sendable {
    /// The name of the SQLite VFS that accesses the same files; nil for SQLite's default.
    var vfsName: String? { get }
    /// Creates the directory and its parents if necessary. Its directory entry is durable afterwards, even if the
    /// directory existed before.
    func createDirectory(_ path: String) throws(StorageError)
    /// The size of the file in bytes. Nil only when the file does not exist; an inaccessible file is an error.
    func size(_ path: String) throws(StorageError) -> UInt64?
    /// The sorted names (not paths) in the directory; empty when the directory does not exist.
    func list(_ directory: String) throws(StorageError) -> [String]
    /// Reads `count` bytes, or fewer at the end of the file.
    func read(_ path: String, at offset: UInt64, count: Int) throws(StorageError) -> [UInt8]
    /// Creates the file if necessary and fills a gap before `offset` with zeros. The data is not durable before `sync`.
    func write(_ path: String, at offset: UInt64, _ bytes: [UInt8]) throws(StorageError)
    /// Makes the content of the file durable. Its name needs `syncDirectory`.
    func sync(_ path: String) throws(StorageError)
    /// Makes the names in the directory durable: created, renamed and removed files.
    func syncDirectory(_ path: String) throws(StorageError)
    /// Replaces `to` if it exists. Not durable before `syncDirectory`.
    func rename(_ from: String, to: String) throws(StorageError)
    /// Does nothing when the file does not exist. Not durable before `syncDirectory`.
    func remove(_ path: String) throws(StorageError)
    /// Allocates `bytes` bytes of real disk space for the file.
    func reserve(_ path: String, bytes: UInt64) throws(StorageError)
    /// Holds a lock on this file as long as the result exists. Throws `.locked` with the text that the holder wrote
    /// into the file.
    func lock(_ path: String) throws(StorageError) -> any FileLock
}

/// A lock that is released with its last reference, or when the process ends.
public protocol FileLock: AnyObject {}

func parentDirectory(_ path: String) -> String {
    guard let slash = path.lastIndex(of: "/") else { return "." }
    return slash == path.startIndex ? "/" : String(path[..<slash])
}
