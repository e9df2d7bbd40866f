import AccessPolicy
import Registry

/// The routes of the service mesh: config entries, intentions, certificates and proxies.
enum MeshRoutes {
    static let all = policy + certificates + proxies

    private static let policy: [Route] = [
        Route(.put, "/v1/config", ConfigHandlers.write, of: .config, needs: .byContent),
        Route(
            .get, "/v1/config/*", ConfigHandlers.read, of: .config, needs: .byContent, lists: .configEntries,
            view: ViewTopic.configEntries),
        Route(.delete, "/v1/config/*", ConfigHandlers.delete, of: .config, needs: .byContent),
        Route(
            .get, "/v1/connect/intentions", IntentionHandlers.list, of: .intention, needs: .byContent,
            lists: .all(.intention), view: { _ in .intentions }),
        Route(.post, "/v1/connect/intentions", IntentionHandlers.create, of: .intention, needs: .byContent),
        Route(
            .get, "/v1/connect/intentions/match", IntentionHandlers.match, of: .intention, needs: .byContent,
            view: { _ in .intentions }),
        Route(.get, "/v1/connect/intentions/check", IntentionHandlers.check, of: .intention, needs: .byContent),
        Route(
            .get, "/v1/connect/intentions/exact", IntentionHandlers.exact, of: .intention, needs: .byContent,
            view: { _ in .intentions }),
        Route(.put, "/v1/connect/intentions/exact", IntentionHandlers.putExact, of: .intention, needs: .byContent),
        Route(
            .delete, "/v1/connect/intentions/exact", IntentionHandlers.deleteExact, of: .intention, needs: .byContent),
        Route(.get, "/v1/connect/intentions/*", IntentionHandlers.byID, of: .intention, needs: .byContent),
        Route(.put, "/v1/connect/intentions/*", IntentionHandlers.update, of: .intention, needs: .byContent),
        Route(.delete, "/v1/connect/intentions/*", IntentionHandlers.delete, of: .intention, needs: .byContent),
        Route(
            .get, "/v1/discovery-chain/*", DiscoveryChainHandlers.chain, of: .service, needs: .named(.read, .service),
            traits: .acceptsCached, view: { _ in .meshPolicy }),
        Route(
            .post, "/v1/discovery-chain/*", DiscoveryChainHandlers.chain, of: .service, needs: .named(.read, .service),
            audit: .read, traits: [.acceptsCached, .blocksWithBody], view: { _ in .meshPolicy }),
    ]

    private static let certificates: [Route] = [
        Route(
            .get, "/v1/internal/ui/certificates/*", IssuedCertificates.list, of: .service,
            needs: .named(.read, .service), audit: .internalCall),
        Route(.get, "/v1/connect/ca/roots", AuthorityHandlers.roots, of: .status, needs: .free),
        Route(
            .get, "/v1/connect/ca/configuration", AuthorityHandlers.configuration, of: .operator,
            needs: .single(.read, .operator)),
        Route(
            .put, "/v1/connect/ca/configuration", AuthorityHandlers.configure, of: .operator,
            needs: .single(.write, .operator)),
        Route(
            .get, "/v1/internal/connect/roots", AuthorityHandlers.rootsForAgents, of: .status, needs: .free,
            audit: .internalCall),
        Route(
            .put, "/v1/internal/connect/sign", AuthorityHandlers.sign, of: .service, needs: .agents,
            answeredBy: .thisNodeAlsoForAgents, audit: .internalCall),
        Route(
            .put, "/v1/internal/connect/certificate", GatewayCertificates.read, of: .service, needs: .agents,
            answeredBy: .thisNodeAlsoForAgents, audit: .internalCall),
    ]

    private static let proxies: [Route] = [
        Route(
            .get, "/v1/internal/traffic", TrafficHandlers.list, of: .service, needs: .byContent, lists: .all(.service),
            audit: .internalCall),
        Route(
            .get, "/v1/agent/connect/proxies", ProxyHandlers.list, of: .agent, needs: .byContent, lists: .all(.service),
            answeredBy: .thisNode),
        Route(
            .put, "/v1/internal/traffic", TrafficHandlers.report, of: .status, needs: .agents,
            answeredBy: .thisNodeAlsoForAgents, audit: .internalCall),
        Route(
            .get, "/v1/agent/connect/ca/roots", AgentConnectHandlers.roots, of: .status, needs: .free,
            answeredBy: .thisNode),
        Route(
            .get, "/v1/agent/connect/ca/leaf/*", AgentConnectHandlers.leaf, of: .service,
            needs: .named(.write, .service), answeredBy: .thisNode),
        Route(
            .get, "/v1/agent/connect/xds", AgentConnectHandlers.xds, of: .agent, needs: .byContent, lists: .thisNode,
            answeredBy: .thisNode),
        Route(
            .post, "/v1/agent/connect/authorize", AgentConnectHandlers.authorize, of: .service, needs: .byContent,
            answeredBy: .thisNode, audit: .read),
        Route(
            .get, "/v1/agent/connect/rules/*", AgentConnectHandlers.rules, of: .service,
            needs: .named(.write, .service), answeredBy: .thisNode),
        Route(
            .get, "/v1/agent/metrics/certificates", AgentConnectHandlers.certificates, of: .agent,
            needs: .here(.read, .agent), answeredBy: .thisNode),
    ]
}

extension ListedRights {
    fileprivate static let thisNode = ListedRights { api, _ in [.read(.node, api.cluster.identity.nodeName)] }
    fileprivate static let configEntries = ListedRights { ConfigHandlers.listed($1) }
}
