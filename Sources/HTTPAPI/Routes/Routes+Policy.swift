import Registry

extension RouteTable {
    /// The routes for config entries and intentions, and for the mesh's part of the catalog.
    static let policy: [Route] = [
        .put("/v1/config", of: .config, needs: .byContent, ConfigHandlers.write),
        .get("/v1/config/*", of: .config, needs: .byContent, ConfigHandlers.read).viewed(ViewTopic.configEntries),
        .delete("/v1/config/*", of: .config, needs: .byContent, ConfigHandlers.delete),

        .get("/v1/connect/intentions", of: .intention, needs: .byContent, IntentionHandlers.list).viewed { _ in
            .intentions
        },
        .post("/v1/connect/intentions", of: .intention, needs: .byContent, IntentionHandlers.create),
        .get("/v1/connect/intentions/match", of: .intention, needs: .byContent, IntentionHandlers.match).viewed { _ in
            .intentions
        },
        .get("/v1/connect/intentions/check", of: .intention, needs: .byContent, IntentionHandlers.check),
        .get("/v1/connect/intentions/exact", of: .intention, needs: .byContent, IntentionHandlers.exact).viewed { _ in
            .intentions
        },
        .put("/v1/connect/intentions/exact", of: .intention, needs: .byContent, IntentionHandlers.putExact),
        .delete("/v1/connect/intentions/exact", of: .intention, needs: .byContent, IntentionHandlers.deleteExact),
        .get("/v1/connect/intentions/*", of: .intention, needs: .byContent, IntentionHandlers.byID),
        .put("/v1/connect/intentions/*", of: .intention, needs: .byContent, IntentionHandlers.update),
        .delete("/v1/connect/intentions/*", of: .intention, needs: .byContent, IntentionHandlers.delete),

        .get("/v1/discovery-chain/*", of: .service, needs: .named(.read, .service), DiscoveryChainHandlers.chain)
            .viewed { _ in .meshPolicy },
        .post("/v1/discovery-chain/*", of: .service, needs: .named(.read, .service), DiscoveryChainHandlers.chain)
            .viewed { _ in .meshPolicy },

        .get("/v1/catalog/connect/*", of: .service, needs: .byContent, MeshCatalogHandlers.instances)
            .viewed(ViewTopic.meshService),
        .get(
            "/v1/catalog/gateway-services/*", of: .service, needs: .named(.read, .service), MeshCatalogHandlers.services
        ),
        .get("/v1/health/connect/*", of: .service, needs: .named(.read, .service), MeshCatalogHandlers.health)
            .viewed(ViewTopic.meshService),
        .get("/v1/health/ingress/*", of: .service, needs: .named(.read, .service), MeshCatalogHandlers.gateways),
    ]
}
