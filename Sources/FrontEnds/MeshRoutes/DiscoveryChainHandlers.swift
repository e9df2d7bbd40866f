import APIAnswers
import AccessPolicy
import Certificates
import ClusterAPI
import HTTPAPI
import JSON
import MeshCA
import MeshPolicy
import Registry
import Units

/// `/v1/discovery-chain/:service` (see Consul's API documentation, "Discovery Chain").
struct DiscoveryChainHandlers {
    let mesh: any MeshAPI

    private struct Found: Sendable, Equatable {
        var chain: Result<DiscoveryChain, ChainError>
        var meta: [String: String]
    }

    func chain(_ api: HTTPAPI, _ request: APIRequest) async throws(APIError) -> APIResponse {
        let service = request.restText
        if service.isEmpty { throw APIError(400, "Missing chain name") }
        let asked = request.query["compile-dc"]
        var view = ChainView(
            datacenter: asked.isEmpty ? api.cluster.identity.datacenter : asked, trustDomain: "")
        try self.override(&view, request)
        let roots = try await self.roots(api, request)
        let query: (Registry) throws(APIError) -> Answer<Shown<Found>> = {
            registry throws(APIError) in
            let roots = try roots(registry)
            var view = view
            view.trustDomain = roots.value?.trustDomain ?? ""
            let chain = registry.discoveryChain(of: service, view)
            let defaults: Answer<ConfigEntry?> = registry.configEntry(.serviceDefaults, service)
            return Answer(
                value: Shown(Found(chain: chain.value, meta: defaults.value?.meta ?? [:])),
                index: max(roots.index, chain.index, defaults.index), watch: roots.watch + chain.watch + defaults.watch)
        }
        return try await api.read(request, isCatalog: true, query) { shown, mark throws(APIError) in
            let chain: DiscoveryChain
            do throws(ChainError) { chain = try shown.value.chain.get() } catch { throw APIError(500, error.text) }
            return .json(request, mark: mark, encoding: AgentChain.Reply(chain, meta: shown.value.meta))
        }
    }

    /// A server reads the roots from the same state as the entries. A client agent's view does not contain them.
    private func roots(
        _ api: HTTPAPI, _ request: APIRequest
    ) async throws(APIError) -> (Registry) throws(APIError) -> Answer<MeshRoots?> {
        if case .view = request.source {
            let credentials = try self.mesh.requireCredentials()
            let roots: MeshRoots = try await APIError.converting(
                await credentials.roots(after: 0, timeout: api.settings.readTimeout))
            return { _ in Answer(value: roots, index: 0, watch: []) }
        }
        let authority = try self.mesh.requireAuthority()
        try await AuthorityHandlers.mustExist(authority)
        return { registry throws(APIError) in
            do throws(ClusterError) { return try authority.roots(in: registry) } catch { throw APIError(error) }
        }
    }

    private func override(_ view: inout ChainView, _ request: APIRequest) throws(APIError) {
        if request.method != .post { return }
        let overrides = try request.decode("Request decoding failed: ") { json throws(JSONError) in
            let fields = try JSONFields(json, type: "structs.DiscoveryChainRequest", snake: true)
            return (
                timeout: try fields.duration("OverrideConnectTimeout"),
                protocol: try fields.string("OverrideProtocol"),
                mode: try fields.object("OverrideMeshGateway", type: "structs.MeshGatewayConfig")?.string("Mode") ?? ""
            )
        }
        guard ["", "none", "local", "remote"].contains(overrides.mode) else {
            throw APIError(400, "Invalid OverrideMeshGateway.Mode parameter")
        }
        view.connectTimeout = overrides.timeout
        view.protocol = overrides.protocol.isEmpty ? nil : overrides.protocol
        view.meshGatewayMode = overrides.mode.isEmpty ? nil : overrides.mode
    }
}
