import Units

/// The content of an entry. Raft does not interpret the payload's bytes; `Replica` decodes them as a `Log_Envelope`.
public enum Payload: Sendable, Equatable {
    /// A new leader appends this entry, so that an entry of its own term can commit (dissertation §6.4).
    case noop
    case command([UInt8])
    /// Takes effect when it is appended, before it is committed (dissertation §4.1).
    case configuration(Configuration)

    /// The number of bytes that count towards the limits for unacknowledged and uncommitted data.
    public var byteCount: Int {
        switch self {
        case .noop: 0
        case .command(let bytes): bytes.count
        case .configuration(let configuration): 64 * configuration.allMembers.count
        }
    }
}

/// One entry of the replicated log.
public struct Entry: Sendable, Equatable {
    public var term: Term
    public var index: LogIndex
    public var payload: Payload

    public init(term: Term, index: LogIndex, payload: Payload) {
        self.term = term
        self.index = index
        self.payload = payload
    }
}

/// The state besides the log that must survive a crash. It is one record and is written in the same transaction as entries.
public struct HardState: Sendable, Equatable {
    public var term: Term
    /// The server that this node voted for in `term`; nil when it has not voted. Cleared only when the term rises.
    public var vote: NodeID?

    public init(term: Term = .zero, vote: NodeID? = nil) {
        self.term = term
        self.vote = vote
    }
}

/// Describes a snapshot: the state after every entry up to `index` has been applied.
public struct SnapshotMeta: Sendable, Equatable {
    public var index: LogIndex
    public var term: Term
    public var configuration: Configuration
    /// The log index of `configuration`.
    public var configurationIndex: LogIndex
    /// The size of the snapshot file in bytes.
    public var totalBytes: UInt64
    /// The SHA-256 of the whole file. The receiver checks it before it uses the snapshot.
    public var sha256: [UInt8]
    /// The value of the log's hash chain at `index`. The chain continues from it.
    public var chain: [UInt8]

    public init(
        index: LogIndex, term: Term, configuration: Configuration, configurationIndex: LogIndex, totalBytes: UInt64,
        sha256: [UInt8], chain: [UInt8]
    ) {
        self.index = index
        self.term = term
        self.configuration = configuration
        self.configurationIndex = configurationIndex
        self.totalBytes = totalBytes
        self.sha256 = sha256
        self.chain = chain
    }
}
