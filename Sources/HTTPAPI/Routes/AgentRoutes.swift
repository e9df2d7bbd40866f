import AccessPolicy

/// The routes of a node for itself, its services and its checks, and the events that reach it.
enum AgentRoutes {
    static let all = node + services + checks + events

    private static let node: [Route] = [
        Route(
            .get, "/v1/agent/self", AgentHandlers.description, of: .agent, needs: .here(.read, .agent),
            answeredBy: .thisNode),
        Route(.get, "/v1/agent/version", AgentHandlers.version, of: .agent, needs: .free, answeredBy: .thisNode),
        Route(
            .get, "/v1/agent/members", AgentHandlers.members, of: .agent, needs: .byContent, lists: .all(.node),
            answeredBy: .serverOfAgent),
        Route(
            .get, "/v1/agent/metrics", MetricsHandlers.metrics, of: .agent, needs: .here(.read, .agent),
            answeredBy: .thisNode),
        Route(
            .get, "/v1/agent/metrics/stream", MetricsHandlers.stream, of: .agent, needs: .here(.read, .agent),
            answeredBy: .thisNode),
        Route(
            .get, "/v1/agent/monitor", ProcessHandlers.monitor, of: .agent, needs: .here(.read, .agent),
            answeredBy: .thisNode),
        Route(
            .get, "/v1/agent/host", ProcessHandlers.host, of: .agent, needs: .single(.read, .operator),
            answeredBy: .thisNode),
        Route(
            .put, "/v1/agent/join/*", AgentHandlers.join, of: .agent, needs: .here(.write, .agent),
            answeredBy: .thisNode, traits: .settingsInPath),
        Route(
            .put, "/v1/agent/leave", AgentHandlers.leave, of: .agent, needs: .here(.write, .agent),
            answeredBy: .thisNode),
        Route(
            .put, "/v1/agent/force-leave/*", AgentHandlers.forceLeave, of: .agent, needs: .single(.write, .operator),
            answeredBy: .serverOfAgent),
        Route(
            .put, "/v1/agent/token/*", AgentTokenHandlers.set, of: .agent, needs: .here(.write, .agent),
            answeredBy: .thisNode),
        Route(
            .put, "/v1/agent/reload", AgentHandlers.reload, of: .agent, needs: .here(.write, .agent),
            answeredBy: .thisNode),
        Route(
            .put, "/v1/agent/maintenance", AgentHandlers.nodeMaintenance, of: .agent, needs: .here(.write, .node),
            answeredBy: .thisNode),
    ]

    private static let services: [Route] = [
        Route(
            .get, "/v1/agent/services", AgentServiceHandlers.list, of: .agent, needs: .byContent, lists: .all(.service),
            answeredBy: .thisNode),
        Route(
            .get, "/v1/agent/service/*", AgentServiceHandlers.one, of: .agent, needs: .byContent, answeredBy: .thisNode),
        Route(
            .put, "/v1/agent/service/register", AgentServiceHandlers.register, of: .agent, needs: .byContent,
            answeredBy: .thisNode),
        Route(
            .put, "/v1/agent/service/deregister/*", AgentServiceHandlers.deregister, of: .agent, needs: .byContent,
            answeredBy: .thisNode),
        Route(
            .put, "/v1/agent/service/maintenance/*", AgentServiceHandlers.maintenance, of: .agent, needs: .byContent,
            answeredBy: .thisNode),
        Route(
            .get, "/v1/agent/health/service/id/*", AgentServiceHandlers.healthByID, of: .agent, needs: .byContent,
            answeredBy: .thisNode),
        Route(
            .get, "/v1/agent/health/service/name/*", AgentServiceHandlers.healthByName, of: .agent,
            needs: .named(.read, .service), answeredBy: .thisNode),
    ]

    private static let checks: [Route] = [
        Route(
            .get, "/v1/agent/checks", AgentCheckHandlers.list, of: .agent, needs: .byContent, lists: .localChecks,
            answeredBy: .thisNode),
        Route(
            .put, "/v1/agent/check/register", AgentCheckHandlers.register, of: .agent, needs: .byContent,
            answeredBy: .thisNode),
        Route(
            .put, "/v1/agent/check/deregister/*", AgentCheckHandlers.deregister, of: .agent, needs: .byContent,
            answeredBy: .thisNode),
        Route(
            .put, "/v1/agent/check/pass/*", AgentCheckHandlers.pass, of: .agent, needs: .byContent,
            answeredBy: .thisNode, audit: .routine),
        Route(
            .put, "/v1/agent/check/warn/*", AgentCheckHandlers.warn, of: .agent, needs: .byContent,
            answeredBy: .thisNode, audit: .routine),
        Route(
            .put, "/v1/agent/check/fail/*", AgentCheckHandlers.fail, of: .agent, needs: .byContent,
            answeredBy: .thisNode, audit: .routine),
        Route(
            .put, "/v1/agent/check/update/*", AgentCheckHandlers.update, of: .agent, needs: .byContent,
            answeredBy: .thisNode, audit: .routine),
    ]

    private static let events: [Route] = [
        Route(
            .put, "/v1/event/fire/*", EventHandlers.fire, of: .event, needs: .named(.write, .event), retry: .numbered),
        Route(
            .get, "/v1/internal/events", EventHandlers.everywhere, of: .event, needs: .byContent, lists: .events,
            audit: .internalCall),
        Route(
            .get, "/v1/event/list", EventHandlers.list, of: .event, needs: .byContent, lists: .events,
            answeredBy: .thisNode),
    ]
}

extension ListedRights {
    fileprivate static let localChecks = ListedRights { api, _ in
        [.init(.read, .service, .all), .read(.node, api.cluster.identity.nodeName)]
    }

    fileprivate static let events = ListedRights { _, request in
        let name = request.query["name"]
        return [name.isEmpty ? .init(.read, .event, .all) : .read(.event, name)]
    }
}
