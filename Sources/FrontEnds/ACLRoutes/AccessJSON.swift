import AccessPolicy
import Authentication
import ClusterAPI
import Cryptography
import HTTPAPI
import JSON
import Registry

/// The names of linked policies and roles, looked up once for each answer.
struct AccessNames {
    struct Link: Sendable {
        var id: String
        var name: String
    }

    private let registry: Registry
    private var policies: [String: String?] = [:]
    private var roles: [String: String?] = [:]

    init(_ registry: Registry) { self.registry = registry }

    /// Without those that no longer exist.
    mutating func policies(_ ids: [String]) -> [Link] {
        ids.compactMap { id in
            let name = self.policies[id] ?? self.registry.accessPolicy(id).value?.name
            self.policies[id] = .some(name)
            return name.map { Link(id: id, name: $0) }
        }
    }

    /// Without those that no longer exist.
    mutating func roles(_ ids: [String]) -> [Link] {
        ids.compactMap { id in
            let name = self.roles[id] ?? self.registry.accessRole(id).value?.name
            self.roles[id] = .some(name)
            return name.map { Link(id: id, name: $0) }
        }
    }
}

struct ShownToken: ProtectedRow {
    var token: AccessToken
    var policies: [AccessNames.Link]
    var roles: [AccessNames.Link]

    func isVisible(to caller: Caller) -> Bool { caller.permits(.read(.acl)) }

    init(_ token: AccessToken, _ names: inout AccessNames) {
        self.token = token
        self.policies = names.policies(token.grants.policies)
        self.roles = names.roles(token.roles)
    }
}

struct ShownRole: ProtectedRow {
    var role: AccessRole
    var policies: [AccessNames.Link]

    func isVisible(to caller: Caller) -> Bool { caller.permits(.read(.acl)) }

    init(_ role: AccessRole, _ names: inout AccessNames) {
        self.role = role
        self.policies = names.policies(role.grants.policies)
    }
}

/// How secrets appear in an answer: plain only for callers who could make tokens themselves.
struct SecretView: Sendable {
    private let secrets: TokenSecrets?

    init(_ api: HTTPAPI, isPlain: Bool) throws(APIError) {
        self.secrets = try isPlain ? api.server.tokenSecrets : nil
    }

    init(_ api: HTTPAPI, _ request: APIRequest) throws(APIError) {
        try self.init(api, isPlain: request.caller.permits(.write(.acl)))
    }

    /// "" if the secret was sealed by another cluster, whose backup was restored.
    func secret(of token: AccessToken) -> String {
        guard let secrets else { return "<hidden>" }
        if token.sealedSecret.isEmpty { return AccessToken.anonymousSecret }
        return (try? secrets.open(token.sealedSecret, accessor: token.id)) ?? ""
    }
}

/// What `?expanded` adds to a token: all policies and roles from which its rights come.
struct AccessExpansion: Sendable {
    var policies: [StoredAccessPolicy]
    var roles: [ShownRole]
    var defaultPolicy: String
    var downPolicy: String
    var agent: String

    init(_ token: AccessToken, _ registry: Registry, _ names: inout AccessNames, _ api: HTTPAPI) {
        let roles = token.roles.compactMap { registry.accessRole($0).value }
        let grants = [token.grants] + roles.map(\.grants)
        var seen: Set<String> = []
        self.policies =
            (grants.flatMap(\.policies).compactMap { registry.accessPolicy($0).value }
            + grants.flatMap(\.generated).map { StoredAccessPolicy($0) }).filter { seen.insert($0.id).inserted }
        self.roles = roles.map { ShownRole($0, &names) }
        self.defaultPolicy = api.defaultPolicy
        self.downPolicy = api.settings.downPolicy
        self.agent = api.cluster.identity.nodeName
    }
}

extension StoredAccessPolicy {
    /// A policy that exists only in answers. Its id is made from its content.
    init(_ generated: GeneratedPolicy) {
        self.init()
        self.rules = generated.rules.text
        self.datacenters = generated.datacenters
        self = self.hashed
        let digits = SHA256.hash(self.hashedBytes).bytes.prefix(16).map { byte in
            (byte < 16 ? "0" : "") + String(byte, radix: 16)
        }
        self.id = digits.joined()
        self.name = "synthetic-policy-\(self.id)"
        self.description = "synthetic policy for \(generated.origin)"
    }
}

// The order of the fields is Consul's. Empty ones are left out where Consul does so.
extension JSONWriter {
    /// - Parameter isBootstrap: true to repeat the secret in `ID`, as Consul does in this one answer.
    mutating func accessToken(
        _ shown: ShownToken, _ secrets: SecretView, isBootstrap: Bool = false, expansion: AccessExpansion? = nil,
        in named: NamedDefaults = .init()
    ) {
        let token = shown.token
        let secret = secrets.secret(of: token)
        self.object { writer in
            if let expansion { writer.accessExpansion(expansion) }
            if isBootstrap { writer.field("ID", secret) }
            writer.field("AccessorID", token.writtenID ?? token.id)
            writer.field("SecretID", secret)
            writer.optionalField("Name", token.name)
            writer.field("Description", token.description)
            writer.accessLinks("Policies", shown.policies)
            writer.accessLinks("Roles", shown.roles)
            writer.accessIdentities(token.grants)
            writer.field("Local", token.isLocal)
            writer.optionalField("AuthMethod", token.method)
            if let end = token.expirationTime {
                writer.field("ExpirationTime", token.writtenExpiration ?? RFC3339.format(end))
            }
            writer.field("CreateTime", RFC3339.format(token.createTime))
            writer.field("Hash", token.contentHash)
            writer.defaults(named)
            writer.indexes(token.createIndex, token.modifyIndex)
        }
    }

    private mutating func accessExpansion(_ expansion: AccessExpansion) {
        self.array("ExpandedPolicies", expansion.policies) { $0.accessPolicy($1) }
        self.array("ExpandedRoles", expansion.roles) { $0.accessRole($1) }
        self.field("AgentACLDefaultPolicy", expansion.defaultPolicy)
        self.field("AgentACLDownPolicy", expansion.downPolicy)
        self.field("ResolvedByAgent", expansion.agent)
    }

    public mutating func accessRole(_ role: AccessRole, of registry: Registry) {
        var names = AccessNames(registry)
        self.accessRole(ShownRole(role, &names))
    }

    mutating func accessRole(_ shown: ShownRole, in named: NamedDefaults = .init()) {
        let role = shown.role
        self.object { writer in
            writer.field("ID", role.id)
            writer.field("Name", role.name)
            writer.field("Description", role.description)
            writer.accessLinks("Policies", shown.policies)
            writer.accessIdentities(role.grants)
            writer.field("Hash", role.contentHash)
            writer.defaults(named)
            writer.indexes(role.createIndex, role.modifyIndex)
        }
    }

    /// - Parameter inList: true without the rules.
    public mutating func accessPolicy(
        _ policy: StoredAccessPolicy, inList: Bool = false, in named: NamedDefaults = .init()
    ) {
        // Policies of the program have no record with a hash.
        let hash = policy.contentHash.isEmpty ? policy.hashed.contentHash : policy.contentHash
        self.object { writer in
            writer.field("ID", policy.id)
            writer.field("Name", policy.name)
            writer.field("Description", policy.description)
            if !inList { writer.field("Rules", policy.writtenRules ?? policy.rules) }
            if inList || !policy.datacenters.isEmpty {
                writer.field("Datacenters") { $0.stringsOrNull(policy.datacenters) }
            }
            writer.field("Hash", hash)
            writer.defaults(named)
            writer.indexes(policy.createIndex, policy.modifyIndex)
        }
    }

    private mutating func accessLinks(_ name: StaticString, _ links: [AccessNames.Link]) {
        if links.isEmpty { return }
        self.array(name, links) { writer, link in
            writer.object {
                $0.field("ID", link.id)
                $0.field("Name", link.name)
            }
        }
    }

    private mutating func accessIdentities(_ grants: AccessGrants) {
        self.accessList("ServiceIdentities", grants.services) { writer, service in
            writer.field("ServiceName", service.name)
            writer.optionalField("Datacenters", service.datacenters)
        }
        self.accessList("NodeIdentities", grants.nodes) { writer, node in
            writer.field("NodeName", node.name)
            writer.field("Datacenter", node.datacenter)
        }
        self.accessList("TemplatedPolicies", grants.templates) { writer, policy in
            writer.field("TemplateName", policy.template)
            if !policy.name.isEmpty {
                writer.key("TemplateVariables")
                // Only this field of Consul's API begins with a small letter.
                writer.object { $0.field("name", policy.name) }
            }
            writer.optionalField("Datacenters", policy.datacenters)
        }
    }

    private mutating func accessList<Element>(
        _ name: StaticString, _ elements: [Element], _ fields: (inout JSONWriter, Element) -> Void
    ) {
        if elements.isEmpty { return }
        self.array(name, elements) { writer, element in writer.object { fields(&$0, element) } }
    }
}

extension JSONWriter {
    mutating func explanation(_ explanation: AccessExplanation, _ defaultPolicy: AccessRights.DefaultPolicy) {
        self.object { writer in
            writer.field("Allow", explanation.isPermitted)
            let noRule = "No rule matches, so the default policy \(defaultPolicy.rawValue) decides."
            writer.field("Reason", explanation.deciding.isEmpty ? noRule : "")
            writer.key("Deciding")
            if let first = explanation.deciding.first { writer.finding(first) } else { writer.null() }
            writer.array("Others", explanation.deciding.dropFirst() + explanation.others) { $0.finding($1) }
            if case .add(let text) = explanation.remedy { writer.field("Remedy", text) }
        }
    }

    private mutating func finding(_ finding: AccessExplanation.Finding) {
        self.object { writer in
            writer.field("Policy", finding.source.name)
            writer.field("Role", finding.source.role)
            writer.field("Rule", AccessRules([finding.rule]).text)
        }
    }
}
