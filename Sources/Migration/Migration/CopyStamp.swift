import ClusterAPI
import FoundationEssentials
import Protocol
import Registry

/// Describes the last complete copy. It is replicated, so that a new leader knows it without Consul.
struct CopyStamp: Codable {
    /// When the copy began, in nanoseconds since 1970.
    var time: UInt64
    var consulIndex: UInt64
    /// True while some entries of the next copy are in the log, and others are not.
    var isTorn: Bool = false

    private static let name: String = "copied"

    /// Nil before the first copy.
    static func found(in registry: Registry) -> CopyStamp? {
        guard let document = registry.document(MigrationRecord.kind, namedExactly: self.name).value,
            document.modifyIndex > registry.restoreIndex
        else { return nil }
        return try? JSONDecoder().decode(Self.self, from: Data(document.body))
    }

    var ageMilliseconds: UInt64 { (max(SystemClock.wallTime(), self.time) - self.time) / 1_000_000 }

    /// Adds this stamp to the last entry of a copy. The first of several marks the present one as torn.
    func added(to entries: [LogCopy], over present: Registry) -> [LogCopy] {
        var entries: [LogCopy] = entries.isEmpty ? [LogCopy()] : entries
        if entries.count > 1, var old = Self.found(in: present) {
            old.isTorn = true
            entries[0].commands.append(old.command)
        }
        entries[entries.count - 1].commands.append(self.command)
        return entries
    }

    private var command: LogCommand {
        DocumentStore.putting(
            Document(
                kind: MigrationRecord.kind, name: Self.name, body: Array((try? JSONEncoder().encode(self)) ?? Data())))
    }

    /// The condition that no copy has begun or ended since this state.
    static func unchanged(since registry: Registry) -> LogUnchanged {
        var condition: LogUnchanged = .init()
        condition.kind = MigrationRecord.kind
        condition.name = self.name
        condition.index = registry.document(MigrationRecord.kind, namedExactly: self.name).value?.modifyIndex ?? 0
        return condition
    }
}
