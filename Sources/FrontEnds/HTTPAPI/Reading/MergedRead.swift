import AccessPolicy
import MeshPolicy
import Registry

// Reads with `?merge-central-config`. Only servers answer them, because no view has both instances and config entries. Their
// bodies are not cached: the cache knows only the index of the instances.

extension APIRequest {
    /// As in Consul, the parameter's value does not matter. Our entries don't apply to a peer's rows.
    var mergesDefaults: Bool { !self.query.isEmpty && self.query.has("merge-central-config") && !self.readsPeer }
}

/// A row or an answer that contains registrations.
protocol WithRegistrations {
    mutating func merge(_ defaults: inout CentralDefaults)
}

extension CatalogInstance: WithRegistrations {
    mutating func merge(_ defaults: inout CentralDefaults) { defaults.merge(into: &self.service) }
}

extension ServiceHealth: WithRegistrations {
    mutating func merge(_ defaults: inout CentralDefaults) { defaults.merge(into: &self.service) }
}

extension NodeServices: WithRegistrations {
    mutating func merge(_ defaults: inout CentralDefaults) {
        for place in self.services.indices { defaults.merge(into: &self.services[place]) }
    }
}

extension Array: WithRegistrations where Element: WithRegistrations {
    mutating func merge(_ defaults: inout CentralDefaults) {
        for place in self.indices { self[place].merge(&defaults) }
    }
}

extension Optional: WithRegistrations where Wrapped: WithRegistrations {
    mutating func merge(_ defaults: inout CentralDefaults) { self?.merge(&defaults) }
}

extension HTTPAPI {
    /// Like `read`, for the routes that accept `?merge-central-config`.
    func readRegistrations<Value: AccessFiltered & WithRegistrations>(
        _ request: APIRequest, _ query: (Registry) throws(APIError) -> Answer<Value>,
        _ reply: (Value, ReadHeaders) throws(APIError) -> APIResponse
    ) async throws(APIError) -> APIResponse {
        guard request.mergesDefaults else { return try await self.read(request, isCatalog: true, query, reply) }
        return try await withTaskExecutorPreference(self.executor(for: request)) {
            () async throws(APIError) -> APIResponse in
            try await self.read(
                request, isCatalog: true,
                { (registry: Registry) throws(APIError) -> Answer<Prefiltered<Value>> in
                    try query(registry).merged(in: registry, for: request.caller)
                },
                { (found: Prefiltered<Value>, mark: ReadHeaders) throws(APIError) -> APIResponse in
                    try reply(found.value, mark)
                })
        }
    }
}

extension Answer where Value: AccessFiltered & WithRegistrations {
    fileprivate func merged(in registry: Registry, for caller: Caller) throws(APIError) -> Answer<Prefiltered<Value>> {
        var answer: Answer<Value> = self
        // Hidden rows go first, so that the index does not tell whether one of them is a proxy.
        let hasHiddenRows: Bool = !caller.isUnlimited && answer.value.removeHidden(from: caller)
        var defaults = CentralDefaults(registry, for: caller)
        answer.value.merge(&defaults)
        if let what = defaults.unreadable { throw APIError(500, "merge-central-config: \(what) can't be read") }
        for kind in [ConfigEntry.Kind.proxyDefaults, .serviceDefaults] where defaults.wereRead {
            let changes: Answer<Void> = registry.changes(ofDocuments: kind.rawValue)
            answer.index = max(answer.index, changes.index)
            answer.watch += changes.watch
        }
        return answer.map { Prefiltered($0, isReduced: hasHiddenRows || defaults.isReduced) }
    }
}
