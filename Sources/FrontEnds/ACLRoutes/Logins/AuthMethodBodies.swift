import AccessPolicy
import Authentication
import ClusterAPI
import HTTPAPI
import JSON
import Registry
import Units

/// An auth method as a client wants it. Its type may be missing if the method exists.
struct AuthMethodDraft {
    private var method = AuthMethod()
    private var type = ""
    private var config: [JSONValue.Field] = []

    var name: String { self.method.name }

    var warnings: [String] {
        let fields = JSONFields(self.config)
        var found: [String] = []
        if fields["VerboseOIDCLogging"] == .bool(true) {
            found.append("VerboseOIDCLogging has no effect: claims are never logged")
        }
        if fields["OIDCClientUsePKCE"] == .bool(false) {
            found.append("OIDCClientUsePKCE has no effect: logins with a browser always use PKCE")
        }
        return found
    }

    /// - Parameter name: from the path; "" if there is none.
    init(_ request: APIRequest, name: String) throws(APIError) {
        self = try request.decode("AuthMethod decoding failed: ") { json throws(JSONError) in try AuthMethodDraft(json)
        }
        if !name.isEmpty, !self.name.isEmpty, name != self.name {
            throw APIError(400, "AuthMethod Name in URL and payload do not match")
        }
        if self.name.isEmpty { self.method.name = name }
        self.method.id = AuthMethod.id(of: self.method.name)
    }

    fileprivate init(_ json: JSONValue) throws(JSONError) {
        let fields = try JSONFields(json, type: "structs.ACLAuthMethod")
        try fields.refuseEnterpriseFields(tellingWhy: true)
        try json.refuseSetFields(besides: [
            "Name", "Type", "DisplayName", "Description", "MaxTokenTTL", "TokenLocality", "TokenNameFormat", "Config",
            "MaxTokens", "TokenCount", "CreateIndex", "ModifyIndex", "Namespace", "Partition", "NamespaceRules",
        ])
        self.method.name = try fields.string("Name")
        self.type = try fields.string("Type")
        self.method.displayName = try fields.string("DisplayName")
        self.method.description = try fields.string("Description")
        self.method.tokenLife = try fields.duration("MaxTokenTTL")?.rawValue ?? 0
        self.method.locality = try fields.string("TokenLocality")
        self.method.tokenNameFormat = try fields.string("TokenNameFormat")
        self.method.mostTokens = try fields.count("MaxTokens")
        self.config = try fields.entries("Config", type: "map[string]interface {}")
        var selectors: [String] = []
        for rule in try fields.objects("NamespaceRules", type: "structs.ACLAuthMethodNamespaceRule") ?? [] {
            // The tokens for another namespace would get their rights in this one.
            guard try rule.string("BindNamespace") == "default" else {
                throw JSONError(
                    "NamespaceRules: BindNamespace must be default - Namespaces are a Consul Enterprise feature")
            }
            selectors.append(try rule.string("Selector"))
        }
        if !selectors.isEmpty { self.method.namespaceSelectors = selectors }
    }

    /// - Parameter existing: the method that this one replaces.
    func complete(replacing existing: AuthMethod?) throws(AccessRecordError) -> AuthMethod {
        var method = self.method
        if method.name.isEmpty { throw AccessRecordError("Invalid Auth Method: no Name is set") }
        let kinds = AuthMethodSettings.Kind.allCases
        guard let kind = self.type.isEmpty ? existing?.settings.kind : .init(rawValue: self.type) else {
            let names = kinds.map(\.rawValue).joined(separator: " ")
            throw AccessRecordError("Invalid Auth Method: Type should be one of: [\(names)]")
        }
        try method.configure(kind, self.config)
        try method.check(replacing: existing)
        if let existing { method.name = existing.name }
        return method
    }
}

extension AuthMethod {
    /// A new method from the API's form.
    public init(_ json: JSONValue) throws(AccessRecordError) {
        let draft: AuthMethodDraft
        do throws(JSONError) { draft = try AuthMethodDraft(json) } catch { throw AccessRecordError(error.text) }
        self = try draft.complete(replacing: nil)
        self.id = AuthMethod.id(of: self.name)
    }
}

extension BindingRule {
    init(_ request: APIRequest) throws(APIError) {
        self = try request.decode("BindingRule decoding failed: ") { json throws(JSONError) in try BindingRule(json) }
    }

    public init(_ json: JSONValue) throws(JSONError) {
        self.init()
        let fields = try JSONFields(json, type: "structs.ACLBindingRule")
        try fields.refuseEnterpriseFields(tellingWhy: true)
        try json.refuseSetFields(besides: [
            "ID", "Description", "AuthMethod", "Selector", "BindType", "BindName", "BindVars", "CreateIndex",
            "ModifyIndex", "Namespace", "Partition",
        ])
        self.id = try fields.string("ID").lowercased()
        self.description = try fields.string("Description")
        self.method = try fields.string("AuthMethod")
        self.selector = try fields.string("Selector")
        self.type = try fields.string("BindType")
        self.name = try fields.string("BindName")
        let variables = try fields.object("BindVars", type: "structs.ACLTemplatedPolicyVariables")
        try fields["BindVars"]?.refuseSetFields(besides: ["Name"])
        self.templateName = try variables?.string("Name") ?? ""
    }

    /// The rule as part of its auth method, which must exist.
    func linked(in registry: Registry) throws(AccessRecordError) -> BindingRule {
        if self.method.isEmpty { throw AccessRecordError("Invalid Binding Rule: no AuthMethod is set") }
        guard let method = registry.authMethod(self.method).value else {
            throw AccessRecordError("cannot find auth method with name \"\(self.method)\"")
        }
        try self.check(for: method)
        var rule = self
        (rule.method, rule.methodIndex) = (method.name, method.createIndex)
        return rule
    }
}

/// An auth method with the number of its living tokens.
struct ShownAuthMethod: ProtectedRow {
    var method: AuthMethod
    var tokenCount: Int

    func isVisible(to caller: Caller) -> Bool { caller.permits(.read(.acl)) }

    /// With the secrets that the request's sender may see.
    func revealed(_ api: HTTPAPI, to caller: Caller) throws(APIError) -> ShownAuthMethod {
        var shown = self
        let secrets = try api.server.tokenSecrets
        if caller.permits(.write(.acl)), let opened = try? self.method.opened(secrets) {
            shown.method = opened
            return shown
        }
        if !caller.permits(.write(.acl)) { shown.method.settings = self.method.settings.withRedactedURLs }
        // The secrets of another cluster, whose backup was restored, can't be read.
        let replacement: Secret = .init(caller.permits(.write(.acl)) ? "" : Secret.hidden)
        if !self.method.settings.clientSecret.isEmpty { shown.method.settings.clientSecret = replacement }
        if !self.method.settings.reviewerToken.isEmpty { shown.method.settings.reviewerToken = replacement }
        return shown
    }
}

// The order of the fields is Consul's. `TokenCount` and `MaxTokens` are only here.
extension JSONWriter {
    /// - Parameter inList: true without the settings.
    mutating func authMethod(_ shown: ShownAuthMethod, inList: Bool = false, in named: NamedDefaults) {
        let method = shown.method
        self.object { writer in
            writer.field("Name", method.name)
            writer.field("Type", method.settings.kind.rawValue)
            writer.optionalField("DisplayName", method.displayName)
            writer.field("Description", method.description)
            if method.tokenLife > 0 { writer.field("MaxTokenTTL", GoDuration.format(Nanoseconds(method.tokenLife))) }
            writer.optionalField("TokenLocality", method.locality)
            if !inList {
                writer.optionalField("TokenNameFormat", method.tokenNameFormat)
                writer.field("Config") { $0.value(method.config) }
                if let selectors = method.namespaceSelectors {
                    writer.array("NamespaceRules", selectors) { writer, selector in
                        writer.object {
                            $0.optionalField("Selector", selector)
                            $0.field("BindNamespace", "default")
                        }
                    }
                }
            }
            writer.field("TokenCount", shown.tokenCount)
            writer.field("MaxTokens", method.tokenLimit)
            writer.defaults(named)
            writer.indexes(method.createIndex, method.modifyIndex)
        }
    }

    public mutating func bindingRule(_ rule: BindingRule, in named: NamedDefaults) {
        self.object { writer in
            writer.field("ID", rule.id)
            writer.field("Description", rule.description)
            writer.field("AuthMethod", rule.method)
            writer.field("Selector", rule.selector)
            writer.field("BindType", rule.type)
            writer.field("BindName", rule.name)
            if !rule.templateName.isEmpty {
                writer.object("BindVars") { $0.field("name", rule.templateName) }
            }
            writer.defaults(named)
            writer.indexes(rule.createIndex, rule.modifyIndex)
        }
    }
}
