import AccessPolicy
import MeshPolicy
import PreparedQueries
import Registry
import Units

extension RecordKind {
    /// Nil for documents that never come back, such as tokens.
    public init?(of document: Document) {
        switch document.kind {
        case StoredAccessPolicy.kind: self = .policy
        case AccessRole.kind: self = .role
        case BindingRule.kind: self = .bindingRule
        case PreparedQuery.kind: self = .query
        case let kind where ConfigEntry.Kind(rawValue: kind) != nil: self = .config
        default: return nil
        }
    }
}

/// The names of a record that is no key, and the permissions for it. An erased version has them too.
public struct DocumentName: Sendable {
    public let kind: RecordKind
    /// It is the same in all versions.
    public private(set) var id: String
    public private(set) var name: String
    public private(set) var needsToRead: [AccessQuestion] = [.read(.acl)]
    /// They include the permission to see the record's secrets.
    public private(set) var needsToWrite: [AccessQuestion] = [.write(.acl)]

    public init?(_ document: Document) {
        guard let kind = RecordKind(of: document) else { return nil }
        (self.kind, self.id) = (kind, document.name)
        self.name = document.alias.isEmpty ? document.name : document.alias
        let isErased: Bool = document.body.isEmpty
        switch kind {
        case .key: return nil
        case .policy, .role: break
        case .bindingRule:
            if !isErased, let rule = BindingRule(document) { self.name = "\(rule.method)/\(rule.id)" }
        case .config:
            guard let type = ConfigEntry.Kind(rawValue: document.kind) else { return nil }
            let name: String = (isErased ? nil : ConfigEntry(document)?.name) ?? document.name
            (self.id, self.name) = ("\(document.kind)/\(document.name)", "\(document.kind)/\(name)")
            self.needsToRead = type.needToRead(name).map { [$0] } ?? []
            self.needsToWrite = [type.needToWrite(name)] + self.needsToRead
        case .query:
            // The id of a query without a name is a secret.
            self.needsToRead = [.write(.acl)]
            guard !isErased, let query = PreparedQuery(document), let read = query.need(.read),
                let write = query.need(.write)
            else { break }
            if !query.name.isEmpty { self.name = query.name }
            (self.needsToRead, self.needsToWrite) = ([read], [write] + (query.token.isEmpty ? [] : [.write(.acl)]))
        }
    }
}
