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

struct StoredRecord {
    var record: UndoRecord
    /// The permissions to read and to write it.
    var needs: [AccessQuestion] = [.write(.acl)]
}

/// Reads the records of a state as their routes show them.
struct StoredRecords {
    let state: Registry
    let backup: Registry
    /// It decides whether a record can come back.
    let present: Registry
    let secrets: TokenSecrets

    private static let foreignSecret: String = "its secret is encrypted with a cluster key that this cluster lacks"
    /// Later entries need the protocol or the subsets of earlier ones. Other kinds follow these.
    private static let firstEntries: [ConfigEntry.Kind] = [
        .mesh, .proxyDefaults, .serviceDefaults, .jwtProvider, .serviceResolver, .serviceSplitter, .serviceRouter,
    ]

    func all(_ kind: RecordKind) -> [StoredRecord] {
        switch kind {
        case .policy: self.policies
        case .role: self.roles
        case .bindingRule: self.rules
        case .config: self.entries
        case .query: self.queries
        case .key: []
        }
    }

    private var policies: [StoredRecord] {
        let tokens: [AccessToken] = self.present.accessTokens().value
        let roles: [AccessRole] = self.present.accessRoles().value
        let links: [String: Int] = Self.counts(tokens.flatMap(\.grants.policies) + roles.flatMap(\.grants.policies))
        return self.state.accessPolicies().value.map { policy in
            var record = UndoRecord(
                .policy, id: policy.id, name: policy.name, modifyIndex: policy.modifyIndex,
                shown: Self.json { $0.accessPolicy(policy) }, content: policy.hashedBytes)
            record.obstacle = Self.obstacle(
                policy.id, namesake: self.present.accessPolicy(named: policy.name).value?.id)
            record.effect = links[policy.id].map { "tokens and roles that get its permissions again: \($0)" }
            return StoredRecord(record: record)
        }
    }

    private var roles: [StoredRecord] {
        let links: [String: Int] = Self.counts(self.present.accessTokens().value.flatMap(\.roles))
        return self.state.accessRoles().value.map { role in
            var record = UndoRecord(
                .role, id: role.id, name: role.name, modifyIndex: role.modifyIndex,
                shown: Self.json { $0.accessRole(role, of: self.state) })
            // A role may link a deleted policy, and loses that link with its next write.
            var content: AccessRole = role
            content.grants.policies = role.grants.policies.filter {
                self.backup.accessPolicy($0).value != nil || self.present.accessPolicy($0).value != nil
            }
            record.content = content.hashedBytes
            record.obstacle = Self.obstacle(role.id, namesake: self.present.accessRole(named: role.name).value?.id)
            record.effect = links[role.id].map { "tokens that get its permissions again: \($0)" }
            return StoredRecord(record: record)
        }
    }

    private var rules: [StoredRecord] {
        self.state.bindingRules().value.map { rule in
            var record = UndoRecord(
                .bindingRule, id: rule.id, name: "\(rule.method)/\(rule.id)", modifyIndex: rule.modifyIndex,
                shown: Self.json { $0.bindingRule(rule, in: NamedDefaults()) })
            let method: AuthMethod? = self.present.authMethod(rule.method).value
            if method == nil { record.obstacle = "its auth method is gone" }
            if method?.createIndex != self.state.authMethod(rule.method).value?.createIndex {
                record.effect = "its auth method was created anew, and may admit others"
            }
            return StoredRecord(record: record)
        }
    }

    private var entries: [StoredRecord] {
        let kinds: [ConfigEntry.Kind] =
            Self.firstEntries + ConfigEntry.Kind.allCases.filter { !Self.firstEntries.contains($0) }
        let all: [ConfigEntry] = kinds.flatMap { self.state.configEntries($0).value }
        // An allow for any destination must not return before the denies for single ones.
        let isLast: (ConfigEntry) -> Bool = { $0.kind == .serviceIntentions && $0.name == "*" }
        return (all.filter { !isLast($0) } + all.filter(isLast)).map { entry in
            let hasKey: Bool = entry.kind == .inlineCertificate && !entry.privateKey.isEmpty
            let key: String? =
                hasKey ? try? self.secrets.openKey(entry.privateKey, ofCertificate: entry.documentName) : nil
            var record = UndoRecord(
                .config, id: "\(entry.kind.rawValue)/\(entry.documentName)",
                name: "\(entry.kind.rawValue)/\(entry.name)",
                modifyIndex: entry.modifyIndex, shown: Self.json { $0.raw(json: entry.shown(openedKey: key)) })
            if hasKey, key == nil { record.obstacle = Self.foreignSecret }
            let needs: [AccessQuestion?] = [entry.kind.needToWrite(entry.name), entry.kind.needToRead(entry.name)]
            return StoredRecord(record: record, needs: needs.compactMap { $0 })
        }
    }

    private var queries: [StoredRecord] {
        self.state.preparedQueries().value.map { query in
            var record = UndoRecord(
                .query, id: query.id, name: query.name.isEmpty ? query.id : query.name, modifyIndex: query.modifyIndex,
                shown: Self.json { $0.preparedQuery(query, for: .everybody, self.secrets) })
            let namesake: Document? =
                query.alias.isEmpty ? nil : self.present.document(PreparedQuery.kind, query.alias).value
            record.obstacle = Self.obstacle(query.id, namesake: namesake?.name)
            if query.opened(self.secrets).token == PreparedQuery.hiddenToken { record.obstacle = Self.foreignSecret }
            if !query.session.isEmpty, self.present.session(query.session).value == nil {
                record.obstacle = "its session has ended"
            }
            return StoredRecord(record: record, needs: [.write(.acl)] + (query.need(.write).map { [$0] } ?? []))
        }
    }

    private static func obstacle(_ id: String, namesake: String?) -> String? {
        namesake.flatMap { $0 == id ? nil : "\($0) has its name now: rename or delete that one" }
    }

    private static func counts(_ ids: [String]) -> [String: Int] {
        Dictionary(ids.map { ($0, 1) }, uniquingKeysWith: +)
    }

    /// The routes write valid JSON. Null would be refused by the write.
    private static func json(_ write: (inout JSONWriter) -> Void) -> JSONValue {
        var writer = JSONWriter()
        write(&writer)
        let bytes: [UInt8] = writer.bytes()
        return (try? JSONValue.parse(bytes)) ?? .null
    }
}
