import Registry

extension RouteTable {
    static let consul = RouteTable(
        cluster: ofCluster + policy + authority + accessLists, local: ofAgent + agentConnect)

    /// Servers answer these. A client agent forwards them.
    private static let ofCluster: [Route] = [
        .get("/v1/kv/*", of: .key, needs: .byContent, KVHandlers.get).onLoop(KVHandlers.get).viewed(ViewTopic.keys),
        .put("/v1/kv/*", of: .key, needs: .byContent, KVHandlers.put).onLoop(KVHandlers.put),
        .delete("/v1/kv/*", of: .key, needs: .byContent, KVHandlers.delete).onLoop(KVHandlers.delete),
        .put("/v1/txn", of: .key, needs: .byContent, TxnHandlers.run),

        .put("/v1/session/create", of: .session, needs: .byContent, SessionHandlers.create),
        .put("/v1/session/destroy/*", of: .session, needs: .byContent, SessionHandlers.destroy),
        .put("/v1/session/renew/*", of: .session, needs: .byContent, SessionHandlers.renew),
        .get("/v1/session/info/*", of: .session, needs: .byContent, SessionHandlers.info),
        .get("/v1/session/node/*", of: .session, needs: .byContent, SessionHandlers.onNode),
        .get("/v1/session/list", of: .session, needs: .byContent, SessionHandlers.list),

        .get("/v1/query", of: .query, needs: .byContent, QueryHandlers.list),
        .post("/v1/query", of: .query, needs: .byContent, QueryHandlers.create),
        .get("/v1/query/*", of: .query, needs: .byContent, QueryHandlers.read),
        .put("/v1/query/*", of: .query, needs: .byContent, QueryHandlers.update),
        .delete("/v1/query/*", of: .query, needs: .byContent, QueryHandlers.delete),

        .get("/v1/status/leader", of: .status, needs: .free, StatusHandlers.leader),
        .get("/v1/status/peers", of: .status, needs: .free, StatusHandlers.peers),

        .put("/v1/catalog/register", of: .node, needs: .byContent, CatalogHandlers.register),
        .put("/v1/catalog/deregister", of: .node, needs: .byContent, CatalogHandlers.deregister),
        .get("/v1/catalog/nodes", of: .node, needs: .byContent, CatalogHandlers.nodes).viewed { _ in .nodes },
        .get("/v1/catalog/services", of: .service, needs: .byContent, CatalogHandlers.services).viewed { _ in .services
        },
        .get("/v1/catalog/service/*", of: .service, needs: .byContent, CatalogHandlers.service).viewed(
            ViewTopic.service),
        .get("/v1/catalog/node/*", of: .node, needs: .byContent, CatalogHandlers.node).viewed(ViewTopic.node),
        .get("/v1/catalog/node-services/*", of: .node, needs: .byContent, CatalogHandlers.nodeServices).viewed(
            ViewTopic.node),

        .get("/v1/health/nodes", of: .node, needs: .byContent, HealthHandlers.nodes),
        .get("/v1/health/overview", of: .service, needs: .byContent, HealthHandlers.overview),
        .get("/v1/health/service/*", of: .service, needs: .byContent, HealthHandlers.service).viewed(ViewTopic.service),
        .get("/v1/health/node/*", of: .node, needs: .byContent, HealthHandlers.node).viewed(ViewTopic.node),
        .get("/v1/health/checks/*", of: .service, needs: .byContent, HealthHandlers.checks).viewed(ViewTopic.service),
        .get("/v1/health/state/*", of: .node, needs: .byContent, HealthHandlers.state).viewed(ViewTopic.checks),

        .put("/v1/event/fire/*", of: .event, needs: .named(.write, .event), EventHandlers.fire),
        .get("/v1/internal/events", of: .event, needs: .byContent, EventHandlers.everywhere),

        .get("/v1/coordinate/datacenters", of: .status, needs: .free, CoordinateHandlers.datacenters),
        .get("/v1/coordinate/nodes", of: .node, needs: .byContent, CoordinateHandlers.nodes),
        .get("/v1/coordinate/node/*", of: .node, needs: .named(.read, .node), CoordinateHandlers.node),
        .put("/v1/coordinate/update", of: .node, needs: .byContent, CoordinateHandlers.update),

        .get(
            "/v1/operator/raft/configuration", of: .operator, needs: .single(.read, .operator),
            OperatorHandlers.raftConfiguration),
        .delete(
            "/v1/operator/raft/peer", of: .operator, needs: .single(.write, .operator), OperatorHandlers.removePeer),
        .post(
            "/v1/operator/raft/transfer-leader", of: .operator, needs: .single(.write, .operator),
            OperatorHandlers.transferLeader),
        .put(
            "/v1/operator/raft/transfer-leader", of: .operator, needs: .single(.write, .operator),
            OperatorHandlers.transferLeader),
        .get(
            "/v1/operator/autopilot/health", of: .operator, needs: .single(.read, .operator),
            ServerHealthHandlers.health),
        .get(
            "/v1/operator/autopilot/state", of: .operator, needs: .single(.read, .operator), ServerHealthHandlers.state),
        .get(
            "/v1/operator/autopilot/configuration", of: .operator, needs: .single(.read, .operator),
            AutopilotHandlers.configuration),
        .put(
            "/v1/operator/autopilot/configuration", of: .operator, needs: .single(.write, .operator),
            AutopilotHandlers.configure),
        .get("/v1/operator/keyring", of: .operator, needs: .single(.read, .keyring), AutopilotHandlers.keyring),
        .post("/v1/operator/keyring", of: .operator, needs: .single(.write, .keyring), AutopilotHandlers.keyring),
        .put("/v1/operator/keyring", of: .operator, needs: .single(.write, .keyring), AutopilotHandlers.keyring),
        .delete("/v1/operator/keyring", of: .operator, needs: .single(.write, .keyring), AutopilotHandlers.keyring),
        .get("/v1/operator/journal", of: .operator, needs: .byContent, JournalHandlers.list),
        .get("/v1/operator/servers", of: .operator, needs: .single(.read, .operator), ServersHandlers.all),
        .get("/v1/operator/usage", of: .operator, needs: .single(.read, .operator), AutopilotHandlers.usage),

        .get("/v1/internal/traffic", of: .service, needs: .byContent, TrafficHandlers.list),
        .get("/v1/internal/server", of: .operator, needs: .single(.read, .operator), ServersHandlers.one),
        .get("/v1/internal/ui/keys/*", of: .key, needs: .byContent, UIHandlers.keys),
        .get("/v1/internal/ui/nodes", of: .node, needs: .byContent, UIHandlers.nodes),
        .get("/v1/internal/ui/node/*", of: .node, needs: .byContent, UIHandlers.node),
        .get("/v1/internal/ui/services", of: .service, needs: .byContent, UIHandlers.services),
        .get(
            "/v1/internal/ui/gateway-services-nodes/*", of: .service, needs: .named(.read, .service),
            UIHandlers.gatewayServices),
        .get(
            "/v1/internal/ui/certificates/*", of: .service, needs: .named(.read, .service), IssuedCertificates.list),
        .get(
            "/v1/internal/ui/service-topology/*", of: .service, needs: .named(.read, .service), UIHandlers.topology),

        .get("/v1/internal/acl/caller", of: .status, needs: .byContent, CallerHandlers.caller),
        .get("/v1/internal/acl/index", of: .status, needs: .free, CallerHandlers.index),
        .get("/v1/internal/acl/dry-run", of: .status, needs: .byContent, AccessUseHandlers.dryRun),
        .get("/v1/internal/acl/unused", of: .status, needs: .byContent, AccessUseHandlers.unused),
        .get("/v1/internal/acl/uses", of: .status, needs: .byContent, AccessUseHandlers.own),

        .get("/v1/snapshot", of: .operator, needs: .single(.write, .acl), SnapshotHandlers.save),
        .put("/v1/snapshot", of: .operator, needs: .single(.write, .acl), SnapshotHandlers.restore),
    ]

    /// The process that gets the request answers these.
    private static let ofAgent: [Route] = [
        .get("/", of: .status, needs: .free, StatusHandlers.root),
        .get("/v1/catalog/datacenters", of: .status, needs: .free, CatalogHandlers.datacenters),

        .get("/v1/agent/self", of: .agent, needs: .here(.read, .agent), AgentHandlers.description),
        .get("/v1/agent/version", of: .agent, needs: .free, AgentHandlers.version),
        .get("/v1/agent/members", of: .agent, needs: .byContent, AgentHandlers.members).passedOn,
        .get("/v1/agent/metrics", of: .agent, needs: .here(.read, .agent), MetricsHandlers.metrics),
        .get("/v1/agent/metrics/stream", of: .agent, needs: .here(.read, .agent), MetricsHandlers.stream),
        .get("/v1/agent/monitor", of: .agent, needs: .here(.read, .agent), ProcessHandlers.monitor),
        .get("/v1/agent/host", of: .operator, needs: .single(.read, .operator), ProcessHandlers.host),
        .put("/v1/agent/join/*", of: .agent, needs: .here(.write, .agent), AgentHandlers.join),
        .put("/v1/agent/leave", of: .agent, needs: .here(.write, .agent), AgentHandlers.leave),
        .put("/v1/agent/force-leave/*", of: .agent, needs: .single(.write, .operator), AgentHandlers.forceLeave)
            .passedOn,
        .put("/v1/agent/token/*", of: .agent, needs: .here(.write, .agent), AgentTokenHandlers.set),
        .put("/v1/agent/reload", of: .agent, needs: .here(.write, .agent), AgentHandlers.reload),
        .put("/v1/agent/maintenance", of: .agent, needs: .here(.write, .node), AgentHandlers.nodeMaintenance),
        .get("/v1/agent/connect/proxies", of: .agent, needs: .byContent, ProxyHandlers.list),
        .get("/v1/internal/ui/metrics-proxy/*", of: .service, needs: .byContent, UIHandlers.metrics),

        .get("/v1/agent/services", of: .agent, needs: .byContent, AgentServiceHandlers.list),
        .get("/v1/agent/service/*", of: .service, needs: .byContent, AgentServiceHandlers.one),
        .put("/v1/agent/service/register", of: .service, needs: .byContent, AgentServiceHandlers.register),
        .put("/v1/agent/service/deregister/*", of: .service, needs: .byContent, AgentServiceHandlers.deregister),
        .put("/v1/agent/service/maintenance/*", of: .service, needs: .byContent, AgentServiceHandlers.maintenance),
        .get("/v1/agent/health/service/id/*", of: .service, needs: .byContent, AgentServiceHandlers.healthByID),
        .get(
            "/v1/agent/health/service/name/*", of: .service, needs: .named(.read, .service),
            AgentServiceHandlers.healthByName),

        .get("/v1/event/list", of: .event, needs: .byContent, EventHandlers.list),

        .get("/v1/internal/acl/agent", of: .agent, needs: .here(.read, .agent), AccessStatusHandlers.status),
        .put("/v1/internal/acl/uses", of: .status, needs: .agents, AccessUseHandlers.report).openToAgents,
        .put("/v1/internal/acl/outdated", of: .status, needs: .agents, CallerHandlers.outdated).openToAgents,

        .put("/v1/internal/traffic", of: .status, needs: .agents, TrafficHandlers.report).openToAgents,

        .get("/v1/internal/debug/log", of: .operator, needs: .single(.read, .operator), DebugHandlers.log),
        .get("/v1/internal/debug/snapshot", of: .operator, needs: .single(.read, .operator), DebugHandlers.snapshots),

        .get("/v1/agent/checks", of: .agent, needs: .byContent, AgentCheckHandlers.list),
        .put("/v1/agent/check/register", of: .agent, needs: .byContent, AgentCheckHandlers.register),
        .put("/v1/agent/check/deregister/*", of: .agent, needs: .byContent, AgentCheckHandlers.deregister),
        .put("/v1/agent/check/pass/*", of: .agent, needs: .byContent, AgentCheckHandlers.pass),
        .put("/v1/agent/check/warn/*", of: .agent, needs: .byContent, AgentCheckHandlers.warn),
        .put("/v1/agent/check/fail/*", of: .agent, needs: .byContent, AgentCheckHandlers.fail),
        .put("/v1/agent/check/update/*", of: .agent, needs: .byContent, AgentCheckHandlers.update),
    ]
}
