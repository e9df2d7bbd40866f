import Protocol
import Raft
import Registry
import Replica
import Storage
import Units

/// Everything that a server holds: a state, and the entries after it.
public struct HeldState: Sendable {
    private let registry: Registry
    private let entries: [Entry]
    /// The configuration in effect before `entries`.
    private let appliedConfiguration: Configuration
    /// Nil if nothing of the log can be read.
    let configuration: Configuration?
    let lastIndex: LogIndex
    public let term: Term

    /// Makes the state from what was found on the disk.
    public init(_ found: Recovery) {
        let restored: RestoredState = found.restored
        (self.registry, self.entries) = (found.registry ?? Registry(), restored.tail)
        self.appliedConfiguration = restored.snapshot?.configuration ?? .empty
        self.configuration = restored.newestConfiguration
        (self.lastIndex, self.term) = (restored.lastIndex, max(restored.hardState.term, restored.lastTerm))
    }

    /// Makes the state from the memory of a server, which no damage of its files has reached. Nil if some entries are
    /// only on disk.
    public init?(_ replica: Replica) {
        guard let entries = replica.raft.entries(after: replica.registry.appliedIndex) else { return nil }
        (self.registry, self.entries) = (replica.registry, entries)
        self.appliedConfiguration = replica.raft.configuration(at: replica.registry.appliedIndex).0
        self.configuration = replica.raft.configuration.isEmpty ? nil : replica.raft.configuration
        (self.lastIndex, self.term) = (replica.raft.lastIndex, replica.raft.term)
    }

    /// Entries that are not known to be committed count, too: a lost leader may have acknowledged them.
    /// - Parameter survivor: the server that goes on, even if its removal was under way.
    public func applyingAll(for survivor: NodeID) throws -> Registry {
        var registry: Registry = self.registry
        try self.apply(to: &registry, for: survivor)
        return registry
    }

    /// The state before the first entry that fails, and that entry's error.
    public func applyingWhatFits(for survivor: NodeID) -> (state: Registry, error: (any Error)?) {
        var registry: Registry = self.registry
        do { try self.apply(to: &registry, for: survivor) } catch { return (registry, error) }
        return (registry, nil)
    }

    private func apply(to registry: inout Registry, for survivor: NodeID) throws {
        var configuration: Configuration = self.appliedConfiguration
        for entry in self.entries where entry.index > registry.appliedIndex {
            switch entry.payload {
            case .noop: registry.applyEmpty(at: entry.index, term: entry.term)
            case .configuration(let next):
                let removed: [Member] = configuration.members(removedBy: next).filter { $0.id != survivor }
                registry.applyConfiguration(
                    removing: removed.map { ($0.id, $0.name) }, at: entry.index, term: entry.term)
                // At lower feature levels the leader revokes them later, from a log that the recovery drops.
                for server in removed where self.configuration?.contains(server.id) != true {
                    try registry.load(Row.revokedNode(id: server.id.rawValue, name: server.name))
                }
                configuration = next
            case .command(let bytes):
                let envelope: LogEnvelope = try bytes.withUnsafeBytes { try LogEnvelope(wire: $0) }
                _ = try registry.apply(envelope, at: entry.index, term: entry.term)
            }
        }
    }
}
