import AccessPolicy
import Registry
import Units

/// Finds the global tokens that end in a linked datacenter. Each datacenter stores the last ones, so that it can tell them from
/// new tokens when it accepts the records of another past. It does no I/O.
public struct RevokedTokens: Sendable {
    /// The name of such a document is the accessor. Its body is the token's time of creation, because accessors can be used again.
    public static let kind: String = "revoked-token"
    static let mostKept: UInt32 = 10_000

    /// Tokens also go by a restore, a join and `accept`. Those change this value.
    private struct Source: Equatable {
        var restoreIndex: UInt64
        var primary: String?
        var phase: CopyPosition.Phase?
    }

    private var last: (source: Source, changes: DocumentChanges)?
    private var unstored: [Document] = []

    public init() {}

    /// True if this token, which a primary has sent, has ended in that state.
    static func contains(_ document: Document, in state: Registry) -> Bool {
        guard document.kind == AccessToken.kind else { return false }
        if let present = state.document(AccessToken.kind, namedExactly: document.name).value {
            return present.isShared && present.endsWithMethod && state.accessToken(document.name).value == nil
        }
        guard let stored = state.document(Self.kind, namedExactly: document.name).value else { return false }
        return AccessToken(document).map(Self.document)?.body == stored.body
    }

    private static func document(of token: AccessToken) -> Document {
        Document(kind: Self.kind, name: token.id, body: Array(String(token.createTime).utf8))
    }

    /// Returns the documents that the state still lacks.
    /// - Parameter now: the wall time. A token that has expired needs no record.
    public mutating func missing(in state: Registry, at now: UInt64) -> [Document] {
        guard state.hasLinksDocument else {
            self = RevokedTokens()
            return []
        }
        let position: CopyPosition? = .init(in: state)
        let source: Source = .init(restoreIndex: state.restoreIndex, primary: position?.primary, phase: position?.phase)
        if var changes = self.last?.changes, self.last?.source == source, source.phase ?? .following == .following {
            let ended: [Document] = changes.take(from: state).old.filter {
                $0.isShared && state.document($0.kind, namedExactly: $0.name).value == nil
            }
            self.unstored += ended.compactMap { AccessToken($0) }.filter { !$0.isExpired(at: now) }.map(Self.document)
        }
        self.last = (source, DocumentChanges(kinds: [AccessToken.kind], since: state))
        self.unstored = self.unstored.suffix(Int(Self.mostKept)).filter {
            state.document(Self.kind, namedExactly: $0.name).value?.body != $0.body
        }
        // Two tokens with one accessor would replace each other's document for ever.
        var seen: Set<String> = []
        self.unstored = self.unstored.reversed().filter { seen.insert($0.name).inserted }.reversed()
        return self.unstored
    }
}
