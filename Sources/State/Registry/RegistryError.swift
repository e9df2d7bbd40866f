import Units

/// Why a registry can't continue or can't be read. After an error from `apply`, the server must stop: it does not know
/// what the entry did on the other servers.
public enum RegistryError: Error, Sendable, Equatable, CustomStringConvertible {
    /// This version does not know the format of the entry's envelope.
    case unknownFormat(UInt32, LogIndex)
    /// A newer version wrote the entry: this version does not know its command, or an option of it.
    case unknownCommand(String, LogIndex)
    /// This server's state at the given index differs from the leader's.
    case stateDiverged(LogIndex)
    /// A row stream is unreadable; the text says where and why.
    case badRow(String)

    public var description: String {
        switch self {
        case .unknownFormat(let format, let index):
            "log entry \(index) has format \(format), which this version does not know: upgrade this server"
        case .unknownCommand(let what, let index):
            "log entry \(index) holds \(what), which this version does not know: upgrade this server"
        case .stateDiverged(let index):
            "the state of this server at log index \(index) differs from the leader's"
        case .badRow(let why):
            "unreadable row stream: \(why)"
        }
    }
}
