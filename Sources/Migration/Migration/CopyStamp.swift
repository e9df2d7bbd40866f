import ClusterAPI
import FoundationEssentials
import Protocol
import Registry

/// Describes the last complete copy. It is replicated, so that a new leader knows it without Consul.
public struct CopyStamp: Sendable, Codable {
    /// When the copy began, in nanoseconds since 1970.
    var time: UInt64
    var consulIndex: UInt64
    /// True while some entries of the next copy are in the log, and others are not.
    var isTorn: Bool = false

    private static let name: String = "copied"

    /// Nil before the first copy, and for the copy of an older version.
    static func document(in registry: Registry) -> Document? {
        registry.document(MigrationRecord.kind, namedExactly: self.name).value.flatMap {
            $0.modifyIndex > registry.restoreIndex ? $0 : nil
        }
    }

    /// Nil without a document. Throws if it can't be read.
    public static func found(in registry: Registry) throws(ConsulFailure) -> CopyStamp? {
        guard let document = self.document(in: registry) else { return nil }
        do { return try JSONDecoder().decode(Self.self, from: Data(document.body)) } catch {
            throw ConsulFailure("the record of the last copy can't be read, so the copy may be old or incomplete")
        }
    }

    var ageMilliseconds: UInt64 { (max(SystemClock.wallTime(), self.time) - self.time) / 1_000_000 }

    /// Adds this stamp to the last entry of a copy. The first of several marks the present one as torn.
    func added(to entries: [LogCopy], over present: Registry) throws -> [LogCopy] {
        var entries: [LogCopy] = entries.isEmpty ? [LogCopy()] : entries
        // An unreadable stamp stops a promotion already.
        if entries.count > 1, var old = try? Self.found(in: present) {
            old.isTorn = true
            entries[0].commands.append(try old.command())
        }
        entries[entries.count - 1].commands.append(try self.command())
        return entries
    }

    private func command() throws -> LogCommand {
        DocumentStore.putting(
            Document(
                kind: MigrationRecord.kind, name: Self.name, body: Array(try JSONEncoder().encode(self))))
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
