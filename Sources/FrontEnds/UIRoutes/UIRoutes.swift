import AccessPolicy
import HTTPAPI
import MeshRoutes
import Units

/// The summaries that the web interface shows.
public struct UIRoutes {
    private let health: HealthSummaries
    private let topology: TopologyHandlers

    public init(mesh: any MeshAPI) {
        self.health = HealthSummaries()
        self.topology = TopologyHandlers(traffic: CallHandlers(mesh: mesh))
    }

    /// The files of the web interface.
    public static let pages: RouteTable.Pages = { api, request throws(APIError) in try api.webPage(request) }

    public var all: [Route] {
        [
            Route(
                .get, "/v1/health/nodes", self.health.nodes, of: .node, needs: .byContent, lists: .all(.node, .service),
                traits: .answersFromCache),
            Route(
                .get, "/v1/health/overview", self.health.overview, of: .service, needs: .byContent,
                lists: .all(.node, .service), traits: .answersFromCache),
            Route(
                .get, "/v1/internal/ui/keys/*", UIHandlers.keys, of: .key, selects: ["after", "limit"],
                needs: .byContent, lists: .keysBeneath,
                audit: .internalCall),
            Route(
                .get, "/v1/internal/ui/nodes", UIHandlers.nodes, of: .node, takes: .filter, needs: .byContent,
                lists: .all(.node, .service),
                audit: .internalCall, traits: .acceptsPeer),
            Route(
                .get, "/v1/internal/ui/node/*", UIHandlers.node, of: .node, needs: .byContent, lists: .onNode,
                audit: .internalCall, traits: .acceptsPeer),
            Route(
                .get, "/v1/internal/ui/services", UIHandlers.services, of: .service, takes: .filter, needs: .byContent,
                lists: .all(.node, .service), audit: .internalCall, traits: .acceptsPeer),
            Route(
                .get, "/v1/internal/ui/gateway-services-nodes/*", UIHandlers.gatewayServices, of: .service,
                needs: .named(.read, .service), lists: .all(.node, .service), audit: .internalCall),
            Route(
                .get, "/v1/internal/ui/service-topology/*", self.topology.topology, of: .service,
                selects: ["kind"], needs: .named(.read, .service), lists: .all(.node, .service), audit: .internalCall),
            Route(
                .get, "/v1/internal/ui/routing/*", UIHandlers.routing, of: .service, needs: .named(.read, .service),
                lists: .all(.node, .service), audit: .internalCall),
            Route(
                .get, "/v1/internal/ui/metrics-proxy/*", UIHandlers.metrics, of: .service, selects: Route.selectors,
                needs: .byContent,
                answeredBy: .thisNode, audit: .internalCall),
        ]
    }
}

extension ListedRights {
    fileprivate static let keysBeneath = ListedRights { [.init(.read, .key, .beneath(ByteKey(Array($1.rest))))] }
}
