import Storage

/// Why a server or an agent can't start. The texts are for the operator.
public enum StartError: Error, Sendable, CustomStringConvertible {
    case setting(String)
    /// Another process holds the data directory.
    case locked(String)
    case key(String)
    case otherCluster(directory: String, key: String)
    case storage(String)
    case network(String)

    public var description: String {
        switch self {
        case .setting(let text), .locked(let text), .key(let text), .storage(let text), .network(let text): text
        case .otherCluster(let directory, let key):
            "the data directory belongs to cluster \(directory), but the key is cluster \(key)'s: "
                + "this node keeps its data. To stay in its cluster, as after raft recover -new-cluster, remove join_token_file "
                + "from the configuration, or use the correct token. To join the other cluster, move the data directory aside"
        }
    }

    public init(_ error: StorageError, directory: String) {
        switch error {
        case .locked(_, let owner):
            self = .locked("data directory \(directory) is in use by another process (\(owner))")
        case .newerFormat(let file, let found, let supported):
            self = .storage(
                "\(file) has format \(found), this version knows up to \(supported): run the version that wrote it, or newer"
            )
        case .diskFull:
            self = .storage("no space left on the disk of \(directory): free space there and start the server again")
        case .fatal(let text) where text.contains("Permission denied") || text.contains("Read-only file system"):
            self = .storage(
                "\(directory): \(text)\nMake data_dir writable for the agent's user, or choose another directory.")
        case .fatal(let text), .corrupt(let text), .invalid(let text): self = .storage("\(directory): \(text)")
        }
    }
}
