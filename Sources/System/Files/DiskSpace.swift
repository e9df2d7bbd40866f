import Glibc

/// The room on the file system that contains a folder, in bytes.
public struct DiskSpace: Sendable, Equatable {
    /// What a process without privileges may still write.
    public var free: UInt64
    public var size: UInt64
    /// True if no file can be created, whatever room is left.
    public var lacksInodes: Bool

    /// This call may block. Nil if the folder is missing, or its file system reports no size.
    public init?(of directory: String) {
        var facts = statvfs()
        guard statvfs(directory, &facts) == 0, facts.f_blocks > 0 else { return nil }
        self.init(facts)
    }

    init(_ facts: statvfs) {
        // Some network or FUSE file systems report numbers that overflow.
        func bytes(_ blocks: UInt64) -> UInt64 {
            let (product, overflow) = blocks.multipliedReportingOverflow(by: UInt64(facts.f_frsize))
            return overflow ? .max : product
        }
        self.free = bytes(UInt64(facts.f_bavail))
        self.size = bytes(UInt64(facts.f_blocks))
        self.lacksInodes = facts.f_files > 0 && facts.f_favail == 0
    }
}
