import Protocol
import Units

/// The times from a write's arrival at this server until it is applied, by kind of write, for metrics.
public final class WriteTimes: Sendable {
    public enum Kind: Int, Sendable, CaseIterable {
        case keys, transaction, session, registration, deregistration, other

        /// A batch has the kind of its first command, because an agent combines its registrations in one batch.
        public init(_ command: LogCommand) {
            switch command.kind {
            case .kvPut, .kvDelete: self = .keys
            case .txn: self = .transaction
            case .sessionCreate, .sessionDestroy: self = .session
            case .register: self = .registration
            case .deregister: self = .deregistration
            case .batch(let batch): self = batch.commands.first.map { Kind($0) } ?? .other
            case .stateHash, .restoreBegin, .restoreChunk, .restoreCommit, .setFeatureLevel, .revokeNode, .documentPut,
                .documentDelete, .copy, nil:
                self = .other
            }
        }
    }

    private let times = Kind.allCases.map { _ in TimeSamples() }

    public init() {}

    public subscript(kind: Kind) -> TimeSamples.Summary { self.times[kind.rawValue].summary }

    /// The summary for all kinds.
    public var all: TimeSamples.Summary {
        self.times.reduce(into: TimeSamples.Summary()) { $0.add($1.summary) }
    }

    public func add(_ kind: Kind, since began: Instant, until now: Instant) {
        self.times[kind.rawValue].add(since: began, until: now)
    }
}
