import AccessPolicy
import Authentication
import ClusterAPI
import HTTPAPI
import Logging
import Registry
import Units

/// `/v1/acl/auth-method…` (see Consul's API documentation, "ACL Auth Methods").
struct AuthMethodHandlers {
    let logins: Logins

    func list(_ api: HTTPAPI, _ request: APIRequest) async throws(APIError) -> APIResponse {
        try await api.read(
            request,
            { registry in
                registry.authMethods().map { methods in
                    let counts = methods.isEmpty ? [:] : api.loginTokens(in: registry)
                    return methods.map { ShownAuthMethod(method: $0, tokenCount: counts[$0.createIndex] ?? 0) }
                }
            }
        ) { methods, mark in
            .json(request, mark: mark, capacity: methods.count * 256) { writer in
                writer.array(methods) { $0.authMethod($1, inList: true, in: .init(request)) }
            }
        }
    }

    func read(_ api: HTTPAPI, _ request: APIRequest) async throws(APIError) -> APIResponse {
        let name = request.restText
        if name.isEmpty { throw APIError(400, "Missing auth method name") }
        return try await api.read(request, { self.shown(name, api, $0) }) { method, mark throws(APIError) in
            guard let method = try method?.revealed(api, to: request.caller) else { throw .noObject("auth method") }
            return .json(request, mark: mark, capacity: 1024) { $0.authMethod(method, in: .init(request)) }
        }
    }

    private func shown(_ name: String, _ api: HTTPAPI, _ registry: Registry) -> Answer<ShownAuthMethod?> {
        registry.authMethod(name).map { method in
            method.map {
                ShownAuthMethod(method: $0, tokenCount: api.loginTokens(in: registry)[$0.createIndex] ?? 0)
            }
        }
    }

    /// Creates a method, or replaces the one with this name.
    func write(_ api: HTTPAPI, _ request: APIRequest) async throws(APIError) -> APIResponse {
        let draft = try AuthMethodDraft(request, name: request.restText)
        let secrets = try api.server.tokenSecrets
        let id = AuthMethod.id(of: draft.name)
        let outcome = try await api.write(request, needs: .write(.acl)) { documents throws(ClusterError) in
            try await documents.change(AuthMethod.kind, id) { _, registry throws(ClusterError) in
                let method: AuthMethod
                do throws(AccessRecordError) {
                    method = try draft.complete(replacing: registry.authMethod(draft.name).value)
                    if method.locality == "global", registry.primaryDatacenter != nil {
                        throw AccessRecordError(
                            "Invalid Auth Method: TokenLocality 'global' can only be used in the primary datacenter")
                    }
                } catch {
                    request.auditNote?.keep()
                    throw .refused(.failed, error.text)
                }
                do throws(LoginFailure) { try self.logins.identities.check(method.settings) } catch {
                    request.auditNote?.keep()
                    throw .refused(.failed, "Invalid Auth Method: \(error.text)")
                }
                return .put(try method.sealed(secrets).document)
            }
        }
        if !outcome { throw APIError(500, "other requests change this at the same time: try again") }
        let registry = try await api.view(.default).registry
        guard let method = try self.shown(draft.name, api, registry).value?.revealed(api, to: request.caller) else {
            throw .deletedMeanwhile
        }
        // The method may have lost a mapping that its rules use.
        let rules = registry.bindingRules(of: draft.name).value
        let warnings =
            method.method.settings.warnings + draft.warnings + rules.flatMap { $0.warnings(for: method.method) }
        let response = APIResponse.json(request, capacity: 1024) { $0.authMethod(method, in: .init(request)) }
        return api.warning(warnings, about: method.method, response)
    }

    /// The method's binding rules and tokens end with it.
    func delete(_ api: HTTPAPI, _ request: APIRequest) async throws(APIError) -> APIResponse {
        let name = request.restText
        if name.isEmpty { throw APIError(400, "Missing auth method name") }
        let id: String = AuthMethod.id(of: name)
        if request.query["tokens"] != "keep" {
            let registry: Registry = try await api.view(.default).registry
            try Self.demandNoCopiedTokens(of: id, in: registry, api)
        }
        return try await api.delete(AuthMethod.kind, id, request)
    }

    /// A global token ends with its method only while the datacenter of its login is the primary. A copied token
    /// has only the method's name, so it may also be from another datacenter's method.
    private static func demandNoCopiedTokens(of id: String, in registry: Registry, _ api: HTTPAPI) throws(APIError) {
        guard registry.hasLinksDocument else { return }
        // A former primary has a copy status as soon as it hears of the promotion.
        let isSecondary: Bool = registry.primaryDatacenter != nil || api.datacenters?.copyStatus != nil
        let left: [AccessToken] = registry.accessTokens().value.filter { token in
            !token.isLocal && (isSecondary || token.methodIndex == nil) && AuthMethod.id(of: token.method) == id
        }
        if left.isEmpty { return }
        let shown: String = left.prefix(10).map { $0.id }.joined(separator: ", ")
        let text: String = """
            Nothing was deleted, because global tokens of an auth method with this name would stay valid \
            (\(left.count) in all): \(shown). Delete them first with serai acl token delete. \
            GET /v1/acl/tokens?authmethod=\(id) lists them. If they should stay, or are from another \
            datacenter's method, add -keep-tokens, or send DELETE /v1/acl/auth-method/\(id)?tokens=keep
            """
        throw APIError(409, text)
    }
}

/// `/v1/acl/binding-rule…` (see Consul's API documentation, "ACL Binding Rules").
enum BindingRuleHandlers {
    static func list(_ api: HTTPAPI, _ request: APIRequest) async throws(APIError) -> APIResponse {
        let method = request.query["authmethod"]
        return try await api.read(request, { $0.bindingRules(of: method) }) { rules, mark in
            .json(request, mark: mark, capacity: rules.count * 256) { writer in
                writer.array(rules) { $0.bindingRule($1, in: .init(request)) }
            }
        }
    }

    static func read(_ api: HTTPAPI, _ request: APIRequest) async throws(APIError) -> APIResponse {
        let id = try self.id(request)
        return try await api.read(request, { $0.bindingRule(id) }) { rule, mark throws(APIError) in
            guard let rule else { throw .noObject("binding rule") }
            return .json(request, mark: mark) { $0.bindingRule(rule, in: .init(request)) }
        }
    }

    private static func id(_ request: APIRequest) throws(APIError) -> String {
        let id = request.restText.lowercased()
        if id.isEmpty { throw APIError(400, "Missing binding rule ID") }
        try checkID(id, of: "binding rule")
        return id
    }

    static func create(_ api: HTTPAPI, _ request: APIRequest) async throws(APIError) -> APIResponse {
        let wanted = try BindingRule(request)
        let id: String = try await IDs.new(
            api, request, written: wanted.id, refusal: APIError(400, "BindingRule ID in URL and payload do not match"),
            isTaken: { $0.bindingRule($1).value != nil })
        try await api.change(BindingRule.kind, id, request) { registry throws(AccessRecordError) in
            var rule = try wanted.linked(in: registry)
            rule.id = id
            return rule.document
        }
        return try await self.reply(id, api, request)
    }

    static func update(_ api: HTTPAPI, _ request: APIRequest) async throws(APIError) -> APIResponse {
        let id = request.restText.lowercased()
        if id.isEmpty { return try await self.create(api, request) }
        let wanted = try BindingRule(request)
        if !wanted.id.isEmpty, wanted.id != id {
            throw APIError(400, "BindingRule ID in URL and payload do not match")
        }
        if !ReservedID.isUUID(id) { throw APIError(500, "Binding Rule ID invalid UUID") }
        try await api.change(BindingRule.kind, id, request) { registry throws(AccessRecordError) in
            guard let existing = registry.bindingRule(id).value else {
                throw AccessRecordError("cannot find binding rule \(id)")
            }
            var rule = wanted
            rule.id = id
            if rule.method.isEmpty { rule.method = existing.method }
            if AuthMethod.id(of: rule.method) != AuthMethod.id(of: existing.method) {
                throw AccessRecordError("the AuthMethod field of an Binding Rule is immutable")
            }
            return try rule.linked(in: registry).document
        }
        return try await self.reply(id, api, request)
    }

    private static func reply(
        _ id: String, _ api: HTTPAPI, _ request: APIRequest
    ) async throws(APIError) -> APIResponse {
        let registry = try await api.view(.default).registry
        guard let rule = registry.bindingRule(id).value, let method = registry.authMethod(rule.method).value else {
            throw .deletedMeanwhile
        }
        let response = APIResponse.json(request) { $0.bindingRule(rule, in: .init(request)) }
        return api.warning(rule.warnings(for: method), about: method, response)
    }

    static func delete(_ api: HTTPAPI, _ request: APIRequest) async throws(APIError) -> APIResponse {
        try await api.delete(BindingRule.kind, try self.id(request), request)
    }
}
