import AccessPolicy
import Authentication
import ClusterAPI
import HTTPAPI
import NIOCore
import Registry
import Units

/// `/v1/acl/token…` (see Consul's API documentation, "ACL Tokens").
enum AccessTokenHandlers {
    // MARK: - Reading

    static func list(_ api: HTTPAPI, _ request: APIRequest) async throws(APIError) -> APIResponse {
        let query = request.query
        let (policy, role) = (query["policy"].lowercased(), query["role"].lowercased())
        let (method, service) = (query["authmethod"], query["servicename"])
        let secrets = try SecretView(api, request)
        let now = SystemClock.wallTime()
        return try await api.read(
            request,
            { registry in
                registry.accessTokens().following(registry.sharedAccessChanges).map { tokens in
                    let found = tokens.filter { token in
                        !token.isExpired(at: now) && (policy.isEmpty || token.grants.policies.contains(policy))
                            && (role.isEmpty || token.roles.contains(role))
                            && (method.isEmpty || token.method == method)
                            && (service.isEmpty || token.grants.services.contains { $0.name == service })
                    }
                    var names = AccessNames(registry)
                    return found.map { ShownToken($0, &names) }
                }
            }
        ) { tokens, mark in
            .json(request, mark: mark, capacity: tokens.count * 512) { writer in
                writer.array(tokens) { $0.accessToken($1, secrets, in: .init(request)) }
            }
        }
    }

    static func read(_ api: HTTPAPI, _ request: APIRequest) async throws(APIError) -> APIResponse {
        let accessor = request.restText
        if accessor.isEmpty { throw APIError(400, "Missing token AccessorID") }
        try checkID(accessor, of: "token")
        return try await self.show(accessor, try SecretView(api, request), missing: .noToken, api, request)
    }

    /// The caller's own token. It needs no right, and its secret is never hidden.
    static func own(_ api: HTTPAPI, _ request: APIRequest) async throws(APIError) -> APIResponse {
        let caller: Caller
        do throws(APIError) {
            caller = try await api.identify(request)
        } catch {
            throw error.status == 403 ? .noToken : error
        }
        guard caller.kind == .token else { throw .noToken }
        return try await self.show(
            caller.accessor, try SecretView(api, isPlain: true), missing: .noToken, api, request)
    }

    private static func show(
        _ accessor: String, _ secrets: SecretView, missing: APIError, _ api: HTTPAPI, _ request: APIRequest
    ) async throws(APIError) -> APIResponse {
        let isExpanded = try request.flag("expanded") ?? false
        let now = SystemClock.wallTime()
        let query: (Registry) throws(APIError) -> Answer<Shown<(token: ShownToken, expansion: AccessExpansion?)>> = {
            registry throws(APIError) in
            let answer = registry.accessToken(accessor)
            guard let token = answer.value, !token.isExpired(at: now) else { throw missing }
            var names = AccessNames(registry)
            let shown = ShownToken(token, &names)
            let expansion = isExpanded ? AccessExpansion(token, registry, &names, api) : nil
            return answer.following(registry.sharedAccessChanges).map { _ in Shown((shown, expansion)) }
        }
        return try await api.read(request, query) { found, mark in
            .json(request, mark: mark, capacity: 512) { writer in
                writer.accessToken(found.value.token, secrets, expansion: found.value.expansion, in: .init(request))
            }
        }
    }

    // MARK: - Writing

    static func create(_ api: HTTPAPI, _ request: APIRequest) async throws(APIError) -> APIResponse {
        let draft = try AccessTokenDraft(request)
        if draft.token.isLocal { return try await self.create(draft, api, request) }
        try self.refuseLocalTwin(of: draft, api)
        return try await api.atPrimary(request) { () throws(APIError) in try await self.create(draft, api, request) }
    }

    private static func create(
        _ draft: AccessTokenDraft, _ api: HTTPAPI, _ request: APIRequest
    ) async throws(APIError) -> APIResponse {
        let secrets = try api.server.tokenSecrets
        let accessor = draft.token.id.isEmpty ? IDs.new(api, request) : draft.token.id.lowercased()
        let registry = try await api.view(.default).registry
        try self.refuseSecret(draft.token.id, in: registry, api)
        var token: AccessToken
        do throws(AccessRecordError) {
            let hash = draft.secret.isEmpty ? "" : secrets.hash(draft.secret, in: registry)
            token = try draft.created(in: registry, secretHash: hash, at: SystemClock.wallTime())
        } catch {
            guard try await api.hasWritten(AccessToken.kind, accessor, request) else { throw APIError(error) }
            return try await self.reply(accessor, api, request)
        }
        token.id = accessor
        return try await self.store(token, draft.secret, api, request)
    }

    /// Replaces a token, or copies it if the path ends with `/clone`.
    static func update(_ api: HTTPAPI, _ request: APIRequest) async throws(APIError) -> APIResponse {
        try await self.atPrimary(api, request) { () throws(APIError) in try await self.updateHere(api, request) }
    }

    private static func updateHere(_ api: HTTPAPI, _ request: APIRequest) async throws(APIError) -> APIResponse {
        let path = request.restText
        if path.hasSuffix("/clone") { return try await self.clone(String(path.dropLast(6)), api, request) }
        if path.isEmpty { throw APIError(400, "Missing token AccessorID") }
        let draft = try AccessTokenDraft(request)
        if !draft.token.id.isEmpty, draft.token.id.lowercased() != path.lowercased() {
            throw APIError(400, "Token Accessor ID in URL and payload do not match")
        }
        try checkID(path, of: "token")
        try self.refuseSecret(path, in: try await api.view(.default).registry, api)
        let secrets = try api.server.tokenSecrets
        let now = SystemClock.wallTime()
        let accessor = path.lowercased()
        try await api.change(AccessToken.kind, accessor, request) { registry throws(AccessRecordError) in
            guard var existing = registry.accessToken(accessor).value, !existing.isExpired(at: now) else {
                throw AccessRecordError("Cannot find token \"\(path)\"")
            }
            // The anonymous token has no record before its first change. Clients send back the secret that they have read.
            if existing.id == ReservedID.anonymous {
                existing.secretHash = secrets.hash(AccessToken.anonymousSecret, in: registry)
            }
            let hash = draft.secret.isEmpty ? "" : secrets.hash(draft.secret, in: registry)
            return try draft.updated(existing, in: registry, secretHash: hash).hashed.document
        }
        return try await self.reply(accessor, api, request)
    }

    private static func clone(
        _ accessor: String, _ api: HTTPAPI, _ request: APIRequest
    ) async throws(APIError) -> APIResponse {
        if accessor.isEmpty { throw APIError(400, "Missing token AccessorID") }
        var description = ""
        if request.body.readableBytes > 0 { description = try AccessTokenDraft(request).token.description }
        try checkID(accessor, of: "token")
        let registry = try await api.view(.default).registry
        try self.refuseSecret(accessor, in: registry, api)
        let now = SystemClock.wallTime()
        guard let original = registry.accessToken(accessor).value, !original.isExpired(at: now) else {
            throw APIError(403, "ACL not found")
        }
        if !original.method.isEmpty { throw APIError(500, "Cannot clone a token created from an auth method") }
        var token = original
        (token.id, token.writtenID) = (IDs.new(api, request), nil)
        token.createTime = now
        if !description.isEmpty { token.description = description }
        return try await self.store(token, "", api, request)
    }

    /// Stores a new token with this secret, or with a random one for "".
    private static func store(
        _ token: AccessToken, _ secret: String, _ api: HTTPAPI, _ request: APIRequest
    ) async throws(APIError) -> APIResponse {
        let secret = secret.isEmpty ? randomUUID(api.surroundings) : secret
        let secrets = try api.server.tokenSecrets
        let isNew = try await api.write(request, needs: .write(.acl)) { documents throws(ClusterError) in
            try await documents.put(try token.sealed(secret, secrets).document, ifModifiedAt: 0)
        }
        if !isNew { throw APIError(500, "Invalid Token: AccessorID is already in use") }
        return try await self.reply(token.id, api, request)
    }

    /// The token as it is stored. If an agent has repeated the request, that is the one of the first attempt.
    private static func reply(
        _ accessor: String, _ api: HTTPAPI, _ request: APIRequest
    ) async throws(APIError) -> APIResponse {
        let registry = try await api.view(.default).registry
        guard let token = registry.accessToken(accessor).value else { throw .deletedMeanwhile }
        var names = AccessNames(registry)
        let shown = ShownToken(token, &names)
        let secrets = try SecretView(api, isPlain: true)
        return .json(request, capacity: 512) { $0.accessToken(shown, secrets, in: .init(request)) }
    }

    static func delete(_ api: HTTPAPI, _ request: APIRequest) async throws(APIError) -> APIResponse {
        let accessor = request.restText.lowercased()
        if accessor.isEmpty { throw APIError(400, "Missing token AccessorID") }
        if !ReservedID.isUUID(accessor) { throw APIError(500, "Accessor ID is missing or an invalid UUID") }
        if accessor == ReservedID.anonymous {
            throw APIError(500, "Delete operation not permitted on the anonymous token")
        }
        if accessor == request.caller.accessor {
            throw APIError(500, "Deletion of the request's authorization token is not permitted")
        }
        try self.refuseSecret(request.restText, in: try await api.view(.default).registry, api)
        return try await self.atPrimary(api, request) { () throws(APIError) in
            try await api.delete(AccessToken.kind, accessor, request)
        }
    }

    /// For a request about the token in the path, unless that is a local one. The primary may have a token that is unknown here.
    private static func atPrimary(
        _ api: HTTPAPI, _ request: APIRequest, here: () async throws(APIError) -> APIResponse
    ) async throws(APIError) -> APIResponse {
        let (id, secrets): (String, TokenSecrets) = (
            String(request.restText.prefix { $0 != "/" }), try api.server.tokenSecrets
        )
        func isGlobal(in registry: Registry) -> Bool {
            (registry.accessToken(id).value
                ?? registry.accessToken(withSecretHash: secrets.hash(id, in: registry)).value)?.isLocal != true
        }
        return try await api.atPrimary(request, if: isGlobal, here: here)
    }

    /// The primary does not know the local tokens here, and its copy would replace one with the same id or secret.
    private static func refuseLocalTwin(of draft: AccessTokenDraft, _ api: HTTPAPI) throws(APIError) {
        guard let registry = try api.server.currentView?.registry, registry.primaryDatacenter != nil else { return }
        let hash: String = try api.server.tokenSecrets.hash(draft.secret, in: registry)
        if registry.accessToken(draft.token.id).value?.isLocal == true {
            throw APIError(500, "Invalid Token: AccessorID is already in use")
        }
        if registry.accessToken(withSecretHash: hash).value?.isLocal == true {
            throw APIError(500, "Invalid Token: SecretID is already in use")
        }
    }

    /// Throws if `id` is a token's secret instead of its public name. Only for callers with `acl:write`: others must not
    /// learn whether they have guessed a secret.
    private static func refuseSecret(_ id: String, in registry: Registry, _ api: HTTPAPI) throws(APIError) {
        if id.isEmpty || registry.accessToken(id).value != nil { return }
        let hash = try api.server.tokenSecrets.hash(id, in: registry)
        guard let token = registry.accessToken(withSecretHash: hash).value else { return }
        throw APIError(
            400, "a SecretID was given in place of an AccessorID: it belongs to the token with AccessorID \(token.id)")
    }
}

/// Refuses what can't be an id, with Consul's text.
func checkID(_ id: String, of what: String) throws(APIError) {
    if !ReservedID.isUUID(id) {
        throw APIError(500, "failed acl \(what) lookup: index error: UUID must be 36 characters")
    }
}
