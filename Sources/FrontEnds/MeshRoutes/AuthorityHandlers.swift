import APIAnswers
import AccessPolicy
import Certificates
import ClusterAPI
import HTTPAPI
import JSON
import LocalAgent
import Logging
import MeshCA
import NIOCore
import Protocol
import Registry
import Units
import VaultCA

/// `/v1/connect/ca/…`, and the requests of agents for the certificates of their services (see Consul's API
/// documentation, "Connect CA").
struct AuthorityHandlers {
    let mesh: any MeshAPI

    // MARK: - Roots

    func roots(_ api: HTTPAPI, _ request: APIRequest) async throws(APIError) -> APIResponse {
        let form = request.query["pem"]
        guard let isPEM = form.isEmpty ? false : goBool(form) else {
            throw APIError(400, "The 'pem' query parameter must be a boolean value")
        }
        return try await self.read(api, request) { roots, mark in
            if isPEM { return Self.pem(roots, mark) }
            return .json(request, mark: mark, encoding: api.answer(for: roots))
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
        let authority = try self.mesh.requireAuthority()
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
        try await APIError.converting(await authority.foundIfMissing())
    }

    // MARK: - Configuration

    /// Secrets that a request has brought are shown to tokens that may write them, so that Terraform sees no change.
    /// Without access control, nobody gets them.
    func configuration(_ api: HTTPAPI, _ request: APIRequest) async throws(APIError) -> APIResponse {
        let authority = try self.mesh.requireAuthority()
        let options = try ReadOptions(request.query, api.settings)
        try await Self.mustExist(authority)
        let view = try await api.view(options.consistency)
        do throws(ClusterError) {
            guard let (state, document) = try authority.state(in: view.registry) else { throw .noLeader }
            let whole = Self.written(state, authority) ?? AuthorityJSON.effectiveConfig(state)
            let mayWrite = request.caller.kind == .token && request.caller.permits(.write(.operator))
            let config = mayWrite && state.hidesSecrets != true ? whole : WrittenConfig.hidingSecrets(whole)
            return .json(request, capacity: 1024) {
                AuthorityJSON.configuration(config, isInVault: state.isInVault, document, &$0)
            }
        } catch {
            throw APIError(error)
        }
    }

    private static func written(_ state: MeshAuthorityState, _ authority: MeshAuthorityService) -> JSONValue? {
        (try? MeshAuthority(state, sealer: authority.sealer).writtenConfig()).flatMap { try? JSONValue.parse($0) }
    }

    func configure(_ api: HTTPAPI, _ request: APIRequest) async throws(APIError) -> APIResponse {
        let authority = try self.mesh.requireAuthority()
        let wanted = try request.decode { json throws(JSONError) in try AuthorityJSON.change(json) }
        if let complaint = wanted.complaint { throw APIError(400, complaint) }
        let registry = try await api.view(.default).registry
        try await APIError.converting(try await self.apply(wanted, to: authority.state(in: registry)?.0, authority))
        let unused = wanted.keysWithoutEffect.prefix(20).map { $0.prefix(64) }.joined(separator: ", ")
        if !unused.isEmpty {
            api.logger.warning(
                "some keys in the Config of the mesh's CA have no effect", metadata: ["keys": "\(unused)"])
        }
        return .empty
    }

    private func apply(
        _ wanted: AuthorityJSON.Change, to state: MeshAuthorityState?, _ authority: MeshAuthorityService
    ) async throws(ClusterError) {
        let stored = state.flatMap { Self.written($0, authority) }
        let (config, unknown) = WrittenConfig.resolving(wanted.config, from: stored)
        let vault = self.mesh.vault ?? VaultAuthority(authority, own: nil)
        if wanted.isForVault {
            let wish: VaultAuthority.Wish
            do throws(JSONError) { wish = try VaultAuthority.Wish(config, hidesSecrets: config != wanted.config) } catch
            {
                throw .refused(.invalid, error.text)
            }
            if let unknown {
                throw .refused(
                    .invalid,
                    "\(unknown): 'hidden' means the stored one, and none is stored for this Address, Namespace, "
                        + "MountPath and TLS: send the secret itself")
            }
            try await vault.configure(wanted.settings, wish, withoutCrossSigning: wanted.withoutCrossSigning)
        } else if state?.isInVault == true {
            // The secrets for Vault end here, also if the request still has their keys.
            try await vault.leave(
                for: wanted.settings, wanted.material, written: wanted.config,
                withoutCrossSigning: wanted.withoutCrossSigning)
        } else {
            let isAsShown = stored == nil && config == state.map(AuthorityJSON.effectiveConfig)
            try await authority.configure(
                wanted.settings, wanted.material, written: isAsShown ? nil : config.encoded(),
                withoutCrossSigning: wanted.withoutCrossSigning)
        }
    }

    // MARK: - Status

    /// A route of our own: how long the CA can sign, and whether Vault works. The times are in each leaf's chain anyway.
    func status(_ api: HTTPAPI, _ request: APIRequest) async throws(APIError) -> APIResponse {
        let service = try self.mesh.requireAuthority()
        let registry = try await api.view(ReadOptions(request.query, api.settings).consistency).registry
        let authority = (try? service.authority(in: registry))?.authority
        let trouble = VaultTrouble(in: registry)
        let reason: String = request.caller.permits(.read(.operator)) ? trouble?.reason ?? "" : ""
        var status = AuthorityStatus(authority, failsSince: trouble?.since, reason: reason, now: service.clock())
        status.PrimaryError = MeshAuthorityService.troubleWithPrimary(in: registry).map {
            request.caller.permits(.read(.operator)) ? $0 : "a token with operator:read sees the reason"
        }
        return .json(request, encoding: status)
    }

    // MARK: - Signing

    /// Signs a leaf certificate for a service at an agent's request. The agent's certificate proves its identity.
    /// Clients can't use this route. They use their agent, which keeps the private key.
    func sign(_ api: HTTPAPI, _ request: APIRequest) async throws(APIError) -> APIResponse {
        guard request.isFromAgent, let node = request.origin else {
            throw APIError(
                403, "only agents can use this route: for the certificate of a service, use /v1/agent/connect/ca/leaf/")
        }
        let authority = try self.mesh.requireAuthority()
        guard let wanted = MeshWire.decode(MeshSignRequest.self, request.body.readableBytesView) else {
            throw APIError(400, "Request decode failed: not a request for a certificate")
        }
        let token = request.query.has(ForwardedMeshQuestions.byToken) ? request.token : nil
        let certificates = try api.certificates(forNode: node, id: request.originID)
        let answer = try await APIError.converting(
            await certificates.sign(wanted, by: authority, token: token, from: request.tokenSender))
        return APIResponse(content: .json, body: ByteBuffer(bytes: MeshWire.encode(answer)))
    }
}

extension HTTPAPI {
    func certificates(forNode name: String, id: String) throws(APIError) -> NodeCertificates {
        NodeCertificates(
            node: name, id: id, server: try self.server, callers: self.callers, domain: self.settings.domain,
            readTimeout: self.settings.readTimeout)
    }
}

extension HTTPAPI {
    func answer(for roots: MeshRoots) -> AgentRoots {
        let own: String = self.cluster.identity.datacenter
        return AgentRoots(roots, isSecondary: (self.cluster.primaryDatacenter ?? own) != own)
    }
}
