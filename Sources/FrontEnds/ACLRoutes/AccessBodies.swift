import AccessPolicy
import HTTPAPI
import JSON
import Registry
import Units

// Decodes tokens, policies and roles. Like Consul, this refuses unknown fields.

extension AccessTokenDraft {
    init(_ request: APIRequest) throws(APIError) {
        let what = "Token decoding failed: "
        let json = try request.json(what)
        // Consul reads a negative duration and refuses it later, with another status.
        if case .object(let fields) = json, case .string(let text)? = JSONFields(fields)["ExpirationTTL"],
            text.hasPrefix("-"), let life = GoDuration.parse(String(text.dropFirst())), life > .zero
        {
            throw APIError(500, "Token Expiration TTL '-\(GoDuration.format(life))' should be > 0")
        }
        self = try request.decode(what) { json throws(JSONError) in try AccessTokenDraft(json) }
    }

    private init(_ json: JSONValue) throws(JSONError) {
        self.init()
        let fields = try JSONFields(json, type: "structs.ACLToken")
        try fields.refuseEnterpriseFields(tellingWhy: true)
        try json.refuseSetFields(besides: [
            "AccessorID", "SecretID", "Name", "Description", "Policies", "Roles", "ServiceIdentities", "NodeIdentities",
            "TemplatedPolicies", "Local", "AuthMethod", "ExpirationTime", "ExpirationTTL", "CreateTime", "Hash",
            "CreateIndex", "ModifyIndex", "Namespace", "Partition", "AuthMethodNamespace",
        ])
        self.token.id = try fields.string("AccessorID")
        self.secret = try fields.string("SecretID")
        self.token.name = try fields.string("Name")
        self.token.description = try fields.string("Description")
        self.policies = try fields.accessLinks("Policies", type: "structs.ACLTokenPolicyLink")
        self.roles = try fields.accessLinks("Roles", type: "structs.ACLTokenRoleLink")
        self.token.grants = try AccessGrants(fields)
        self.token.isLocal = try fields.bool("Local")
        self.token.method = try fields.string("AuthMethod")
        let time = try fields.string("ExpirationTime")
        // Go writes the year 1 for no time.
        if !time.isEmpty, !time.hasPrefix("0001-01-01T") {
            guard let end = RFC3339.parse(time) else {
                throw JSONError("parsing time \"\(time)\" as \"2006-01-02T15:04:05Z07:00\": invalid time")
            }
            self.token.expirationTime = end
            if !time.uppercased().hasSuffix("Z") { self.token.writtenExpiration = time.uppercased() }
        }
        let life = try fields.duration("ExpirationTTL")
        self.timeToLive = life == .zero ? nil : life
    }
}

extension StoredAccessPolicy {
    init(_ request: APIRequest) throws(APIError) {
        self = try request.decode("Policy decoding failed: ") { json throws(JSONError) in try StoredAccessPolicy(json) }
    }

    private init(_ json: JSONValue) throws(JSONError) {
        self.init()
        let fields = try JSONFields(json, type: "structs.ACLPolicy")
        try fields.refuseEnterpriseFields(tellingWhy: true)
        try json.refuseSetFields(besides: [
            "ID", "Name", "Description", "Rules", "Datacenters", "Hash", "CreateIndex", "ModifyIndex", "Namespace",
            "Partition",
        ])
        self.id = try fields.string("ID")
        self.name = try fields.string("Name")
        self.description = try fields.string("Description")
        self.rules = try fields.string("Rules")
        self.datacenters = try fields.strings("Datacenters")
    }
}

/// A role as a client wants it, before its links are found.
struct AccessRoleDraft {
    var role = AccessRole()
    var policies: [AccessLink] = []

    init(_ request: APIRequest) throws(APIError) {
        self = try request.decode("Role decoding failed: ") { json throws(JSONError) in try AccessRoleDraft(json) }
    }

    private init(_ json: JSONValue) throws(JSONError) {
        let fields = try JSONFields(json, type: "structs.ACLRole")
        try fields.refuseEnterpriseFields(tellingWhy: true)
        try json.refuseSetFields(besides: [
            "ID", "Name", "Description", "Policies", "ServiceIdentities", "NodeIdentities", "TemplatedPolicies", "Hash",
            "CreateIndex", "ModifyIndex", "Namespace", "Partition",
        ])
        self.role.id = try fields.string("ID")
        self.role.name = try fields.string("Name")
        self.role.description = try fields.string("Description")
        self.policies = try fields.accessLinks("Policies", type: "structs.ACLRolePolicyLink")
        self.role.grants = try AccessGrants(fields)
    }

    func linked(in registry: Registry) throws(AccessRecordError) -> AccessRole {
        var role = self.role
        role.grants.policies = try registry.accessPolicyIDs(self.policies)
        try role.check()
        return role
    }
}

extension AccessGrants {
    /// The identities and templates of a token or role.
    public init(_ fields: JSONFields) throws(JSONError) {
        self.init()
        try fields["ServiceIdentities"]?.refuseSetFields(besides: ["ServiceName", "Datacenters"])
        for service in try fields.objects("ServiceIdentities", type: "structs.ACLServiceIdentity") ?? [] {
            self.services.append(
                .init(name: try service.string("ServiceName"), datacenters: try service.strings("Datacenters")))
        }
        try fields["NodeIdentities"]?.refuseSetFields(besides: ["NodeName", "Datacenter"])
        for node in try fields.objects("NodeIdentities", type: "structs.ACLNodeIdentity") ?? [] {
            self.nodes.append(.init(name: try node.string("NodeName"), datacenter: try node.string("Datacenter")))
        }
        try fields["TemplatedPolicies"]?.refuseSetFields(besides: [
            "TemplateID", "TemplateName", "TemplateVariables", "Datacenters",
        ])
        for policy in try fields.objects("TemplatedPolicies", type: "structs.ACLTemplatedPolicy") ?? [] {
            let variables = try policy.object("TemplateVariables", type: "structs.ACLTemplatedPolicyVariables")
            try policy["TemplateVariables"]?.refuseSetFields(besides: ["Name"])
            self.templates.append(
                .init(
                    template: try policy.string("TemplateName"), name: try variables?.string("Name") ?? "",
                    datacenters: try policy.strings("Datacenters")))
        }
    }
}

extension JSONFields {
    fileprivate func accessLinks(_ name: String, type: String) throws(JSONError) -> [AccessLink] {
        var links: [AccessLink] = []
        try self[name]?.refuseSetFields(besides: ["ID", "Name"])
        for link in try self.objects(name, type: type) ?? [] {
            links.append(AccessLink(id: try link.string("ID"), name: try link.string("Name")))
        }
        return links
    }
}
