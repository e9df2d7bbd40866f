import ClusterAPI
import FoundationEssentials
import Protocol
import Registry
import Units

/// The one document of a migration. It alone says who owns the data, and it changes only by compare-and-set.
struct MigrationRecord: Sendable, Equatable, Codable {
    var phase: MigrationPhase = .following
    /// The HTTP APIs of Consul's servers.
    var addresses: [String] = []
    /// The node names of these servers. Nil if an older version has begun the migration.
    var servers: [String]?
    /// Their settings at the last start, for a finish without them.
    var settings: ConsulSettings?
    /// Nil for a single datacenter, and once all have finished.
    var federation: ConsulFederation?
    /// `ConsulAccess`, sealed. "" after the end.
    var sealedAccess: String = ""
    /// Serai's indexes are above this, and Consul's are not. 0 before the first copy.
    var indexFloor: UInt64 = 0
    /// An index that Consul has had. A lower one comes from another cluster.
    var consulIndex: UInt64 = 0
    /// True from a repeated start until the next copy: Consul may have been rebuilt from a backup, with a lower index.
    var mayGoBack: Bool?
    /// The finish that is asked for. The leader carries it out, so a new leader goes on with it.
    var finish: FinishRequest?
    var attempts: Int = 0
    /// The outcome of the last one.
    var outcome: FinishOutcome?
    var modifyIndex: UInt64 = 0

    private enum CodingKeys: String, CodingKey {
        case phase, addresses, servers, settings, sealedAccess, indexFloor, consulIndex, mayGoBack, finish, attempts,
            outcome, federation
    }

    static let kind: String = "migration"
    static let name: String = "consul"
    private static let mostAttempts: Int = 3

    init() {}

    /// Nil without a migration. A restore ends it: a document that is not newer has come with the backup.
    /// `raft recover` knows the kind, and keeps the document.
    init?(in registry: Registry) {
        guard let document = Self.found(in: registry).value, document.modifyIndex > registry.restoreIndex,
            let record = try? JSONDecoder().decode(Self.self, from: Data(document.body))
        else { return nil }
        self = record
        self.modifyIndex = document.modifyIndex
    }

    static func isUnreadable(in registry: Registry) -> Bool {
        Self.found(in: registry).value?.modifyIndex ?? 0 > registry.restoreIndex && Self(in: registry) == nil
    }

    static func found(in registry: Registry) -> Answer<Document?> {
        registry.document(Self.kind, namedExactly: Self.name)
    }

    var document: Document {
        let encoder: JSONEncoder = .init()
        encoder.outputFormatting = .sortedKeys
        return Document(kind: Self.kind, name: Self.name, body: Array((try? encoder.encode(self)) ?? Data()))
    }

    /// The condition that this record is unchanged. With it, a copy of a deposed leader can't arrive after the finish.
    var unchanged: LogUnchanged {
        var condition: LogUnchanged = .init()
        (condition.kind, condition.name, condition.index) = (Self.kind, Self.name, self.modifyIndex)
        return condition
    }

    /// Consul stays the owner, and the finish is over.
    func refusing(_ obstacles: [String]) -> MigrationRecord {
        var record: MigrationRecord = self
        (record.phase, record.finish, record.attempts) = (.following, nil, 0)
        record.outcome = FinishOutcome(
            id: self.finish?.id ?? 0, obstacles: obstacles.prefix(50).map { String($0.prefix(2000)) })
        return record
    }

    /// Consul stays the owner, and the leader tries again.
    func interrupted(_ why: String) -> MigrationRecord {
        if self.attempts + 1 >= Self.mostAttempts { return self.refusing([why]) }
        var record: MigrationRecord = self
        (record.phase, record.attempts) = (.following, self.attempts + 1)
        return record
    }

    /// Writes `next` unless the record has changed.
    /// - Returns: it with its index. Nil if somebody else was faster.
    func replace(by next: MigrationRecord, in cluster: any ServerAPI) async throws(ClusterError) -> MigrationRecord? {
        let command: LogCommand = DocumentStore.replacing(
            Document(kind: Self.kind, name: Self.name, body: [], modifyIndex: self.modifyIndex), by: next.document)
        let result: LogResult = try await cluster.propose(command, identity: Self.kind, timeout: .seconds(10))
        guard case .ok(true)? = result.kind else { return nil }
        var stored: MigrationRecord = next
        stored.modifyIndex = next.document == self.document ? self.modifyIndex : result.index
        return stored
    }
}

public enum MigrationPhase: String, Sendable, Codable {
    /// Consul owns the data, and gets all writes.
    case following
    /// New writes wait. Those that are on their way to Consul still count.
    case draining
    /// The last copy is being made. A write that ends now may not be in it.
    case copying
    /// Serai owns the data.
    case finished

    var holdsWrites: Bool { self == .draining || self == .copying }
}
