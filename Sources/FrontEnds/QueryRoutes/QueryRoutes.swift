import AccessPolicy
import ClusterAPI
import HTTPAPI

/// The routes of prepared queries, and of the coordinates by which they find the nearest instance.
public enum QueryRoutes {
    public static let all = queries + coordinates

    private static let queries: [Route] = [
        Route(.get, "/v1/query", QueryHandlers.list, of: .query, needs: .byContent, lists: .all(.query)),
        Route(.post, "/v1/query", QueryHandlers.create, of: .query, needs: .byContent),
        Route(
            .get, "/v1/query/*", QueryHandlers.read, of: .query, selects: ["connect", "limit"], needs: .byContent,
            traits: [.needsClientAddress, .keepsLastResult], atAgent: QueryHandlers.executeAtAgent),
        Route(
            .put, "/v1/query/*", QueryHandlers.update, of: .query, takes: .ifIndex, needs: .byContent,
            traits: .needsClientAddress),
        Route(
            .delete, "/v1/query/*", QueryHandlers.delete, of: .query, takes: .ifIndex, needs: .byContent,
            traits: .needsClientAddress),
    ]

    private static let coordinates: [Route] = [
        Route(
            .get, "/v1/coordinate/datacenters", CoordinateHandlers.datacenters, of: .status, takes: .anyDatacenter,
            needs: .free,
            answeredBy: .serverOfAgent),
        Route(
            .get, "/v1/coordinate/nodes", CoordinateHandlers.nodes, of: .node, selects: ["segment"], needs: .byContent,
            lists: .all(.node)),
        Route(
            .get, "/v1/coordinate/node/*", CoordinateHandlers.node, of: .node, selects: ["segment"],
            needs: .named(.read, .node)),
        Route(
            .put, "/v1/coordinate/update", CoordinateHandlers.update, of: .node, needs: .byContent, audit: .routine,
            retry: .numbered, traits: [.refusesIdempotencyKey, .datacenterInBody]),
    ]
}
