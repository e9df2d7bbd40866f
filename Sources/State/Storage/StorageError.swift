/// All errors of this module.
public enum StorageError: Error, Equatable, Sendable, CustomStringConvertible {
    /// Another process, or another object in this process, uses the directory. `owner` names it as far as it is known.
    case locked(directory: String, owner: String)
    /// A newer version wrote the file. Nothing was changed.
    case newerFormat(file: String, found: Int, supported: Int)
    /// There is no space left. The operation was rolled back, and the object remains usable.
    case diskFull
    /// A write, sync or read of the log failed, or a page is damaged, so the content of the disk is unknown. The
    /// process must end. This object rejects all further calls, and the next start reads the files again.
    case fatal(String)
    /// The data differs from what was written (in snapshots, in the agent's own files, and while the log shrinks).
    case corrupt(String)
    /// The call is not allowed or its arguments are invalid.
    case invalid(String)

    public var description: String {
        switch self {
        case .locked(let directory, let owner): "\(directory) is in use by \(owner)"
        case .newerFormat(let file, let found, let supported):
            "\(file) has format \(found), this version knows formats up to \(supported): use the newer version"
        case .diskFull: "no space left on the disk"
        case .fatal(let text): "storage failed: \(text)"
        case .corrupt(let text): "damaged data: \(text)"
        case .invalid(let text): text
        }
    }
}
