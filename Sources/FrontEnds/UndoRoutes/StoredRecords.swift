import ACLRoutes
import AccessPolicy
import Authentication
import ClusterAPI
import HTTPAPI
import JSON
import MeshPolicy
import PreparedQueries
import QueryRoutes
import Registry
import Undo

/// Reads versions of records as their routes show them.
struct StoredRecords {
    /// It has the records that earlier versions refer to.
    let earlier: Registry
    /// It decides whether a version can come back.
    let present: Registry
    let secrets: TokenSecrets
    /// The number of tokens and roles that link each policy or role. Only `countLinks` fills it.
    private var links: [String: Int] = [:]

    private static let foreignSecret: String = "its secret is encrypted with a cluster key that this cluster lacks"

    init(earlier: Registry, present: Registry, secrets: TokenSecrets) {
        (self.earlier, self.present, self.secrets) = (earlier, present, secrets)
    }

    /// For versions from the journal. A role may link a policy that one of these changes has deleted.
    init(_ changes: [RecordChange], present: Registry, secrets: TokenSecrets) {
        var earlier: Registry = present
        for change in changes where !change.isErased {
            guard case .document(let before?, _) = change.subject, before.kind == StoredAccessPolicy.kind else {
                continue
            }
            if earlier.accessPolicy(before.name).value == nil { earlier.load(before) }
        }
        self.init(earlier: earlier, present: present, secrets: secrets)
    }

    static func documents(_ kind: RecordKind, in state: Registry) -> [Document] {
        let kinds: [String] =
            switch kind {
            case .policy: [StoredAccessPolicy.kind]
            case .role: [AccessRole.kind]
            case .bindingRule: [BindingRule.kind]
            case .config: ConfigEntry.Kind.allCases.map(\.rawValue)
            case .query: [PreparedQuery.kind]
            case .key: []
            }
        return kinds.flatMap { state.documents($0).value }.filter { Self.counts($0, in: state) }
    }

    /// The rules of a deleted auth method stay in the state for some seconds.
    private static func counts(_ document: Document, in state: Registry) -> Bool {
        document.kind != BindingRule.kind || state.bindingRule(document.name).value != nil
    }

    /// It reads all tokens.
    mutating func countLinks() {
        let tokens: [AccessToken] = self.present.accessTokens().value
        let ids: [String] =
            tokens.flatMap { $0.grants.policies + $0.roles }
            + self.present.accessRoles().value.flatMap(\.grants.policies)
        self.links = Dictionary(ids.map { ($0, 1) }, uniquingKeysWith: +)
    }

    /// The present version of the same record; nil if there is none.
    func now(_ document: Document) -> Document? {
        self.present.document(document.kind, namedExactly: document.name).value.flatMap {
            Self.counts($0, in: self.present) ? $0 : nil
        }
    }

    /// A version that this release can't read has an obstacle.
    func record(_ document: Document) -> UndoRecord? {
        guard let name = DocumentName(document) else { return nil }
        var record = UndoRecord(
            name.kind, id: name.id, name: name.name, modifyIndex: document.modifyIndex, shown: .null)
        let filled: UndoRecord? =
            switch name.kind {
            case .policy: StoredAccessPolicy(document).flatMap { self.policy($0, record) }
            case .role: AccessRole(document).flatMap { self.role($0, record) }
            case .bindingRule: BindingRule(document).flatMap { self.rule($0, record) }
            case .config: ConfigEntry(document).flatMap { self.entry($0, record) }
            case .query: PreparedQuery(document).flatMap { self.query($0, record) }
            case .key: nil
            }
        record.obstacle = "this version of Serai can't read it"
        record = filled ?? record
        if !document.alias.isEmpty {
            record.namesake = self.present.document(document.kind, document.alias).value?.name
        }
        if let primary = self.present.primaryDatacenter, Registry.sharedKinds.contains(document.kind) {
            record.obstacle = "the primary datacenter writes it: use -datacenter=\(primary), and an index from there"
        }
        return record
    }

    private func policy(_ policy: StoredAccessPolicy, _ empty: UndoRecord) -> UndoRecord? {
        self.noting("tokens and roles", Self.filled(empty, content: policy.hashedBytes) { $0.accessPolicy(policy) })
    }

    private func role(_ role: AccessRole, _ empty: UndoRecord) -> UndoRecord? {
        // A role may link a deleted policy, and loses that link with its next write.
        var (content, names): (AccessRole, Registry) = (role, self.earlier)
        for id in role.grants.policies where names.accessPolicy(id).value == nil {
            if let policy = self.present.accessPolicy(id).value { names.load(policy.document) }
        }
        content.grants.policies = role.grants.policies.filter { names.accessPolicy($0).value != nil }
        return self.noting(
            "tokens", Self.filled(empty, content: content.hashedBytes) { $0.accessRole(role, of: names) })
    }

    private func noting(_ holders: String, _ record: UndoRecord?) -> UndoRecord? {
        guard var record, let count = self.links[record.id] else { return record }
        record.effectOfReturn = "\(holders) that get its permissions again: \(count)"
        record.effectOfDeletion = "\(holders) that lose its permissions: \(count)"
        return record
    }

    private func rule(_ rule: BindingRule, _ empty: UndoRecord) -> UndoRecord? {
        var record: UndoRecord? = Self.filled(empty) { $0.bindingRule(rule, in: NamedDefaults()) }
        guard let method = self.present.authMethod(rule.method).value else {
            record?.obstacle = "its auth method is gone"
            return record
        }
        if method.createIndex > rule.createIndex
            || method.createIndex != self.earlier.authMethod(rule.method).value?.createIndex
        {
            record?.effectOfReturn = "its auth method was created anew, and may admit others"
        }
        return record
    }

    private func entry(_ entry: ConfigEntry, _ empty: UndoRecord) -> UndoRecord? {
        let hasKey: Bool = entry.kind == .inlineCertificate && !entry.privateKey.isEmpty
        let key: String? = hasKey ? try? self.secrets.openKey(entry.privateKey, ofCertificate: entry.documentName) : nil
        // The routes for single intentions and for entries spell a source differently. Its normal form is the same.
        var record: UndoRecord? = Self.filled(empty, content: entry.kind == .serviceIntentions ? entry.body : nil) {
            $0.raw(json: entry.shown(openedKey: key))
        }
        if hasKey, key == nil { record?.obstacle = Self.foreignSecret }
        return record
    }

    private func query(_ query: PreparedQuery, _ empty: UndoRecord) -> UndoRecord? {
        var record: UndoRecord? = Self.filled(empty) { $0.preparedQuery(query, for: .everybody, self.secrets) }
        if query.opened(self.secrets).token == PreparedQuery.hiddenToken { record?.obstacle = Self.foreignSecret }
        if !query.session.isEmpty, self.present.session(query.session).value == nil {
            record?.obstacle = "its session has ended"
        }
        return record
    }

    private static func filled(
        _ empty: UndoRecord, content: [UInt8]? = nil, _ write: (inout JSONWriter) -> Void
    ) -> UndoRecord? {
        var writer = JSONWriter()
        write(&writer)
        let bytes: [UInt8] = writer.bytes()
        return (try? JSONValue.parse(bytes)).map {
            UndoRecord(
                empty.kind, id: empty.id, name: empty.name, modifyIndex: empty.modifyIndex, shown: $0, content: content)
        }
    }
}
