import ClusterAPI
import FoundationEssentials
import Protocol
import Registry
import Units

/// The fields that end a session. The copy keeps them in a document beside it, because only Consul may end the session.
public struct SessionTerms: Codable {
    private var lockDelay: UInt64
    private var nodeChecks: [String]
    private var serviceChecks: [String]
    private var deletesKeys: Bool

    public static let kind: String = "migration-session"

    public static func document(of session: Session) throws -> Document {
        let terms: SessionTerms = .init(
            lockDelay: session.lockDelay.rawValue, nodeChecks: session.nodeChecks, serviceChecks: session.serviceChecks,
            deletesKeys: session.behavior == .delete)
        let encoder: JSONEncoder = .init()
        encoder.outputFormatting = .sortedKeys
        var document: Document = .init(
            kind: self.kind, name: session.id, body: Array(try encoder.encode(terms)))
        document.createIndex = max(session.createIndex, 1)
        document.modifyIndex = document.createIndex
        return document
    }

    /// Returns the copy's sessions as Consul had them. Copies of older versions have no terms, and get Consul's defaults.
    /// - Returns: also the ids of the sessions that have got the defaults because their terms can't be read.
    public static func restoredSessions(in registry: Registry) -> (sessions: [Session], unreadable: [String]) {
        var unreadable: [String] = []
        let sessions: [Session] = registry.allSessions().value.map { copied in
            let document: Document? = registry.document(self.kind, namedExactly: copied.id).value
            do {
                return self.restored(
                    copied, try document.map { try JSONDecoder().decode(Self.self, from: Data($0.body)) })
            } catch {
                unreadable.append(copied.id)
                return self.restored(copied, nil)
            }
        }
        return (sessions, unreadable)
    }

    /// Lets the sessions in a backup of the copy end again. Consul won't end them after a restore.
    /// - Returns: the ids of the sessions that don't have their own terms again.
    public static func release(in backup: inout Registry) -> [String] {
        let documents: [Document] = backup.documents(self.kind).value
        let copied: Set<String> = Set(documents.map(\.name))
        let (all, unreadable): ([Session], [String]) = self.restoredSessions(in: backup)
        let sessions: [Session] = all.filter { copied.contains($0.id) }
        var refused: [String] = []
        for session in sessions {
            do { try backup.load(.session(session)) } catch { refused.append(session.id) }
        }
        let removals: [LogCommand] = documents.map { DocumentStore.deleting(self.kind, $0.name) }
        return backup.tryOut(self.ending(sessions, in: backup) + removals) ? unreadable + refused : copied.sorted()
    }

    /// Ends those of the restored sessions whose checks have failed.
    static func ending(_ sessions: [Session], in copy: Registry) -> [LogCommand] {
        var command: LogCommand = .init()
        command.sessionDestroy.ids = sessions.filter { session in
            (session.nodeChecks + session.serviceChecks).contains { id in
                let gossip: HealthCheck? =
                    id == Registry.agentCheckID ? copy.check(CatalogPlan.gossipCheck, onNode: session.node) : nil
                return (copy.check(id, onNode: session.node) ?? gossip)?.status ?? .critical == .critical
            }
        }.map(\.id)
        return command.sessionDestroy.ids.isEmpty ? [] : [command]
    }

    private static func restored(_ copied: Session, _ stored: SessionTerms?) -> Session {
        var session: Session = copied
        session.ttl = min(GoDuration.parse(copied.ttlText) ?? .zero, .seconds(365 * 24 * 3600))
        session.lockDelay = stored.map { Nanoseconds($0.lockDelay) } ?? .seconds(15)
        session.behavior = stored?.deletesKeys == true ? .delete : .release
        session.serviceChecks = stored?.serviceChecks ?? []
        session.nodeChecks = (stored?.nodeChecks ?? [Registry.agentCheckID]).map {
            $0 == CatalogPlan.leaseCheck ? Registry.agentCheckID : $0
        }
        return session
    }
}
