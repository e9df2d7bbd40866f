import ACLRoutes
import AccessPolicy
import Authentication
import Certificates
import ClusterAPI
import ConsulRecords
import Cryptography
import HCL
import JSON
import Registry
import RestorePreview
import Units

// Tokens, policies, roles, auth methods and binding rules. Links between them are ids, which stay.
extension Translation {
    mutating func translateAccessRecords() {
        for record in self.records(.policy, "Policies") { self.translate(policy: record) }
        for record in self.records(.role, "Roles") { self.translate(role: record) }
        for record in self.records(.authMethod, "Auth methods") { self.translate(method: record) }
        for record in self.records(.bindingRule, "Binding rules", id: "ID") { self.translate(rule: record) }
        for record in self.records(.token, "Tokens", id: "AccessorID") { self.translate(token: record) }
        // Without this document, anybody could make a management token.
        let used: UInt64 = self.state.records[.index]?.last?.number("Value") ?? 0
        let hasTokens: Bool = self.rows.documents(AccessToken.kind).value.contains { $0.name != ReservedID.anonymous }
        if used > 0 || hasTokens {
            self.add(AccessBootstrap.document(by: ""), from: JSONValue(["CreateIndex": .number("\(used)")]))
        }
    }

    private mutating func translate(policy record: JSONValue) {
        var policy: StoredAccessPolicy = .init()
        policy.id = record.text("ID").lowercased()
        // Serai has these two itself, with the rights of its own routes.
        if policy.id.hasPrefix(ReservedID.prefix) {
            guard var builtin = Registry().accessPolicy(policy.id).value, policy.id == ReservedID.globalManagement,
                builtin.name != record.text("Name")
            else { return }
            (builtin.name, builtin.description) = (record.text("Name"), record.text("Description"))
            return self.add(builtin.hashed.document, from: record)
        }
        (policy.name, policy.description) = (record.text("Name"), record.text("Description"))
        policy.rules = record.number("Syntax") == 1 ? Self.modern(record.text("Rules")) : record.text("Rules")
        policy.datacenters = record.texts("Datacenters")
        self.add(policy, from: record)
    }

    /// A policy that is left out could have denied something. One that can't be read denies everything.
    private mutating func add(_ policy: StoredAccessPolicy, from record: JSONValue) {
        var policy: StoredAccessPolicy = policy
        do throws(AccessRecordError) {
            policy = try policy.prepared(replacing: nil)
        } catch {
            if (try? AccessRules(parsing: policy.rules)) == nil {
                self.report.leftOut.add(
                    "The rules of policies, which deny everything instead: \(error.text)", policy.name)
            }
        }
        self.add(policy.hashed.document, from: record)
    }

    /// In the rules before Consul 1.4, each name is a prefix.
    private static func modern(_ rules: String) -> String {
        let syntax: HCLDocument.Syntax = rules.first { !$0.isWhitespace } == "{" ? .json : .hcl
        guard let fields = (try? HCLDocument.parse(Array(rules.utf8), syntax: syntax, file: "rules"))?.fields else {
            return rules
        }
        let named: Set<String> = ["agent", "event", "key", "node", "query", "service", "session"]
        return HCLValue(
            .object(fields.map { HCLField($0.name + (named.contains($0.name) ? "_prefix" : ""), $0.value) })
        )
        .json
    }

    private static func grants(_ record: JSONValue) throws(JSONError) -> AccessGrants {
        var grants: AccessGrants = try AccessGrants(JSONFields(record.withoutEmptyFields, type: "grants"))
        grants.policies = record[field: "Policies"].elements.map { $0.text("ID").lowercased() }
        return grants
    }

    private mutating func translate(role record: JSONValue) {
        var role: AccessRole = .init()
        (role.id, role.name) = (record.text("ID").lowercased(), record.text("Name"))
        role.description = record.text("Description")
        do throws(JSONError) {
            role.grants = try Self.grants(record)
            self.add(role.hashed.document, from: record)
        } catch {
            self.report.leftOut.add("Roles: \(error.text)", role.name)
        }
    }

    private mutating func translate(method record: JSONValue) {
        do {
            let method: AuthMethod = try AuthMethod(record.withoutEmptyFields)
            let stored: AuthMethod? = self.target.present.authMethod(method.name).value
            let isSame: Bool = (try? stored?.opened(self.secrets))?.document == method.document
            self.add(try ((isSame ? stored : nil) ?? method.sealed(self.secrets)).document, from: record)
        } catch {
            let why: String = (error as? AccessRecordError)?.text ?? "\(error)"
            self.report.leftOut.add("Auth methods: \(why)", record.text("Name"))
        }
    }

    private mutating func translate(rule record: JSONValue) {
        let name: String = record.text("AuthMethod")
        guard let method = self.rows.authMethod(name).value else {
            return self.report.leftOut.add(
                "Binding rules of the auth method \(name), which is missing. Backups of older Consuls have only one "
                    + "method of each type: read it from /v1/acl/auth-method/\(name)", record.text("ID"))
        }
        do throws(JSONError) {
            var rule: BindingRule = try BindingRule(record.withoutEmptyFields)
            (rule.method, rule.methodIndex) = (method.name, method.createIndex)
            self.add(rule.document, from: record)
        } catch {
            self.report.leftOut.add("Binding rules: \(error.text)", record.text("ID"))
        }
    }

    private mutating func translate(token record: JSONValue) {
        let secret: String = record.text("SecretID")
        var token: AccessToken = .init()
        let written: String = record.text("AccessorID")
        // Tokens from before Consul 1.4 may have no accessor.
        let made: String = secret == AccessToken.anonymousSecret ? ReservedID.anonymous : self.id(for: "token", secret)
        token.id = written.isEmpty ? made : written.lowercased()
        if !written.isEmpty, written != token.id { token.writtenID = written }
        (token.name, token.description) = (record.text("Name"), record.text("Description"))
        (token.isLocal, token.method) = (record.flag("Local"), record.text("AuthMethod"))
        (token.createTime, token.expirationTime) = (record.time("CreateTime") ?? 0, record.time("ExpirationTime"))
        token.methodIndex = self.rows.authMethod(token.method).value?.createIndex
        token.roles = record[field: "Roles"].elements.map { $0.text("ID").lowercased() }
        if token.isExpired(at: self.target.now) || secret.isEmpty { return }
        do {
            token.grants = try Self.grants(record)
            self.addOldRights(of: record, to: &token)
            self.add(try self.sealed(token, secret).document, from: record)
        } catch {
            self.report.leftOut.add("Tokens: \((error as? JSONError)?.text ?? "\(error)")", token.id)
        }
    }

    /// A token from before Consul 1.4 has its rules in itself.
    private mutating func addOldRights(of record: JSONValue, to token: inout AccessToken) {
        guard token.grants == AccessGrants(), token.roles.isEmpty else { return }
        if record.text("Type") == "management", record.text("AccessorID").isEmpty {
            token.grants.policies = [ReservedID.globalManagement]
        } else if !record.text("Rules").isEmpty {
            var policy: StoredAccessPolicy = .init()
            (policy.id, policy.name) = (self.id(for: "policy", token.id), "legacy-\(token.id)")
            policy.rules = Self.modern(record.text("Rules"))
            self.add(policy, from: record)
            token.grants.policies = [policy.id]
            self.report.remarks.add("Legacy tokens, whose rules become a policy named legacy-ACCESSOR", token.id)
        }
    }

    /// Returns an id that is the same in each translation, and tells nothing about a secret.
    private func id(for what: String, _ text: String) -> String {
        let hash: [UInt8] = SHA256.hash(self.secrets.hash("\(what)/\(text)").utf8).bytes
        return NodeID(random: hash.prefix(8).reduce(0) { $0 << 8 | UInt64($1) }).uuid
    }

    private func sealed(_ token: AccessToken, _ secret: String) throws(ClusterError) -> AccessToken {
        var token: AccessToken = token
        token.secretHash = self.secrets.hash(secret)
        if token.id == ReservedID.anonymous { return token.hashed }
        guard let stored = self.target.present.accessToken(token.id).value, stored.secretHash == token.secretHash else {
            return try token.sealed(secret, self.secrets)
        }
        token.sealedSecret = stored.sealedSecret
        return token.hashed
    }
}
