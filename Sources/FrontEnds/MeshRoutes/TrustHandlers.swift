import APIAnswers
import AccessPolicy
import Certificates
import ClusterAPI
import FoundationEssentials
import HTTPAPI
import MeshCA
import MeshPolicy
import NIOCore
import Protocol
import Registry
import Units

/// Routes of our own, which end the trust in a root. Servers remember the leaves that they have signed since their start. A proxy
/// without such a leaf under the active root may still have an old one.
struct TrustHandlers: Sendable {
    private typealias ServicesByNode = [String: [String]]

    let mesh: any MeshAPI

    func rotate(_ api: HTTPAPI, _ request: APIRequest) async throws(APIError) -> APIResponse {
        let authority: MeshAuthorityService = try self.mesh.requireAuthority()
        let clusterID: String? = try request.flag("new-trust-domain") == true ? randomUUID(api.surroundings) : nil
        try await APIError.converting(await authority.rotate(toTrustDomainOf: clusterID))
        return .bool(request, true)
    }

    func removeOldRoots(_ api: HTTPAPI, _ request: APIRequest) async throws(APIError) -> APIResponse {
        let authority: MeshAuthorityService = try self.mesh.requireAuthority()
        try await APIError.converting(await authority.removeOldRoots())
        return .bool(request, true)
    }

    /// Lists the services, by node, whose leaves this server has signed under `?root`.
    func signed(_ api: HTTPAPI, _ request: APIRequest) async throws(APIError) -> APIResponse {
        guard request.isFromAgent else { throw APIError(403, "only agents can use this route") }
        let found: ServicesByNode = try self.mesh.requireAuthority().services(signedUnder: request.query["root"])
        return APIResponse(content: .json, body: ByteBuffer(bytes: MeshWire.encode(found)))
    }

    func oldRoots(_ api: HTTPAPI, _ request: APIRequest) async throws(APIError) -> APIResponse {
        let authority: MeshAuthorityService = try self.mesh.requireAuthority()
        let registry: Registry = try await api.view(.default).registry
        var found: OldRoots = .init()
        (found.ActiveRoot, found.OtherDatacenters) = (registry.meshRoots?.activeID ?? "", api.cluster.otherDatacenters)
        found.SilentPeers = try api.server.peerings?.statuses(in: registry).count { $0.state == .failing } ?? 0
        guard let roots = registry.meshRoots, roots.roots.count > 1 else { return .json(request, encoding: found) }
        found.Roots = roots.roots.filter { !$0.isActive }.map(\.id)
        if registry.primaryDatacenter == nil, let own = (try? authority.authority(in: registry))?.authority {
            found.Datacenters = found.OtherDatacenters.filter(own.awaits).sorted()
        }
        let renewed: Set<OldRoots.Proxy> = try await self.proxies(signedUnder: roots.activeID, authority, api)
        let waiting: [OldRoots.Proxy] = registry.leafHolders.subtracting(renewed).sorted {
            ($0.Node, $0.Service) < ($1.Node, $1.Service)
        }
        found.Proxies = waiting.filter {
            request.caller.permits(.read(.service, $0.Service)) && request.caller.permits(.read(.node, $0.Node))
        }
        found.HiddenProxies = waiting.count - found.Proxies.count
        return .json(request, encoding: found)
    }

    private func proxies(
        signedUnder root: String, _ authority: MeshAuthorityService, _ api: HTTPAPI
    ) async throws(APIError) -> Set<OldRoots.Proxy> {
        let question: PeerHTTPRequest = .init("GET", "\(NodePath.signedLeaves)?root=\(PercentEncoding.of(root))")
        let others: [OtherServer] = try await api.server.askOthers(question, timeout: .seconds(2))
        let all: [ServicesByNode] =
            [authority.services(signedUnder: root)]
            + others.compactMap(\.answer).compactMap { MeshWire.decode(ServicesByNode.self, $0.body) }
        return Set(all.joined().flatMap { node, services in services.map { OldRoots.Proxy(service: $0, node: node) } })
    }
}

extension Registry {
    /// The proxies that may be running, each with the service of its certificate. All names are in lower case.
    fileprivate var leafHolders: Set<OldRoots.Proxy> {
        var all: [GuardingProxy] = self.proxies(guarding: Intention.anyone) { _ in true }
        for kind in [ConfigEntry.Kind.ingressGateway, .apiGateway] {
            for name in self.documents(kind.rawValue).value.map(\.name) {
                all += self.instances(ofService: name).value.filter { $0.service.kind == kind.rawValue }
                    .map { GuardingProxy(service: name, instance: $0.service) }
            }
        }
        return Set(
            all.filter { self.mayRun($0.instance) }.map {
                OldRoots.Proxy(service: $0.service.asciiLowercased, node: $0.instance.node.asciiLowercased)
            })
    }

    /// The checks of a failed agent say nothing.
    private func mayRun(_ proxy: ServiceInstance) -> Bool {
        guard let agent = self.check(Registry.agentCheckID, onNode: proxy.node) else { return false }
        return agent.status == .critical
            || !self.checks(onNode: proxy.node).value.contains {
                $0.serviceID == proxy.id && $0.status == .critical && ["tcp", "http"].contains($0.type)
            }
    }
}
