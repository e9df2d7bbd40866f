import AccessPolicy
import CatalogFilters
import ClusterAPI
import Registry
import Units

/// `/v1/health/…` (see Consul's API documentation, "Health").
enum HealthHandlers {
    static func service(_ api: HTTPAPI, _ request: APIRequest) async throws(APIError) -> APIResponse {
        let name = try self.serviceName(request)
        let filter = try request.filter(.health)
        let passing = try request.flag("passing") ?? false
        let tags = request.query.isEmpty ? [] : request.query.all("tag")
        let meta = MetaFilter(request.query)
        let isWAN: Bool = api.translates(request)
        let near = Near(request, api)
        let query: @Sendable (Registry) throws(APIError) -> Answer<[ServiceHealth]> = {
            [caller = request.caller] registry in
            let found = registry.health(ofService: name, tags: tags, passingOnly: passing)
            return near.sorted(caller.narrowed(found, of: registry.health(ofService: name)), in: registry, \.node.name)
        }
        let reply: @Sendable ([ServiceHealth], ReadHeaders) throws(APIError) -> APIResponse = { instances, mark in
            .json(request, mark: mark, capacity: instances.count * 1024) { writer in
                writer.array(request.readsFarView ? instances : api.newest(instances)) { writer, instance in
                    guard meta.admits(instance.node), filter.admits(instance) else { return }
                    writer.instance(instance.translated(if: isWAN), peer: request.peer)
                }
            }
        }
        if request.mergesDefaults { return try await api.readRegistrations(request, query, reply) }
        return try await api.readCached(
            request, showsOutputs: true, isForEachCaller: true, index: { $0.serviceIndex(named: name) }, query, reply)
    }

    static func node(_ api: HTTPAPI, _ request: APIRequest) async throws(APIError) -> APIResponse {
        let name = request.restText
        if name.isEmpty { throw APIError(400, "Missing node name") }
        return try await self.checks(api, request) { $0.checks(onNode: name) }
    }

    static func checks(_ api: HTTPAPI, _ request: APIRequest) async throws(APIError) -> APIResponse {
        let name = try self.serviceName(request)
        return try await self.checks(api, request) { $0.checks(ofService: name) }
    }

    static func state(_ api: HTTPAPI, _ request: APIRequest) async throws(APIError) -> APIResponse {
        let state = request.restText
        if state.isEmpty { throw APIError(400, "Missing check state") }
        return try await self.checks(api, request) { registry in
            if state == "any" { return registry.checks(inState: nil) }
            if let status = CheckStatus(rawValue: state) { return registry.checks(inState: status) }
            // No check can have a state that does not exist.
            return registry.checks(inState: .critical).map { _ in [] }
        }
    }

    private static func checks(
        _ api: HTTPAPI, _ request: APIRequest, _ query: (Registry) -> Answer<[HealthCheck]>
    ) async throws(APIError) -> APIResponse {
        let meta = MetaFilter(request.query)
        let filter = try request.filter(.check)
        let near = Near(request, api)
        let filtered: (Registry) throws(APIError) -> Answer<[HealthCheck]> = { registry in
            let answer = near.sorted(query(registry), in: registry, \.node)
            if meta.isEmpty { return answer }
            let nodes = Answer<Void>(value: (), index: registry.node(named: "").index, watch: [.all(.nodes)])
            return answer.following(nodes).map { checks in
                // Hidden checks stay, so that the header does not tell whether their nodes match.
                checks.filter { check in
                    !check.isVisible(to: request.caller)
                        || registry.node(named: check.node).value.map { meta.admits($0) } ?? false
                }
            }
        }
        return try await api.read(request, isCatalog: true, filtered) { checks, mark in
            .json(request, mark: mark, capacity: checks.count * 320) {
                $0.checks((request.readsFarView ? checks : api.newest(checks)).filtered(by: filter), peer: request.peer)
            }
        }
    }

    private static func serviceName(_ request: APIRequest) throws(APIError) -> String {
        let name = request.restText
        if name.isEmpty { throw APIError(400, "Missing service name") }
        return name
    }
}
