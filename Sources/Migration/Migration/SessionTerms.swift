import FoundationEssentials
import Registry
import Units

/// The fields that end a session. The copy keeps them in a document beside it, because only Consul may end the session.
struct SessionTerms: Codable {
    private var lockDelay: UInt64
    private var nodeChecks: [String]
    private var serviceChecks: [String]
    private var deletesKeys: Bool

    static let kind: String = "migration-session"

    static func document(of session: Session) -> Document {
        let terms: SessionTerms = .init(
            lockDelay: session.lockDelay.rawValue, nodeChecks: session.nodeChecks, serviceChecks: session.serviceChecks,
            deletesKeys: session.behavior == .delete)
        let encoder: JSONEncoder = .init()
        encoder.outputFormatting = .sortedKeys
        var document: Document = .init(
            kind: self.kind, name: session.id, body: Array((try? encoder.encode(terms)) ?? Data()))
        document.createIndex = max(session.createIndex, 1)
        document.modifyIndex = document.createIndex
        return document
    }

    /// Returns the session as Consul had it. Copies of older versions have no terms, and get Consul's defaults.
    static func restored(_ copied: Session, in registry: Registry) -> Session {
        let stored: SessionTerms? = registry.document(self.kind, namedExactly: copied.id).value.flatMap {
            try? JSONDecoder().decode(Self.self, from: Data($0.body))
        }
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
