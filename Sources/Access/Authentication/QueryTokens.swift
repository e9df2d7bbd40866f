import ClusterAPI
import PreparedQueries
import Protocol
import Registry
import Units

extension PreparedQuery {
    /// The query with its token under the cluster's key.
    public func sealed(_ secrets: TokenSecrets) throws(ClusterError) -> PreparedQuery {
        guard self.hasReadableToken else { return self }
        var query = self
        query.token = try secrets.seal(self.token, "the token of query \(self.id)", context: self.context)
        query.isTokenSealed = true
        return query
    }

    /// The query with a readable token. A token that another cluster has sealed becomes one that nobody knows. The
    /// leader's log names such queries (`ReadableQueryTokens.takeUnusable`).
    public func opened(_ secrets: TokenSecrets) -> PreparedQuery {
        guard self.isTokenSealed == true else { return self }
        var query = self
        query.token = (try? self.openedToken(secrets)) ?? Self.hiddenToken
        query.isTokenSealed = nil
        return query
    }

    public func openedToken(_ secrets: TokenSecrets) throws(ClusterError) -> String {
        try secrets.open(self.token, "the token of query \(self.id)", context: self.context)
    }

    public var hasReadableToken: Bool { !self.token.isEmpty && self.isTokenSealed != true }

    private var context: String { "\(Self.kind)/\(self.id)" }
}

/// Finds the prepared queries whose tokens are readable in the state: from older versions, from the time of an upgrade, and
/// from restored backups.
public struct ReadableQueryTokens: Sendable {
    /// The kind of the document that is written with each sealing. Its index tells every server up to where its log and
    /// snapshots may contain readable tokens.
    static let sealingKind = "sealing"
    private static let mostInCommand = 16

    /// No query that was changed up to this index has a readable token.
    private var checked: UInt64 = 0
    /// The index of the last sealing or restore. A restored query may have any index.
    private var history: UInt64 = 0

    private var unusable: [String] = []

    public init() {}

    /// Removes and returns the reason for each query whose sealed token can't be opened. `sealing` finds these queries
    /// when they are new or restored.
    public mutating func takeUnusable() -> [String] {
        defer { self.unusable = [] }
        return self.unusable
    }

    /// The command that seals some of them. It leaves out queries that have changed since. Nil if there are none.
    public mutating func sealing(in registry: Registry, _ secrets: TokenSecrets) throws(ClusterError) -> LogCommand? {
        let history = registry.documentIndex(Self.sealingKind)
        if history != self.history { (self.checked, self.history) = (0, history) }
        let index = registry.documentIndex(PreparedQuery.kind)
        if index == self.checked { return nil }
        var command = LogCommand()
        var unusable: [String] = []
        for document in registry.documents(PreparedQuery.kind).value where document.modifyIndex > self.checked {
            guard let query = PreparedQuery(document) else { continue }
            if query.isTokenSealed == true {
                do throws(ClusterError) { _ = try query.openedToken(secrets) } catch { unusable.append("\(error)") }
            }
            guard query.hasReadableToken else { continue }
            command.batch.commands.append(DocumentStore.replacing(document, by: try query.sealed(secrets).document))
            if command.batch.commands.count == Self.mostInCommand { break }
        }
        if command.batch.commands.isEmpty {
            (self.checked, self.unusable) = (index, unusable)
            return nil
        }
        // Only a new body gives the document a new index.
        let body = Array("\(registry.appliedIndex.rawValue)".utf8)
        command.batch.commands.append(
            DocumentStore.putting(Document(kind: Self.sealingKind, name: PreparedQuery.kind, body: body)))
        return command
    }

    /// The index of the last entry that has sealed tokens, or of a later restore. Nil if there was none.
    public static func lastSealing(in registry: Registry) -> LogIndex? {
        let isThere = registry.document(self.sealingKind, namedExactly: PreparedQuery.kind).value != nil
        return isThere ? registry.position(ofIndex: registry.documentIndex(self.sealingKind)) : nil
    }
}
