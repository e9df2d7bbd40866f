import AccessPolicy
import JSON
import Logging
import MeshPolicy
import Registry
import Threads
import Units

// Reads with `?merge-central-config`. Only servers can merge, because no view has both instances and config entries. Their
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
    /// For a request that a client agent's view may serve. A list without proxies needs no defaults. Any other goes to a server,
    /// and comes without the defaults if that fails.
    func answerMerged(_ request: APIRequest, _ route: Route, viewAge: Nanoseconds) async throws(APIError) -> APIResponse
    {
        var request: APIRequest = request.waitingInTask
        do throws(APIError) {
            return try await self.handle(request, by: route)
        } catch {
            if error.status < 500 { throw error }
        }
        let isHurried: Bool = viewAge > .seconds(1) && !request.isBlocking
        if let response = await self.askServerToMerge(request, isHurried: isHurried) { return response }
        if self.mergeWarnings.isDue() {
            self.logger.warning("?merge-central-config has no effect while no server can serve the read")
        }
        request.skipsDefaults = true
        return try await self.handle(request, by: route)
    }

    /// Nil if the servers fail.
    /// - Parameter isHurried: true to wait only for a second, because an outage is already known.
    private func askServerToMerge(_ request: APIRequest, isHurried: Bool) async -> APIResponse? {
        await withTaskGroup(of: APIResponse?.self, returning: APIResponse?.self) { group in
            group.addTask {
                do throws(APIError) {
                    return try await self.askInPlaceOfView(request)
                } catch {
                    return error.response
                }
            }
            if isHurried {
                group.addTask {
                    try? await Task.sleep(nanoseconds: 1_000_000_000)
                    return nil
                }
            }
            let first: APIResponse? = await group.next() ?? nil
            group.cancelAll()
            guard let first, first.status < 500 else { return nil }
            return first
        }
    }

    /// Like `read`, for the routes that accept `?merge-central-config`.
    func readRegistrations<Value: AccessFiltered & WithRegistrations>(
        _ request: APIRequest, _ query: (Registry) throws(APIError) -> Answer<Value>,
        _ reply: (Value, ReadHeaders) throws(APIError) -> APIResponse
    ) async throws(APIError) -> APIResponse {
        guard request.mergesDefaults, !request.skipsDefaults else {
            return try await self.read(request, isCatalog: true, query, reply)
        }
        return try await withTaskExecutorPreference(self.executor(for: request)) {
            () async throws(APIError) -> APIResponse in
            try await self.read(
                request, isCatalog: true,
                { (registry: Registry) throws(APIError) -> Answer<Prefiltered<Value>> in
                    try query(registry).merged(in: registry, for: request)
                },
                { (found: Prefiltered<Value>, mark: ReadHeaders) throws(APIError) -> APIResponse in
                    try reply(found.value, mark)
                })
        }
    }
}

extension Answer where Value: AccessFiltered & WithRegistrations {
    fileprivate func merged(in registry: Registry, for request: APIRequest) throws(APIError) -> Answer<
        Prefiltered<Value>
    > {
        let caller: Caller = request.caller
        var answer: Answer<Value> = self
        // Hidden rows go first, so that the index does not tell whether one of them is a proxy.
        let hasHiddenRows: Bool = !caller.isUnlimited && answer.value.removeHidden(from: caller)
        var defaults = CentralDefaults(registry, for: caller)
        answer.value.merge(&defaults)
        if case .view = request.source, defaults.wereRead || defaults.isReduced {
            throw APIError(500, "merge-central-config: a view has no config entries")
        }
        if defaults.isTooLarge {
            throw APIError(
                413, "the response is larger than \(JSONLimit.answerBytes) bytes: ask without ?merge-central-config")
        }
        if let what = defaults.unreadable { throw APIError(500, "merge-central-config: \(what) can't be read") }
        for kind in [ConfigEntry.Kind.proxyDefaults, .serviceDefaults] where defaults.wereRead {
            let changes: Answer<Void> = registry.changes(ofDocuments: kind.rawValue)
            answer.index = max(answer.index, changes.index)
            answer.watch += changes.watch
        }
        return answer.map { Prefiltered($0, isReduced: hasHiddenRows || defaults.isReduced) }
    }
}
