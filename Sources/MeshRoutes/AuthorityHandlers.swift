import AccessPolicy
import Certificates
import ClusterAPI
import HTTPAPI
import JSON
import LocalAgent
import MeshCA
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
        try await Self.mustExist(authority)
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

    static func mustExist(_ authority: MeshAuthorityService) async throws(APIError) {
        do throws(ClusterError) { try await authority.foundIfMissing() } catch { throw APIError(error) }
    }

    // MARK: - Configuration

    func configuration(_ api: HTTPAPI, _ request: APIRequest) async throws(APIError) -> APIResponse {
        let authority = try self.mesh.authority()
        let options = try ReadOptions(request.query, api.settings)
        try await Self.mustExist(authority)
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

    /// Signs a leaf certificate for a service at an agent's request. The agent's certificate proves its identity.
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
        let token = request.query.has(ForwardedMeshQuestions.byToken) ? request.token : nil
        let certificates = try api.certificates(forNode: node, id: request.originID)
        do throws(ClusterError) {
            let answer = try await certificates.sign(wanted, by: authority, token: token, from: request.tokenSender)
            return APIResponse(content: .json, body: ByteBuffer(bytes: MeshWire.encode(answer)))
        } catch {
            throw APIError(error)
        }
    }
}

extension HTTPAPI {
    func certificates(forNode name: String, id: String) throws(APIError) -> NodeCertificates {
        NodeCertificates(
            node: name, id: id, server: try self.server, callers: self.callers, domain: self.settings.domain,
            readTimeout: self.settings.readTimeout)
    }
}
