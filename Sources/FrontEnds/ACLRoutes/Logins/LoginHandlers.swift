import AccessPolicy
import Authentication
import ClusterAPI
import HTTPAPI
import JSON
import NIOCore
import Registry
import Synchronization
import Units

/// Gives tokens to those who can prove to another system who they are (see Consul's API documentation, "ACL", "Login").
struct LoginHandlers {
    let logins: Logins

    /// What all logins have in common. A token in the request has no effect.
    private struct Form {
        let fields: JSONFields
        let method: String
        /// What the client wants to have in the token's description, as JSON; "" for nothing.
        let meta: String

        private static let longestMeta = 4096
        /// Anybody may log in, and a login that waits keeps its body. A credential has at most half of this.
        private static let longestBody = 128 * 1024

        init(_ request: APIRequest, _ others: [String]) throws(APIError) {
            if request.body.readableBytes > Self.longestBody {
                throw APIError(413, "the body of a login may have \(Self.longestBody) bytes")
            }
            let what = "Failed to decode request body: "
            self = try request.decode(what) { json throws(JSONError) in try Form(json, others) }
            if self.meta.utf8.count > Self.longestMeta {
                throw APIError(400, "Meta: \(self.meta.utf8.count) bytes are more than \(Self.longestMeta)")
            }
        }

        private init(_ json: JSONValue, _ others: [String]) throws(JSONError) {
            self.fields = try JSONFields(json, type: "structs.ACLLoginParams")
            try self.fields.refuseEnterpriseFields(tellingWhy: true)
            try json.refuseSetFields(besides: others + ["AuthMethod", "Meta", "Namespace", "Partition"])
            self.method = try self.fields.string("AuthMethod")
            let meta = try self.fields.stringMap("Meta").sorted { $0.key < $1.key }
            var writer = JSONWriter()
            writer.object { writer in
                for (name, text) in meta {
                    writer.key(text: name)
                    writer.string(text)
                }
            }
            self.meta = meta.isEmpty ? "" : String(buffer: writer.finish())
        }

        func text(_ name: String) throws(APIError) -> String {
            do throws(JSONError) { return try self.fields.string(name) } catch {
                throw APIError(400, "Failed to decode request body: \(error.text)")
            }
        }
    }

    // MARK: - Login

    /// With a JWT, or the token of a Kubernetes service account.
    func login(_ api: HTTPAPI, _ request: APIRequest) async throws(APIError) -> APIResponse {
        let form = try Form(request, ["BearerToken"])
        let credential = try form.text("BearerToken")
        let login = Login(api, request, self.logins, words: "token created via login", meta: form.meta)
        return try await login.run(form.method, isInBrowser: false) { identities, method throws(LoginFailure) in
            try await identities.identity(of: credential, by: method.settings, method: method.name)
        }
    }

    /// The URL where somebody logs in with a browser.
    func authorizationURL(_ api: HTTPAPI, _ request: APIRequest) async throws(APIError) -> APIResponse {
        let form = try Form(request, ["RedirectURI", "ClientNonce"])
        let (redirectURL, nonce) = (try form.text("RedirectURI"), try form.text("ClientNonce"))
        let method = try await api.loginMethod(form.method, isInBrowser: true).method
        let url: String
        do throws(LoginFailure) {
            url = try await self.logins.identities.authorizationURL(
                for: method.settings, method: method.name, redirectURL: redirectURL, clientNonce: nonce,
                meta: form.meta)
        } catch {
            throw APIError(error)
        }
        return .json(request) { writer in writer.object { $0.field("AuthURL", url) } }
    }

    /// The login after the browser has come back.
    func callback(_ api: HTTPAPI, _ request: APIRequest) async throws(APIError) -> APIResponse {
        let form = try Form(request, ["State", "Code", "ClientNonce"])
        let (state, code) = (try form.text("State"), try form.text("Code"))
        let nonce = try form.text("ClientNonce")
        let login = Login(api, request, self.logins, words: "token created via OIDC login", meta: form.meta)
        return try await login.run(form.method, isInBrowser: true) { identities, method throws(LoginFailure) in
            try await identities.identity(
                code: code, state: state, clientNonce: nonce, by: method.settings, method: method.name)
        }
    }

    // MARK: - Logout

    /// Deletes the request's own token, which must be from a login.
    func logout(_ api: HTTPAPI, _ request: APIRequest) async throws(APIError) -> APIResponse {
        let missing = APIError(401, "Supplied token does not exist")
        if request.token.isEmpty { throw missing }
        let caller: Caller
        do throws(APIError) {
            caller = try await api.identify(request)
        } catch {
            // An agent repeats a logout when it has lost the answer. Then the token is already gone.
            guard error.status == 403, try await self.hasLoggedOut(api, request) else { throw error }
            return .bool(request, true)
        }
        if caller.kind != .token { throw missing }
        let token = try await api.view(.default).registry.accessToken(caller.accessor).value
        if token?.method.isEmpty ?? true {
            throw APIError(403, "Permission denied: token wasn't created via login")
        }
        // The log names who has done it.
        var own = request
        own.caller = caller
        func delete() async throws(APIError) -> APIResponse {
            _ = try await api.write(own, needs: nil) { documents throws(ClusterError) in
                try await documents.delete(AccessToken.kind, caller.accessor)
            }
            return .bool(request, true)
        }
        return token?.isLocal == false ? try await api.atPrimary(request, here: delete) : try await delete()
    }

    /// True if the request's number belongs to an earlier deletion. This deletes nothing: no document has the index 0.
    private func hasLoggedOut(_ api: HTTPAPI, _ request: APIRequest) async throws(APIError) -> Bool {
        if request.number == nil { return false }
        return try await api.write(request, needs: nil) { documents throws(ClusterError) in
            try await documents.delete(AccessToken.kind, "logout", ifModifiedAt: 0)
        }
    }
}

extension HTTPAPI {
    /// The auth method for a login, with its secrets, and the state that it was read from.
    fileprivate func loginMethod(
        _ name: String, isInBrowser: Bool
    ) async throws(APIError) -> (method: AuthMethod, registry: Registry) {
        let registry = try await self.view(.default).registry
        guard let method = registry.authMethod(name).value else {
            throw APIError(403, "ACL not found: auth method \"\(name)\" not found")
        }
        if (method.settings.kind == .oidc) != isInBrowser {
            let type = method.settings.kind.rawValue
            let way = isInBrowser ? "POST /v1/acl/login" : "POST /v1/acl/oidc/auth-url, or login -type=oidc"
            throw APIError(400, "auth method \"\(name)\" has the type \(type): use \(way)")
        }
        let secrets = try self.server.tokenSecrets
        do throws(ClusterError) { return (try method.opened(secrets), registry) } catch { throw APIError(error) }
    }
}

/// One login, from the credential to the token.
private struct Login {
    typealias Proof = (any IdentityProviders, AuthMethod) async throws(LoginFailure) -> ProvenIdentity

    private let api: HTTPAPI
    private let request: APIRequest
    private let logins: Logins
    private let words: String
    private let meta: String
    /// The same when an agent repeats the request, so that it gets only one token.
    private let accessor: String

    init(_ api: HTTPAPI, _ request: APIRequest, _ logins: Logins, words: String, meta: String) {
        self.api = api
        self.request = request
        self.logins = logins
        self.words = words
        self.meta = meta
        self.accessor = IDs.new(api, request)
    }

    func run(_ name: String, isInBrowser: Bool, _ prove: Proof) async throws(APIError) -> APIResponse {
        let (method, registry) = try await self.api.loginMethod(name, isInBrowser: isInBrowser)
        // A browser's code works only once, so a repeated request must not use it again.
        if self.request.number != nil, let response = try await self.reply(method) { return response }
        let isFull: Bool = try self.isFull(method, registry)
        if isFull, !LoginReserve.exists(for: method) { throw .tooManyTokens(method) }
        let identity: ProvenIdentity
        do throws(LoginFailure) { identity = try await prove(self.logins.identities, method) } catch {
            self.request.auditNote?.refuse()
            throw APIError(error)
        }
        let token = try await self.token(for: identity, method)
        let hasRoom: Bool = self.logins.reserve.withLock { reserve in
            reserve.releaseExpired(at: token.createTime)
            // The name ends with a part of the accessor.
            return !isFull || reserve.take(for: String(token.name.dropLast(8)), of: method, at: token.createTime)
        }
        if !hasRoom { throw .tooManyTokens(method) }
        let (secrets, secret) = (try self.api.server.tokenSecrets, randomUUID(self.api.surroundings))
        _ = try await self.api.write(self.request, needs: nil) { documents throws(ClusterError) in
            try await documents.put(try token.sealed(secret, secrets).document, ifModifiedAt: 0)
        }
        self.api.serverCallers?.logins.withLock { $0.add(to: method.createIndex) }
        self.request.auditNote?.identify(self.accessor, by: method.name)
        guard let response = try await self.reply(method) else { throw .deletedMeanwhile }
        return response
    }

    private func isFull(_ method: AuthMethod, _ registry: Registry) throws(APIError) -> Bool {
        guard let callers = self.api.serverCallers else { throw APIError(401, "ACL support disabled") }
        return callers.logins.withLock {
            $0.isFull(method.createIndex, most: method.tokenLimit, in: registry, at: SystemClock.wallTime())
        }
    }

    private func token(for identity: ProvenIdentity, _ method: AuthMethod) async throws(APIError) -> AccessToken {
        // The rules may have changed while the identity was being proven.
        let registry = try await self.api.view(.default).registry
        let granted: LoginGrants
        do throws(LoginFailure) {
            granted = try LoginGrants(
                of: identity, by: registry.bindingRules(of: method.name).value, from: method.settings,
                in: registry, datacenter: self.api.cluster.identity.datacenter)
        } catch {
            throw APIError(error)
        }
        var token = AccessToken()
        token.id = self.accessor
        (token.grants, token.roles) = (granted.grants, granted.roles)
        (token.method, token.methodIndex) = (method.name, method.createIndex)
        // Consul's client sends Meta only with the first half of a login in a browser.
        let meta = self.meta.isEmpty ? identity.meta : self.meta
        token.description = meta.isEmpty ? self.words : "\(self.words): \(meta)"
        token.isLocal = method.locality != "global" || self.api.datacenters?.copyStatus != nil
        token.createTime = SystemClock.wallTime()
        if method.tokenLife > 0 { token.expirationTime = token.createTime + method.tokenLife }
        do throws(AccessRecordError) {
            token.name = try method.tokenName(for: identity, suffix: String(self.accessor.prefix(8)))
        } catch {
            throw APIError(500, "cannot compute the token's name: \(error.text)")
        }
        return token
    }

    /// The stored token. Nil if there is none yet.
    private func reply(_ method: AuthMethod) async throws(APIError) -> APIResponse? {
        let registry = try await self.api.view(.default).registry
        guard let token = registry.accessToken(self.accessor).value, token.methodIndex == method.createIndex else {
            return nil
        }
        var names = AccessNames(registry)
        let shown = ShownToken(token, &names)
        let secrets = try SecretView(self.api, isPlain: true)
        return .json(self.request, capacity: 512) { $0.accessToken(shown, secrets) }
    }
}

extension APIError {
    fileprivate static func tooManyTokens(_ method: AuthMethod) -> APIError {
        APIError(
            429, "auth method \"\(method.name)\" has \(method.tokenLimit) tokens, which is its MaxTokens",
            retryAfter: 30)
    }

    fileprivate init(_ failure: LoginFailure) {
        self.init(failure.kind.status, failure.text, retryAfter: failure.kind == .unavailable ? 5 : nil)
    }
}
