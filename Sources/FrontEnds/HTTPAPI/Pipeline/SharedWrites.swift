import ClusterAPI
import Registry
import Units

// Linked datacenters share global tokens, policies, roles and config entries. Only the primary writes them.
extension HTTPAPI {
    /// The parameter by which a secondary tells its primary the point of its copy.
    fileprivate static let copyParameter: String = "copied"

    static func atPrimary(_ handler: @escaping Route.Handler) -> Route.Handler {
        { api, request throws(APIError) in
            if let response = try await api.answerAtPrimary(request) { return response }
            return try await handler(api, request)
        }
    }

    /// At a secondary, it forwards the request, and waits until the copy has the write.
    /// - Parameter isShared: decides by the newest state. It may not be asked at the primary.
    /// - Returns: nil if this datacenter answers.
    public func answerAtPrimary(
        _ request: APIRequest, if isShared: (Registry) -> Bool = { _ in true }
    ) async throws(APIError) -> APIResponse? {
        guard let links = self.datacenters, self.mayHaveLinks else { return nil }
        let state: ReadView = try await self.view(.default)
        let registry: Registry = state.registry
        guard isShared(registry) else { return nil }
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
        guard response.status == 200, !request.method.isRead, await links.catchUp() != true else { return response }
        return response.with("X-Serai-Warning", "the primary has the change, but this datacenter has not copied it yet")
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
