import APIAnswers
import AccessPolicy
import Certificates
import ClusterAPI
import Cryptography
import HTTPAPI
import JSON
import LocalAgent
import MeshCA
import MeshPolicy
import Protocol
import Registry
import Threads
import Units

/// `/v1/agent/connect/…`: the requests of proxies and of native mesh services to their agent (see Consul's API
/// documentation, "Agent Connect").
struct AgentConnectHandlers {
    let agent: any LocalAgentAPI
    let mesh: any MeshAPI
    let builtIn: BuiltInProxies = .init()

    func roots(_ api: HTTPAPI, _ request: APIRequest) async throws(APIError) -> APIResponse {
        let isPEM = try request.flag("pem") ?? false
        let (roots, mark): (MeshRoots, ReadHeaders) = try await self.wait(
            api, request, index: { (roots: MeshRoots) in roots.index },
            ready: { (credentials, index) async throws(ClusterError) -> MeshRoots? in
                guard await credentials.isThere(nil, after: index) else { return nil }
                return try await credentials.roots(after: index, timeout: .zero)
            },
            ask: { (credentials, index, time) async throws(ClusterError) -> MeshRoots in
                try await credentials.roots(after: index, timeout: time)
            })
        if isPEM { return AuthorityHandlers.pem(roots, mark) }
        return .json(request, mark: mark, encoding: api.answer(for: roots))
    }

    func leaf(_ api: HTTPAPI, _ request: APIRequest) async throws(APIError) -> APIResponse {
        let service = request.restText
        guard !service.isEmpty else { throw APIError(400, "Missing service name") }
        let token = api.usedToken(of: request)
        let (leaf, mark): (MeshLeaf, ReadHeaders) = try await self.wait(
            api, request, index: { (leaf: MeshLeaf) in leaf.index },
            ready: { (credentials, index) async throws(ClusterError) -> MeshLeaf? in
                try await credentials.readyLeaf(of: service, token: token, after: index)
            },
            ask: { (credentials, index, time) async throws(ClusterError) -> MeshLeaf in
                try await credentials.leaf(of: service, token: token, after: index, timeout: time)
            })
        // The manager takes two encodings of "é" for the same name, and rules don't.
        if ByteKey(leaf.service) != ByteKey(service.asciiLowercased) {
            try request.require(.write(.service, leaf.service))
        }
        return .json(request, mark: mark, encoding: AgentLeaf(leaf))
    }

    /// Gets a value from this node's credentials and waits if the request is a blocking query. A client that
    /// disconnects ends the wait.
    private func wait<Value: Sendable>(
        _ api: HTTPAPI, _ request: APIRequest, index: (Value) -> UInt64,
        ready: @Sendable (any MeshCredentials, UInt64) async throws(ClusterError) -> Value?,
        ask: @escaping @Sendable (any MeshCredentials, UInt64, Nanoseconds) async throws(ClusterError) -> Value
    ) async throws(APIError) -> (Value, ReadHeaders) {
        let credentials = try self.mesh.requireCredentials()
        let options = try ReadOptions(request.query, api.settings)
        let slot: Quota.Reservation = try api.startWaiting(request)
        defer { withExtendedLifetime(slot) {} }
        let time = options.index > 0 ? options.wait : api.settings.readTimeout
        let found: Value?
        do throws(ClusterError) { found = try await ready(credentials, options.index) } catch { throw APIError(error) }
        let isHit: Bool = found != nil
        let work: @Sendable () async -> Result<Value, ClusterError> = {
            if let found { return .success(found) }
            do throws(ClusterError) { return .success(try await ask(credentials, options.index, time)) } catch {
                return .failure(error)
            }
        }
        // Only a wait needs a task that the connection can cancel.
        let result = if !isHit, let connection = request.connection { await connection.run(work) } else { await work() }
        if request.connection?.ending == .closed || Task.isCancelled { throw .clientGone }
        switch result {
        case .failure(let error): throw APIError(error)
        case .success(let value):
            var mark = ReadHeaders(index: index(value), knownLeader: true, lastContact: .zero)
            mark.cache = .init(isHit: isHit, age: .zero)
            return (value, mark)
        }
    }

    /// A route of our own: where proxies get their configuration. `/v1/agent/self` says so too, but the token of a service
    /// may not read it.
    func xds(_ api: HTTPAPI, _ request: APIRequest) async throws(APIError) -> APIResponse {
        let identity = api.cluster.identity
        let node: String? = request.caller.permits(.read(.node, identity.nodeName)) ? identity.nodeName : nil
        let answer = XdsListeners(await self.agent.description(), datacenter: identity.datacenter, node: node)
        return .json(request, encoding: answer)
    }

    // MARK: - Authorization

    private struct Question {
        var target: String
        var client: ServiceIdentity
    }

    /// Checks whether a client certificate may open a connection to a service. If the rules depend on details of
    /// requests, the answer is no, because the caller sees only a connection.
    func authorize(_ api: HTTPAPI, _ request: APIRequest) async throws(APIError) -> APIResponse {
        let question = try self.question(request)
        try request.require(.write(.service, question.target))
        let credentials = try self.mesh.requireCredentials()
        let trustDomain: String = try await APIError.converting(
            await credentials.roots(after: 0, timeout: api.settings.readTimeout).trustDomain)
        guard question.client.trustDomain == trustDomain else {
            let reason = "Identity from an external trust domain: \(question.client.trustDomain)"
            return self.answer(request, false, reason)
        }
        let registry = try await self.policy(api)
        let rules = registry.rules(toward: question.target, fallback: api.settings.intentionFallback).value
        let isAllowed = rules.decide(from: question.client.service, request: nil) == .allow
        return self.answer(request, isAllowed, self.reason(rules, question.client.service))
    }

    /// Returns the same decisions for all sources at once, for the built-in proxy. The proxy must know when an accepted
    /// client loses its permission. This supports blocking queries like a read of the catalog.
    func rules(_ api: HTTPAPI, _ request: APIRequest) async throws(APIError) -> APIResponse {
        let service = request.restText
        guard !service.isEmpty else { throw APIError(400, "Missing service name") }
        var request = request
        request.source = .view(.meshPolicy, isCacheHit: true)
        let id: String = request.query["proxy-id"]
        let isProxy: Bool = await self.agent.hasProxy(id, of: service)
        if isProxy { self.builtIn.began(id) }
        defer { if isProxy { self.builtIn.ended(id) } }
        let known: UInt64? = UInt64(request.query["index"])
        let fallback = api.settings.intentionFallback
        let query: (Registry) throws(APIError) -> Answer<Shown<ConnectionRules>> = { registry in
            let rules: Answer<DestinationRules> = registry.rules(toward: service, fallback: fallback)
            let settings: Answer<EnvoyOnlySettings> = registry.envoyOnlySettings(service)
            let index: UInt64 = max(rules.index, settings.index)
            // A proxy that waits for the next change has this state.
            if known == max(index, 1) {
                self.mesh.intentions?.confirmBuiltIn(registry.intentionStamp(of: service), of: service)
            }
            return Answer(
                value: Shown(ConnectionRules(rules.value, settings.value)), index: index,
                watch: rules.watch + settings.watch)
        }
        return try await api.read(request, query) { .json(request, mark: $1, encoding: $0.value) }
    }

    /// `rules` for a proxy that shows its certificate in place of a token.
    func rulesByKey(_ api: HTTPAPI, _ request: APIRequest) async throws(APIError) -> APIResponse {
        let proof: LeafProof = try request.decode { json throws(JSONError) in
            let fields = try JSONFields(json, type: "LeafProof")
            return LeafProof(CertPEM: try fields.string("CertPEM"), Signature: try fields.string("Signature"))
        }
        let credentials: any MeshCredentials = try self.mesh.requireCredentials()
        let roots: MeshRoots = try await APIError.converting(
            await credentials.roots(after: 0, timeout: api.settings.readTimeout))
        guard let holder = try? proof.identity(trusting: roots), holder.trustDomain == roots.trustDomain,
            ByteKey(holder.service) == ByteKey(request.restText.asciiLowercased)
        else {
            throw APIError(
                403, "Permission denied: CertPEM and Signature must be of a valid certificate of this service")
        }
        return try await self.rules(api, request)
    }

    private func question(_ request: APIRequest) throws(APIError) -> Question {
        let (target, uri) = try request.decode { json throws(JSONError) in
            let fields = try JSONFields(json, type: "structs.ConnectAuthorizeRequest")
            _ = try fields.string("ClientCertSerial")
            return (try fields.string("Target"), try fields.string("ClientCertURI"))
        }
        if target.isEmpty { throw APIError(400, "Target service must be specified") }
        guard let client = ServiceIdentity(uri: uri) else {
            throw APIError(400, "ClientCertURI not a valid Connect identifier")
        }
        return Question(target: target, client: client)
    }

    /// The newest rules in this process. Without a leader, the existing rules still apply.
    private func policy(_ api: HTTPAPI) async throws(APIError) -> Registry {
        try await APIError.converting(
            await api.cluster.view(of: .meshPolicy, timeout: api.settings.readTimeout).view.registry)
    }

    private func reason(_ rules: DestinationRules, _ source: String) -> String {
        let intention = rules.intention(from: source)
        if rules.token != nil, (intention?.rule ?? .action(rules.fallback)) != .action(.deny) {
            return "The destination demands a token in each request, and a connection has none"
        }
        guard let intention else { return "Default behavior: no intention matches this source" }
        let name = "\(intention.source) => \(intention.destination)"
        return switch intention.rule {
        case .action(let action): "Matched L4 intention: \(name) (\(action.rawValue))"
        case .permissions: "Matched L7 intention: \(name); its permissions need an HTTP request, not only a connection"
        }
    }

    private func answer(_ request: APIRequest, _ isAllowed: Bool, _ reason: String) -> APIResponse {
        .json(request) { writer in
            writer.object { writer in
                writer.field("Authorized", isAllowed)
                writer.field("Reason", reason)
            }
        }.with("X-Cache", "HIT")
    }

    // MARK: - Expiry

    /// Returns the validity of the certificates on which this node depends: the mesh's roots, its services' leaves, and
    /// its own.
    func certificates(_ api: HTTPAPI, _ request: APIRequest) async throws(APIError) -> APIResponse {
        let mesh = self.mesh
        let all = await mesh.otherCertificates() + (mesh.credentials?.certificates() ?? [])
        let now = Int64(HTTPDate.now)
        return .json(request, capacity: 1024) { writer in
            writer.object { writer in
                writer.array("Certificates", all) { writer, certificate in
                    writer.object { writer in
                        writer.field("Kind", certificate.kind.rawValue)
                        writer.field("Name", certificate.name)
                        writer.field("NotBefore", certificate.notBefore.inAPI)
                        writer.field("NotAfter", certificate.notAfter.inAPI)
                        writer.field("SecondsLeft", Int(certificate.notAfter.rawValue - now))
                    }
                }
            }
        }
    }
}

extension LocalAgentAPI {
    /// A caller with rights for a service may speak only for the proxies of that service.
    func hasProxy(_ id: String, of service: String) async -> Bool {
        let block: JSONValue? = await self.state().service(id).flatMap { try? JSONValue.parse([UInt8]($0.proxyJson)) }
        return block?.fields["DestinationServiceName"]?.text == service
    }
}

extension LeafProof {
    /// Nil or an error unless the sender has the key of a valid certificate of the mesh.
    fileprivate func identity(trusting roots: MeshRoots) throws -> ServiceIdentity? {
        let chain: [[UInt8]] = try PEM.all(in: self.CertPEM).prefix(8).map(\.bytes)
        guard let leaf = try chain.first.map({ try Certificate(der: $0) }),
            leaf.publicKey.verifies(try Base64.decode(self.Signature), of: Self.message)
        else { return nil }
        try TrustAnchors(pem: roots.bundle).check(server: chain)
        for case .uri(let uri) in try leaf.extensions.alternativeNames() ?? [] { return ServiceIdentity(uri: uri) }
        return nil
    }
}
