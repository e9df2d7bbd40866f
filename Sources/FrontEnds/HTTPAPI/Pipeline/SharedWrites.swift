import ClusterAPI
import Forwarding
import NIOCore
import Registry
import Units

// Linked datacenters share global tokens, policies, roles and config entries. Only the primary writes them.
extension HTTPAPI {
    /// The parameter by which a secondary tells its primary the point of its copy.
    fileprivate static let copyParameter: String = "copied"

    static func atPrimary(_ handler: @escaping Route.Handler) -> Route.Handler {
        { api, request throws(APIError) in
            try await api.atPrimary(request) { () throws(APIError) in try await handler(api, request) }
        }
    }

    /// Has the primary answer a request that may change a shared record. The response names the datacenters that a change does
    /// not reach.
    /// - Parameters:
    ///   - isShared: decides by the newest state. It is not asked in a cluster without links.
    ///   - here: answers in this datacenter.
    public func atPrimary(
        _ request: APIRequest, if isShared: (Registry) -> Bool = { _ in true },
        here: () async throws(APIError) -> APIResponse
    ) async throws(APIError) -> APIResponse {
        guard let links = self.datacenters, self.mayHaveLinks else { return try await here() }
        let state: ReadView = try await self.view(.default)
        guard isShared(state.registry) else { return try await here() }
        if let response = try await self.forwardToPrimary(request, links, state) { return response }
        let response: APIResponse = try await here()
        guard response.status == 200, !request.method.isRead else { return response }
        let names: [String] = links.unreached
        if names.isEmpty { return response }
        return response.warning(
            "the change does not reach \(names.joined(separator: ", ")) now: serai datacenter list shows why")
    }

    /// At a secondary, it forwards the request, and waits until the copy has the write.
    /// - Returns: nil if this datacenter answers.
    private func forwardToPrimary(
        _ request: APIRequest, _ links: any DatacenterAPI, _ state: ReadView
    ) async throws(APIError) -> APIResponse? {
        let registry: Registry = state.registry
        let place: (primary: String, copied: CopyPoint)?
        do throws(ClusterError) { place = try links.placeOfSharedWrites(in: registry) } catch { throw APIError(error) }
        guard let place else { return nil }
        // Two datacenters may take each other for the primary.
        guard !request.query.has(Self.copyParameter), let link = links.forwarder(to: place.primary) else {
            throw APIError(500, "the primary datacenter is \(place.primary): send the request there")
        }
        let parameters: [Query.Parameter] =
            request.query.parameters.filter { $0.name != "dc" } + [
                Query.Parameter(name: Self.copyParameter, value: place.copied.description)
            ]
        let response: APIResponse = try await self.send(request.asking(with: parameters), over: link, state)
        if response.status == 403, try self.isLocalToken(self.usedToken(of: request), in: state) {
            throw APIError(
                403, "Permission denied: a local token does not count in the primary datacenter \(place.primary)")
        }
        if response.status == 403 {
            var refusal: APIResponse = response
            refusal.body.writeString(" (the primary datacenter \(place.primary) decides this request)")
            return refusal
        }
        guard response.status == 200, !request.method.isRead, await links.catchUp() != true else { return response }
        return response.warning("the primary has the change, but this datacenter has not copied it yet")
    }
}

extension APIRequest {
    /// True for a compare-and-set with an index of a secondary's copy.
    public var hasIndexOfCopy: Bool {
        self.received.agent.isLink && self.query.has(HTTPAPI.copyParameter) && (UInt64(self.query["cas"]) ?? 0) > 0
    }

    /// Translates the index of a compare-and-set that a secondary has found right in its copy.
    /// - Parameter stored: the record's modify index here; nil if it does not exist.
    public func index(atPrimary index: UInt64, stored: UInt64?, in registry: Registry) -> UInt64 {
        guard index > 0, self.received.agent.isLink, let copied = CopyPoint(self.query[HTTPAPI.copyParameter])
        else { return index }
        // No record has the largest index.
        guard let stored, stored <= copied.index, registry.lineage.value?.contains(copied) == true else { return .max }
        return stored
    }
}
