import AccessPolicy
import ClusterAPI
import HTTPAPI
import LocalAgent

/// The routes of a node for itself, its services and its checks, and the events that reach it.
public struct AgentRoutes {
    private let node: AgentHandlers
    private let accessStatus: AccessStatusHandlers
    private let metrics: MetricsHandlers
    private let process: ProcessHandlers
    private let services: AgentServiceHandlers
    private let checks: AgentCheckHandlers
    private let events: EventHandlers

    public init(agent: any LocalAgentAPI, process: any ProcessAPI) {
        self.node = AgentHandlers(agent: agent)
        self.accessStatus = AccessStatusHandlers(agent: agent)
        self.metrics = MetricsHandlers(agent: agent)
        self.process = ProcessHandlers(process: process)
        self.services = AgentServiceHandlers(agent: agent)
        self.checks = AgentCheckHandlers(agent: agent)
        self.events = EventHandlers(agent: agent)
    }

    public var all: [Route] {
        [self.nodeRoutes, self.serviceRoutes, self.checkRoutes, self.eventRoutes].flatMap { $0 }
    }

    private var nodeRoutes: [Route] {
        [
            Route(
                .get, "/v1/agent/self", self.node.description, of: .agent, takes: .anyDatacenter,
                needs: .here(.read, .agent),
                answeredBy: .thisNode),
            Route(
                .get, "/v1/agent/top", TopHandlers.top, of: .agent, selects: ["limit"], needs: .here(.read, .agent),
                answeredBy: .thisNode),
            Route(.get, "/v1/agent/ready", self.process.ready, of: .status, needs: .free, answeredBy: .thisNode),
            Route(
                .get, "/v1/agent/version", self.node.version, of: .agent, takes: .anyDatacenter, needs: .free,
                answeredBy: .thisNode),
            Route(
                .get, "/v1/agent/members", self.node.members, of: .agent, takes: .filter, selects: ["segment"],
                needs: .byContent,
                lists: .all(.node),
                answeredBy: .serverOfAgent, traits: .sharesCalls),
            Route(
                .get, "/v1/agent/metrics", self.metrics.metrics, of: .agent, needs: .here(.read, .agent),
                answeredBy: .thisNode),
            Route(
                .get, "/v1/agent/metrics/stream", self.metrics.stream, of: .agent, needs: .here(.read, .agent),
                answeredBy: .thisNode),
            Route(
                .get, "/v1/agent/monitor", self.process.monitor, of: .agent, needs: .here(.read, .agent),
                answeredBy: .thisNode),
            Route(
                .get, "/v1/agent/host", self.process.host, of: .agent, needs: .single(.read, .operator),
                answeredBy: .thisNode),
            Route(
                .put, "/v1/agent/join/*", self.node.join, of: .agent, needs: .here(.write, .agent),
                answeredBy: .thisNode, traits: .settingsInPath),
            Route(
                .put, "/v1/agent/leave", self.node.leave, of: .agent, needs: .here(.write, .agent),
                answeredBy: .thisNode),
            Route(
                .put, "/v1/agent/force-leave/*", self.node.forceLeave, of: .agent, needs: .single(.write, .operator),
                answeredBy: .serverOfAgent),
            Route(
                .put, "/v1/agent/token/*", AgentTokenHandlers.set, of: .agent, needs: .here(.write, .agent),
                answeredBy: .thisNode),
            Route(
                .put, "/v1/agent/reload", self.node.reload, of: .agent, needs: .here(.write, .agent),
                answeredBy: .thisNode),
            Route(
                .put, "/v1/agent/maintenance", self.node.nodeMaintenance, of: .agent, needs: .here(.write, .node),
                answeredBy: .thisNode),
            Route(
                .get, "/v1/internal/acl/agent", self.accessStatus.status, of: .agent, needs: .here(.read, .agent),
                answeredBy: .thisNode, audit: .internalCall),
        ]
    }

    private var serviceRoutes: [Route] {
        [
            Route(
                .get, "/v1/agent/services", self.services.list, of: .agent, takes: .filter, needs: .byContent,
                lists: .all(.service),
                answeredBy: .thisNode),
            Route(
                .get, "/v1/agent/service/*", self.services.one, of: .agent, needs: .byContent, answeredBy: .thisNode),
            Route(
                .put, "/v1/agent/service/register", self.services.register, of: .agent, needs: .byContent,
                answeredBy: .thisNode),
            Route(
                .put, "/v1/agent/service/deregister/*", self.services.deregister, of: .agent, needs: .byContent,
                answeredBy: .thisNode),
            Route(
                .put, "/v1/agent/service/maintenance/*", self.services.maintenance, of: .agent, needs: .byContent,
                answeredBy: .thisNode),
            Route(
                .get, "/v1/agent/health/service/id/*", self.services.healthByID, of: .agent, needs: .byContent,
                answeredBy: .thisNode),
            Route(
                .get, "/v1/agent/health/service/name/*", self.services.healthByName, of: .agent,
                needs: .named(.read, .service), answeredBy: .thisNode),
            Route(.put, "/v1/catalog/remove", InstanceRemoval.answer, of: .service, needs: .byContent),
            Route(
                .put, NodePath.removals, InstanceRemoval.exchange, of: .status, needs: .agents,
                answeredBy: .thisNodeAlsoForAgents, audit: .internalCall),
        ]
    }

    private var checkRoutes: [Route] {
        [
            Route(
                .get, "/v1/agent/checks", self.checks.list, of: .agent, takes: .filter, needs: .byContent,
                lists: .localChecks,
                answeredBy: .thisNode),
            Route(
                .put, "/v1/agent/check/register", self.checks.register, of: .agent, needs: .byContent,
                answeredBy: .thisNode),
            Route(
                .put, "/v1/agent/check/deregister/*", self.checks.deregister, of: .agent, needs: .byContent,
                answeredBy: .thisNode),
            Route(
                .put, "/v1/agent/check/pass/*", self.checks.pass, of: .agent, needs: .byContent,
                answeredBy: .thisNode, audit: .routine, traits: .small),
            Route(
                .put, "/v1/agent/check/warn/*", self.checks.warn, of: .agent, needs: .byContent,
                answeredBy: .thisNode, audit: .routine, traits: .small),
            Route(
                .put, "/v1/agent/check/fail/*", self.checks.fail, of: .agent, needs: .byContent,
                answeredBy: .thisNode, audit: .routine, traits: .small),
            Route(
                .put, "/v1/agent/check/update/*", self.checks.update, of: .agent, needs: .byContent,
                answeredBy: .thisNode, audit: .routine, traits: .small),
        ]
    }

    private var eventRoutes: [Route] {
        [
            Route(
                .put, "/v1/event/fire/*", self.events.fire, of: .event, takes: .tag, selects: ["node", "service"],
                needs: .named(.write, .event),
                retry: .numbered),
            Route(
                .get, NodePath.events, self.events.everywhere, of: .event, needs: .byContent, lists: .events,
                audit: .internalCall, traits: [.repeatsBodies, .sharesCalls, .small]),
            Route(
                .get, "/v1/event/list", self.events.list, of: .event, selects: ["name"], needs: .byContent,
                lists: .events,
                answeredBy: .thisNode, traits: .small),
        ]
    }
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
