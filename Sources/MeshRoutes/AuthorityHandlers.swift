import AccessPolicy
import Certificates
import ClusterAPI
import HTTPAPI
import JSON
import LocalAgent
import MeshCA
import MeshPolicy
import NIOCore
import Protocol
import Registry
import Units

/// `/v1/connect/ca/…`, and the requests of agents for the certificates of their services (see Consul's API
/// documentation, "Connect CA").
struct AuthorityHandlers {
    let mesh: MeshParts

    // MARK: - Roots

    func roots(_ api: HTTPAPI, _ request: APIRequest) async throws(APIError) -> APIResponse {
        let form = request.query["pem"]
        guard let isPEM = form.isEmpty ? false : goBool(form) else {
            throw APIError(400, "The 'pem' query parameter must be a boolean value")
        }
        return try await self.read(api, request) { roots, mark in
            if isPEM { return Self.pem(roots, mark) }
            return .json(request, mark: mark, capacity: 4096) { AuthorityJSON.roots(roots, &$0) }
        }
    }

    static func pem(_ roots: MeshRoots, _ mark: ReadHeaders?) -> APIResponse {
        APIResponse(body: ByteBuffer(string: roots.bundle), mark: mark)
            .with("Content-Type", "application/pem-certificate-chain")
    }

    /// For agents, which store the roots for their services.
    func rootsForAgents(_ api: HTTPAPI, _ request: APIRequest) async throws(APIError) -> APIResponse {
        try await self.read(api, request) { roots, mark in
            APIResponse(content: .json, body: ByteBuffer(bytes: MeshWire.encode(roots)), mark: mark)
        }
    }

    private func read(
        _ api: HTTPAPI, _ request: APIRequest, _ reply: (MeshRoots, ReadHeaders) -> APIResponse
    ) async throws(APIError) -> APIResponse {
        let authority = try self.mesh.authority()
        try await Self.mustExist(api, authority)
        let query: (Registry) throws(APIError) -> Answer<Shown<MeshRoots?>> = { registry throws(APIError) in
            do throws(ClusterError) { return try authority.roots(in: registry).map { Shown($0) } } catch {
                throw APIError(error)
            }
        }
        return try await api.read(request, query) { shown, mark throws(APIError) in
            guard let roots = shown.value else { throw APIError(ClusterError.noLeader) }
            return reply(roots, mark)
        }
    }

    /// The leader creates the CA in the first seconds of a cluster. This creates it immediately if a request comes earlier.
    static func mustExist(_ api: HTTPAPI, _ authority: MeshAuthorityService) async throws(APIError) {
        if let registry = try api.server.currentView?.registry,
            registry.document(MeshAuthorityState.kind, MeshAuthorityState.name).value != nil
        {
            return
        }
        do throws(ClusterError) { try await authority.found() } catch { throw APIError(error) }
    }

    // MARK: - Configuration

    func configuration(_ api: HTTPAPI, _ request: APIRequest) async throws(APIError) -> APIResponse {
        let authority = try self.mesh.authority()
        let options = try ReadOptions(request.query, api.settings)
        try await Self.mustExist(api, authority)
        let view = try await api.view(options.consistency)
        do throws(ClusterError) {
            guard let (state, document) = try authority.state(in: view.registry) else { throw .noLeader }
            return .json(request, capacity: 1024) { AuthorityJSON.configuration(state, document, &$0) }
        } catch {
            throw APIError(error)
        }
    }

    func configure(_ api: HTTPAPI, _ request: APIRequest) async throws(APIError) -> APIResponse {
        let authority = try self.mesh.authority()
        let wanted = try request.decode { json throws(JSONError) in try AuthorityJSON.change(json) }
        if let complaint = wanted.complaint { throw APIError(400, complaint) }
        do throws(ClusterError) {
            try await authority.configure(
                wanted.settings, wanted.material, withoutCrossSigning: wanted.withoutCrossSigning)
        } catch {
            throw APIError(error)
        }
        return .empty
    }

    // MARK: - Signing

    /// Signs a leaf certificate for a service at an agent's request. The agent's certificate proves its identity. The service
    /// must be registered on the agent's own node, or, with `?by-token`, the request's token must have the right to register it.
    /// Clients can't use this route. They use their agent, which keeps the private key.
    func sign(_ api: HTTPAPI, _ request: APIRequest) async throws(APIError) -> APIResponse {
        guard request.isFromAgent, let node = request.origin else {
            throw APIError(
                403, "only agents can use this route: for the certificate of a service, use /v1/agent/connect/ca/leaf/")
        }
        let authority = try self.mesh.authority()
        guard let wanted = MeshWire.decode(MeshSignRequest.self, request.body.readableBytesView) else {
            throw APIError(400, "Request decode failed: not a request for a certificate")
        }
        // Whoever parses the certificate's URI would read "vault?" or "vaul%74" as the name "vault".
        if api.callers.isEnabled, wanted.service.utf8.contains(where: { $0 < 0x20 || "/?#%".utf8.contains($0) }) {
            throw APIError(400, "\"\(wanted.service.prefix(256))\" can't be the name of a service in the mesh")
        }
        let registry = try await api.view(.default).registry
        let unknown = APIError(403, "no service \"\(wanted.service)\" is registered on node \"\(node)\"")
        guard let found = registry.nodeServices(node).value, found.node.id == request.originID else { throw unknown }
        if !self.speaks(found.services, for: wanted.service, registry) {
            guard request.query.has(MeshQuestions.byToken) else { throw unknown }
            try await self.requireToken(for: wanted.service, api, request)
        }
        let datacenter = api.cluster.identity.datacenter
        do throws(ClusterError) {
            let signed = try await authority.sign(
                csrDER: [UInt8](wanted.request),
                uri: { ServiceIdentity(trustDomain: $0, datacenter: datacenter, service: wanted.service).uri },
                service: wanted.service, hosts: self.hosts(of: wanted.service, found.services, registry, api))
            authority.note(signed.leaf, of: wanted.service, onNode: node)
            let answer = MeshSignAnswer(
                leaf: signed.leaf, identity: signed.uri, index: registry.appliedIndex.rawValue)
            return APIResponse(content: .json, body: ByteBuffer(bytes: MeshWire.encode(answer)))
        } catch {
            throw APIError(error)
        }
    }

    private func requireToken(for service: String, _ api: HTTPAPI, _ request: APIRequest) async throws(APIError) {
        // The name becomes a part of the certificate's URI.
        guard !service.isEmpty, service.utf8.count <= 256, !service.contains("/"), service != Intention.anyone else {
            throw APIError(400, "\"\(service.prefix(256))\" can't be the name of a service in the mesh")
        }
        var request = request
        request.caller = try await api.identify(request)
        try request.require(.write(.service, service))
    }

    /// For an ingress gateway, returns the external host names from its config entry.
    private func hosts(
        of service: String, _ services: [ServiceInstance], _ registry: Registry, _ api: HTTPAPI
    ) -> [String] {
        let name = service.asciiLowercased
        guard services.contains(where: { $0.kind == "ingress-gateway" && $0.name.asciiLowercased == name }) else {
            return []
        }
        return registry.ingressGateway(name).value?.certificateNames(
            datacenter: api.cluster.identity.datacenter, domain: api.settings.domain) ?? []
    }

    /// Usually the service itself is on the same node, so its sidecars are checked only otherwise. A terminating gateway
    /// speaks for the services that it leads to.
    private func speaks(
        _ services: [ServiceInstance], for service: String, _ registry: Registry
    ) -> Bool {
        let name = service.asciiLowercased
        let gateways = services.filter { $0.kind == "terminating-gateway" }
        if !gateways.isEmpty {
            let isInMesh = !registry.instances(ofMeshService: name).value.isEmpty
            let leading = registry.terminatingGateways(to: name, isInMesh: isInMesh).value.map(\.asciiLowercased)
            if gateways.contains(where: { leading.contains($0.name.asciiLowercased) }) { return true }
        }
        // These are the names, byte for byte, that the registrations have needed the right for.
        return services.contains { $0.kind != "connect-proxy" && ByteKey($0.name.asciiLowercased) == ByteKey(name) }
            || services.contains { $0.proxiedService.map { ByteKey($0.asciiLowercased) } == ByteKey(name) }
    }
}
