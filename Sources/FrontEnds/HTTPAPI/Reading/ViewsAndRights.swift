import AccessPolicy
import ClusterAPI
import Registry
import Units

// A list has the higher one of two indexes: that of its rows, and that of its caller's rights. They reach a client agent on different
// ways. If the later change comes first, the agent would show a mixture that no server ever had, with the index of the final result.
// So it asks a server for the missing half. Without an answer, the response gets the index before, and the final one wakes its client.
extension HTTPAPI {
    /// True if the rows of the view and the caller's rights were the newest at the same time.
    func fitsRights(_ found: TopicView, _ request: APIRequest) -> Bool {
        self.hasRowsUpToRights(found, request) && self.hasRightsUpToRows(found)
    }

    /// The entry that changes the rights changes no rows.
    private func hasRowsUpToRights(_ found: TopicView, _ request: APIRequest) -> Bool {
        max(self.rightsIndex(of: request), 1) - 1 <= found.validity.through
    }

    private func hasRightsUpToRows(_ found: TopicView) -> Bool {
        found.validity.rightsChange == 0 || found.validity.rightsChange <= self.callers.knownThrough
    }

    /// Runs the handler of a read from a view. A `CallerWatch` must begin again if the rights turn out to have changed.
    func handleWithView(_ request: APIRequest, by route: Route) async throws(APIError) -> APIResponse {
        guard case .view(let topic, _) = request.source else { return try await route.handler(self, request) }
        func lacksRows() -> Bool {
            self.cluster.readyView(of: topic).map { !self.hasRowsUpToRights($0, request) } ?? false
        }
        // A question that is under way may be older than the rights.
        for _ in 0..<2 where lacksRows() { await self.cluster.confirmView(of: topic) }
        let hadRows: Bool = !lacksRows()
        var response: APIResponse = try await route.handler(self, request)
        // Later rows may arrive during the question.
        let read: TopicView? = self.cluster.readyView(of: topic)
        await self.callers.catchUp()
        let hasRights: Bool = read.map(self.hasRightsUpToRows) ?? true
        guard !hadRows || !hasRights, self.isList(request), let index = response.mark?.index, index > 1 else {
            return response
        }
        response.mark?.index = index - 1
        // A client that waits with this index would get the same response again at once.
        if UInt64(request.query["index"]) == index - 1 { _ = await request.pause(.seconds(1)) }
        return response
    }
}
