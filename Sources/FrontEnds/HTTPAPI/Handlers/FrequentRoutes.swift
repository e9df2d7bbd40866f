import AccessPolicy
import ClusterAPI
import Registry

/// Keys, sessions, the catalog and health: the routes that clients use all the time.
public enum FrequentRoutes {
    public static let all = keys + sessions + catalog + health

    private static let keys: [Route] = [
        Route(
            .get, "/v1/kv/*", KVHandlers.get, of: .key, takes: .separator, needs: .byContent, body: .value,
            stream: .keys,
            traits: [.keepsPath, .repeatsBodies], view: ViewTopic.keys, onLoop: KVHandlers.get),
        Route(
            .put, "/v1/kv/*", KVHandlers.put, of: .key, takes: [.cas, .lock], needs: .byContent, body: .value,
            retry: .numbered,
            traits: .keepsPath, onLoop: KVHandlers.put),
        Route(
            .delete, "/v1/kv/*", KVHandlers.delete, of: .key, takes: .cas, needs: .byContent, body: .value,
            retry: .numbered,
            traits: .keepsPath, onLoop: KVHandlers.delete),
        Route(.put, "/v1/txn", TxnHandlers.run, of: .key, needs: .byContent, body: .transaction, retry: .numbered),
    ]

    private static let sessions: [Route] = [
        Route(
            .put, "/v1/session/create", SessionHandlers.create, of: .session, needs: .byContent, retry: .numbered,
            traits: .small),
        Route(
            .put, "/v1/session/destroy/*", SessionHandlers.destroy, of: .session, needs: .byContent, retry: .numbered,
            traits: .small),
        Route(
            .put, "/v1/session/renew/*", SessionHandlers.renew, of: .session, needs: .byContent, audit: .routine,
            retry: .numbered, traits: .small),
        Route(
            .get, "/v1/session/info/*", SessionHandlers.info, of: .session, needs: .byContent, lists: .ofSession,
            traits: .small),
        Route(
            .get, "/v1/session/node/*", SessionHandlers.onNode, of: .session, takes: .filter, needs: .byContent,
            lists: .named(.session), stream: .sessions),
        Route(
            .get, "/v1/session/list", SessionHandlers.list, of: .session, takes: .filter, needs: .byContent,
            lists: .all(.session),
            stream: .sessions),
    ]

    private static let catalog: [Route] = [
        Route(.get, "/v1/status/leader", StatusHandlers.leader, of: .status, needs: .free, traits: .small),
        Route(.get, "/v1/status/peers", StatusHandlers.peers, of: .status, needs: .free, traits: .small),
        Route(
            .put, "/v1/catalog/register", CatalogHandlers.register, of: .node, needs: .byContent, retry: .numbered,
            traits: .datacenterInBody),
        Route(
            .put, "/v1/catalog/deregister", CatalogHandlers.deregister, of: .node, needs: .byContent, retry: .numbered,
            traits: .datacenterInBody),
        Route(
            .get, "/v1/catalog/nodes", CatalogHandlers.nodes, of: .node, takes: [.filter, .nodeMeta], needs: .byContent,
            lists: .all(.node),
            stream: .nodes, traits: .acceptsPeer, view: { _ in .nodes }),
        Route(
            .get, "/v1/catalog/services", CatalogHandlers.services, of: .service, takes: [.filter, .nodeMeta],
            needs: .byContent,
            lists: .all(.service), stream: .serviceNames, traits: [.acceptsPeer, .acceptsCached, .answersFromCache],
            view: { _ in .services }),
        Route(
            .get, "/v1/catalog/service/*", CatalogHandlers.service, of: .service, takes: [.filter, .nodeMeta, .tag],
            needs: .byContent, lists: .instances,
            stream: .instances, traits: [.acceptsPeer, .acceptsCached, .answersFromCache], view: ViewTopic.service),
        Route(
            .get, "/v1/catalog/node/*", CatalogHandlers.node, of: .node, takes: [.filter, .nodeMeta], needs: .byContent,
            lists: .onNode,
            traits: .acceptsPeer, view: ViewTopic.node),
        Route(
            .get, "/v1/catalog/node-services/*", CatalogHandlers.nodeServices, of: .node, takes: [.filter, .nodeMeta],
            needs: .byContent,
            lists: .onNode, traits: .acceptsPeer, view: ViewTopic.node),
        Route(.get, "/", StatusHandlers.root, of: .status, needs: .free, answeredBy: .thisNode),
        Route(
            .get, "/v1/catalog/datacenters", CatalogHandlers.datacenters, of: .status, takes: .anyDatacenter,
            needs: .free,
            answeredBy: .thisNode),
        Route(
            .get, "/v1/catalog/connect/*", MeshCatalogHandlers.instances, of: .service,
            takes: [.filter, .nodeMeta, .tag], needs: .byContent,
            lists: .meshEndpoints, stream: .instances, traits: [.acceptsPeer, .acceptsCached],
            view: ViewTopic.meshService),
        Route(
            .get, "/v1/catalog/gateway-services/*", MeshCatalogHandlers.services, of: .service,
            needs: .named(.read, .service), lists: .all(.service), traits: .acceptsPeer),
    ]

    private static let health: [Route] = [
        Route(
            .get, "/v1/health/service/*", HealthHandlers.service, of: .service,
            takes: [.filter, .nodeMeta, .tag, .passing], needs: .byContent, lists: .instances,
            stream: .health, traits: [.acceptsPeer, .acceptsCached, .answersFromCache], view: ViewTopic.service),
        Route(
            .get, "/v1/health/node/*", HealthHandlers.node, of: .node, takes: [.filter, .nodeMeta], needs: .byContent,
            lists: .onNode,
            stream: .checks, traits: .acceptsPeer, view: ViewTopic.node),
        Route(
            .get, "/v1/health/checks/*", HealthHandlers.checks, of: .service, takes: [.filter, .nodeMeta],
            needs: .byContent, lists: .instances,
            stream: .checks, traits: .acceptsPeer, view: ViewTopic.service),
        Route(
            .get, "/v1/health/state/*", HealthHandlers.state, of: .node, takes: [.filter, .nodeMeta], needs: .byContent,
            lists: .all(.node, .service), stream: .checks, traits: .acceptsPeer, view: ViewTopic.checks),
        Route(
            .get, "/v1/health/connect/*", MeshCatalogHandlers.health, of: .service,
            takes: [.filter, .nodeMeta, .tag, .passing], needs: .named(.read, .service),
            lists: .meshEndpoints, stream: .health, traits: [.acceptsPeer, .acceptsCached], view: ViewTopic.meshService),
        Route(
            .get, "/v1/health/ingress/*", MeshCatalogHandlers.gateways, of: .service,
            takes: [.filter, .nodeMeta, .tag, .passing], needs: .named(.read, .service),
            lists: .ingressGateways, stream: .health, traits: [.acceptsPeer, .acceptsCached]),
    ]
}
