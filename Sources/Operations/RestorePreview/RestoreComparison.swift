import AccessPolicy
import Authentication
import ClusterAPI
import JSON
import MeshPolicy
import PreparedQueries
import Registry
import Units

/// Compares a backup with the present state.
///
/// Indexes mean nothing across histories, and a secret looks different each time that it is sealed. So rows are compared
/// without their indexes and with their secrets opened. Only the attempt to open a secret shows whether it is usable: the
/// cluster may still know an earlier key.
public struct RestoreComparison {
    private let present: Registry
    private let backup: Registry
    private let secrets: TokenSecrets
    private let now: UInt64

    private typealias Difference = RestorePreview.Difference

    /// - Parameter now: nanoseconds since 1970.
    public init(present: Registry, backup: Registry, secrets: TokenSecrets, now: UInt64) {
        self.present = present
        var restored: Registry = backup
        present.keepCopy(in: &restored)
        self.backup = restored
        self.secrets = secrets
        self.now = now
    }

    /// - Parameters:
    ///   - made: when the backup was made, if it says so.
    ///   - activeRoot: the id of the mesh's active root in a state. Nil if it has no CA that this cluster can use.
    public func preview(
        made: UInt64?, for caller: Caller, in datacenter: String,
        activeRoot: (Registry) -> String?
    ) -> RestorePreview {
        let time = made ?? self.backup.newestWallTime
        let (root, oldRoot) = (activeRoot(self.present), activeRoot(self.backup))
        let (tokens, oldTokens) = (self.tokens(self.present), self.tokens(self.backup))
        // A token that is in the backup, but that nobody can use afterwards, is lost, too.
        let usable = oldTokens.filter { $0.secret != nil }
        let ofTokens = Self.compare("tokens", tokens.filter { $0.secret != nil }, usable) {
            ($0.secret ?? "", $0.name, $0.token.hashedBytes)
        }
        var ownToken = RestorePreview.OwnToken.unused
        if caller.kind == .token {
            let secret = tokens.first { $0.token.id == caller.accessor }?.secret
            ownToken = .lost
            if let old = usable.first(where: { $0.secret == secret })?.token {
                // No default policy gives this right.
                let rights = self.backup.accessRights(of: old, in: datacenter, defaultPolicy: .deny)
                ownToken = Caller(old, rights: rights).permits(.write(.acl)) ? .kept : .weakened
            }
        }
        let differences = [self.keys] + self.catalog + self.mesh + [ofTokens] + self.access + self.others
        return RestorePreview(
            index: self.backup.shownIndex, time: RFC3339.format(second: Int(time / 1_000_000_000)),
            ageSeconds: (self.now - min(self.now, time)) / 1_000_000_000,
            differences: differences.filter { $0 != Difference(kind: $0.kind) },
            unreadable: self.unreadable(tokens: oldTokens.filter { $0.secret == nil }.map(\.name)), ownToken: ownToken,
            meshCA: root == nil || root == oldRoot ? .kept : oldRoot == nil ? .new : .replaced,
            otherDatacenter: Self.origin(of: self.backup, unless: datacenter))
    }

    /// The datacenter of a backup's servers. Nil if it is `own`, or if the backup's catalog has no server.
    public static func origin(of backup: Registry, unless own: String) -> String? {
        let names: [String] = backup.instances(ofService: "consul").value.map { $0.node.datacenter }
        return names.contains(own) ? nil : names.first(where: { !$0.isEmpty })
    }

    // MARK: - Differences

    private static func compare<Row, Content: Equatable>(
        _ kind: String, _ present: [Row], _ backup: [Row], _ describe: (Row) -> (id: String, name: String, Content)
    ) -> Difference {
        var difference = Difference(kind: kind)
        let old = backup.map(describe)
        var unmatched = Dictionary(old.map { ($0.id, $0.2) }) { first, _ in first }
        for row in present {
            let (id, name, content) = describe(row)
            guard let before = unmatched.removeValue(forKey: id) else {
                difference.lost.add(name)
                continue
            }
            if before != content { difference.reverted.add(name) }
        }
        for row in old where unmatched[row.id] != nil { difference.returning.add(row.name) }
        return difference
    }

    private func compare<Row, Content: Equatable>(
        _ kind: String, _ rows: (Registry) -> [Row], _ describe: (Row) -> (id: String, name: String, Content)
    ) -> Difference {
        Self.compare(kind, rows(self.present), rows(self.backup), describe)
    }

    /// There may be millions, so this walks along both sorted lists.
    private var keys: Difference {
        var difference = Difference(kind: "keys")
        func name(_ entry: KVEntry) -> String { String(decoding: entry.key.bytes, as: UTF8.self) }
        var old = self.backup.kvEntries(prefix: ByteKey([])).value[...]
        for entry in self.present.kvEntries(prefix: ByteKey([])).value {
            while let first = old.first, first.key < entry.key {
                difference.returning.add(name(first))
                old.removeFirst()
            }
            guard let before = old.first, before.key == entry.key else {
                difference.lost.add(name(entry))
                continue
            }
            if before.value != entry.value || before.flags != entry.flags { difference.reverted.add(name(entry)) }
            old.removeFirst()
        }
        for entry in old { difference.returning.add(name(entry)) }
        return difference
    }

    private var catalog: [Difference] {
        // A restore brings back no node that is shut out.
        func admitted(_ state: Registry) -> [Node] {
            state.allNodes().value.filter { NodeID(uuid: $0.id).map(self.present.isRevoked) != true }
        }
        let nodes = self.compare("nodes", admitted) { node in
            var content = node
            (content.createIndex, content.modifyIndex) = (0, 0)
            return (node.name.asciiLowercased, node.name, content)
        }
        func instances(_ state: Registry) -> [ServiceInstance] {
            admitted(state).flatMap { state.services(onNode: $0.name) }
        }
        let services = self.compare("services", instances) { instance in
            var content = instance
            (content.createIndex, content.modifyIndex) = (0, 0)
            // A long id is cut off, so it comes last.
            let name =
                "\(instance.name) on \(instance.node)" + (instance.id == instance.name ? "" : " (\(instance.id))")
            return ("\(instance.node)\0\(instance.id)".asciiLowercased, name, content)
        }
        let sessions = self.compare("sessions", { $0.allSessions().value }) {
            ($0.id, $0.name.isEmpty ? $0.id : $0.name, true)
        }
        return [nodes, services, sessions]
    }

    private var mesh: [Difference] {
        let kinds = ConfigEntry.Kind.allCases.filter { $0 != .serviceIntentions }
        let entries = self.compare("config entries", { state in kinds.flatMap { state.configEntries($0).value } }) {
            let content = $0.kind == .inlineCertificate ? $0.with(privateKey: self.key(of: $0) ?? "") : $0
            return ("\($0.kind.rawValue)/\($0.documentName)", "\($0.kind.rawValue)/\($0.name)", content.body)
        }
        let intentions = self.compare(
            "intentions", { $0.configEntries(.serviceIntentions).value.flatMap(\.allIntentions) }
        ) {
            ("\($0.sourceText)\0\($0.destination)", "\($0.sourceText) => \($0.destination)", $0.rule)
        }
        return [entries, intentions]
    }

    private var access: [Difference] {
        let policies = self.compare("policies", { $0.accessPolicies().value }) { ($0.id, $0.name, $0.hashedBytes) }
        let roles = self.compare("roles", { $0.accessRoles().value }) { ($0.id, $0.name, $0.hashedBytes) }
        let methods = self.compare("auth methods", Self.methods) {
            ($0.id, $0.name, ((try? $0.opened(self.secrets)) ?? $0).document.body)
        }
        let rules = self.compare("binding rules", { $0.bindingRules().value }) {
            ($0.id, "\($0.id) of \($0.method)", $0.hashedBytes)
        }
        return [policies, roles, methods, rules]
    }

    private var others: [Difference] {
        let queries = self.compare("prepared queries", Self.queries) {
            ($0.id, Self.name($0), $0.opened(self.secrets).body)
        }
        let settings = self.compare("settings", { $0.documents(AutopilotSettings.kind).value }) {
            ($0.name, $0.kind, $0.body)
        }
        return [queries, settings]
    }

    // MARK: - Secrets

    /// The tokens that have not expired. The secret is nil if it can't be opened.
    private func tokens(_ state: Registry) -> [(token: AccessToken, name: String, secret: String?)] {
        state.accessTokens().value.filter { !$0.isExpired(at: self.now) }.map { token in
            let secret =
                token.id == ReservedID.anonymous
                ? AccessToken.anonymousSecret : try? self.secrets.open(token.sealedSecret, accessor: token.id)
            // The tokens of logins all have the same description.
            let service = token.method.isEmpty ? nil : token.grants.services.first
            let label = service.map { "login of \($0.name)" } ?? token.label
            return (token, label.isEmpty ? token.id : "\(token.id.prefix(8)) \(label)", secret)
        }
    }

    private func key(of certificate: ConfigEntry) -> String? {
        try? self.secrets.openKey(certificate.privateKey, ofCertificate: certificate.documentName)
    }

    private static func methods(_ state: Registry) -> [AuthMethod] {
        state.documents(AuthMethod.kind).value.compactMap { AuthMethod($0) }
    }

    private static func queries(_ state: Registry) -> [PreparedQuery] {
        state.documents(PreparedQuery.kind).value.compactMap { PreparedQuery($0) }
    }

    private static func name(_ query: PreparedQuery) -> String { query.name.isEmpty ? query.id : query.name }

    private func unreadable(tokens: [String]) -> [RestorePreview.Unreadable] {
        let methods = Self.methods(self.backup).filter { (try? $0.opened(self.secrets)) == nil }
        let queries = Self.queries(self.backup).filter {
            $0.isTokenSealed == true && $0.opened(self.secrets).token == PreparedQuery.hiddenToken
        }
        let certificates = self.backup.configEntries(.inlineCertificate).value.filter {
            !$0.privateKey.isEmpty && self.key(of: $0) == nil
        }
        let kinds = [
            ("tokens", tokens), ("auth methods", methods.map(\.name)), ("prepared queries", queries.map(Self.name)),
            ("inline certificates", certificates.map(\.name)),
        ]
        return kinds.filter { !$0.1.isEmpty }.map { kind, names in
            var found = RestorePreview.Unreadable(kind: kind)
            for name in names { found.secrets.add(name) }
            return found
        }
    }
}
