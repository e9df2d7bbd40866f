import AccessPolicy
import CatalogFilters
import ClusterAPI
import MeshPolicy
import Registry
import Units

/// The catalog from the mesh's point of view: the proxies of a service, and the gateways that lead to it.
enum MeshCatalogHandlers {
    /// `/v1/catalog/connect/:service`
    static func instances(_ api: HTTPAPI, _ request: APIRequest) async throws(APIError) -> APIResponse {
        let name = try self.name(request, "service")
        let meta = MetaFilter(request.query)
        let tags: Set<String> = self.tags(request)
        let filter = try request.filter(.instance)
        let near = Near(request, api)
        // Besides the right for the proxies' own names, which the read checks.
        let isVisible = request.caller.permits(.read(.service, name))
        let query: (Registry) throws(APIError) -> Answer<[CatalogInstance]> = {
            let endpoints = $0.meshEndpoints(of: name).map { endpoints in
                isVisible ? endpoints.map { CatalogInstance(node: $0.node, service: $0.service) } : []
            }
            return near.sorted(endpoints, in: $0, \.node.name)
        }
        return try await api.readRegistrations(request, query) { instances, mark in
            .json(request, mark: mark, capacity: instances.count * 512) { writer in
                writer.array(instances) {
                    if meta.admits($1.node), filter.admits($1), $1.service.has(tags) {
                        $0.catalogInstance($1.translated(if: api.translates(request)), peer: request.peer)
                    }
                }
            }
        }
    }

    /// `/v1/health/connect/:service`
    static func health(_ api: HTTPAPI, _ request: APIRequest) async throws(APIError) -> APIResponse {
        let name = try self.name(request, "service")
        return try await self.health(api, request) { $0.meshEndpoints(of: name) }
    }

    /// `/v1/health/ingress/:service`
    static func gateways(_ api: HTTPAPI, _ request: APIRequest) async throws(APIError) -> APIResponse {
        let name = try self.name(request, "service")
        return try await self.health(api, request) { $0.health(ofGatewaysTo: name) }
    }

    private static func health(
        _ api: HTTPAPI, _ request: APIRequest, _ find: (Registry) -> Answer<[ServiceHealth]>
    ) async throws(APIError) -> APIResponse {
        let passing = try request.flag("passing") ?? false
        let meta = MetaFilter(request.query)
        let tags: Set<String> = self.tags(request)
        let filter = try request.filter(.health)
        let near = Near(request, api)
        let query: (Registry) throws(APIError) -> Answer<[ServiceHealth]> = {
            near.sorted(find($0), in: $0, \.node.name)
        }
        return try await api.readRegistrations(request, query) { instances, mark in
            .json(request, mark: mark, capacity: instances.count * 1024) { writer in
                writer.array(instances) { writer, instance in
                    if passing, instance.status != .passing { return }
                    if meta.admits(instance.node), filter.admits(instance), instance.service.has(tags) {
                        writer.instance(instance.translated(if: api.translates(request)), peer: request.peer)
                    }
                }
            }
        }
    }

    /// `/v1/catalog/gateway-services/:gateway`
    static func services(_ api: HTTPAPI, _ request: APIRequest) async throws(APIError) -> APIResponse {
        let name = try self.name(request, "gateway")
        return try await api.read(request, isCatalog: true, { $0.services(behindGateway: name) }) { services, mark in
            .json(request, mark: mark) { writer in
                writer.array(services) { $0.gatewayService($1) }
            }
        }
    }

    /// In lower case. Consul ignores `?tag` on these routes.
    private static func tags(_ request: APIRequest) -> Set<String> {
        Set(request.query.all("tag").map(\.asciiLowercased)).subtracting([""])
    }

    private static func name(_ request: APIRequest, _ what: String) throws(APIError) -> String {
        let name = request.restText
        if name.isEmpty { throw APIError(400, "Missing \(what) name") }
        return name
    }
}

extension ServiceInstance {
    fileprivate func has(_ wanted: Set<String>) -> Bool {
        wanted.isEmpty || wanted.isSubset(of: self.tags.map(\.asciiLowercased))
    }
}

extension JSONWriter {
    fileprivate mutating func gatewayService(_ service: GatewayService) {
        self.object { writer in
            writer.object("Gateway") { $0.field("Name", service.gateway) }
            writer.object("Service") { $0.field("Name", service.service) }
            switch service.kind {
            case .ingress(let port, let spoken, let hosts):
                writer.field("GatewayKind", ConfigEntry.Kind.ingressGateway.rawValue)
                writer.field("Port", port)
                writer.field("Protocol", spoken.rawValue)
                writer.optionalField("Hosts", hosts)
            case .terminating(let tls):
                writer.field("GatewayKind", ConfigEntry.Kind.terminatingGateway.rawValue)
                writer.optionalField("CAFile", tls.caFile)
                writer.optionalField("CertFile", tls.certFile)
                writer.optionalField("KeyFile", tls.keyFile)
                writer.optionalField("SNI", tls.serverName)
            }
            writer.optionalField("FromWildcard", service.isFromWildcard)
            writer.indexes(service.createIndex, service.modifyIndex)
        }
    }
}
