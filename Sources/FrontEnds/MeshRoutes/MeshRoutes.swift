import AccessPolicy
import ClusterAPI
import HTTPAPI
import LocalAgent
import MeshPolicy
import Registry

/// The routes of the service mesh: config entries, intentions, certificates, proxies and calls.
public struct MeshRoutes {
    private let chains: DiscoveryChainHandlers
    private let authority: AuthorityHandlers
    private let trust: TrustHandlers
    private let issued: IssuedCertificates
    private let connect: AgentConnectHandlers
    private let proxies: ProxyHandlers
    private let calls: CallHandlers
    private let agent: any LocalAgentAPI
    private let arrival: ArrivalHandlers

    public init(agent: any LocalAgentAPI, mesh: any MeshAPI) {
        self.chains = DiscoveryChainHandlers(mesh: mesh)
        self.authority = AuthorityHandlers(mesh: mesh)
        self.trust = TrustHandlers(mesh: mesh)
        self.issued = IssuedCertificates(mesh: mesh)
        self.connect = AgentConnectHandlers(agent: agent, mesh: mesh)
        self.proxies = ProxyHandlers(agent: agent, mesh: mesh, builtIn: self.connect.builtIn)
        (self.calls, self.agent) = (CallHandlers(mesh: mesh), agent)
        self.arrival = ArrivalHandlers(mesh: mesh)
    }

    public var all: [Route] {
        [self.policyRoutes, self.certificateRoutes, self.proxyRoutes, self.callRoutes].flatMap { $0 }
    }

    private var policyRoutes: [Route] {
        [
            Route(.put, "/v1/config", ConfigHandlers.write, of: .config, takes: [.cas, .dryRun], needs: .byContent),
            Route(
                .get, "/v1/config/*", ConfigHandlers.read, of: .config, takes: .filter, needs: .byContent,
                lists: .configEntries,
                view: ViewTopic.configEntries),
            Route(.delete, "/v1/config/*", ConfigHandlers.delete, of: .config, takes: .cas, needs: .byContent),
            Route(
                .get, "/v1/connect/intentions", IntentionHandlers.list, of: .intention, takes: .filter,
                needs: .byContent,
                lists: .all(.intention), view: { _ in .intentions }),
            Route(
                .post, "/v1/connect/intentions", IntentionHandlers.create, of: .intention, needs: .byContent,
                traits: .sharedWrite),
            Route(
                .get, "/v1/connect/intentions/match", IntentionHandlers.match, of: .intention, selects: ["by", "name"],
                needs: .byContent,
                view: { _ in .intentions }),
            Route(
                .get, "/v1/connect/intentions/check", IntentionHandlers.check, of: .intention,
                selects: ["destination", "source"], needs: .byContent),
            Route(
                .get, "/v1/connect/intentions/exact", IntentionHandlers.exact, of: .intention,
                selects: ["destination", "source"], needs: .byContent,
                view: { _ in .intentions }),
            Route(
                .put, "/v1/connect/intentions/exact", IntentionHandlers.putExact, of: .intention,
                selects: ["destination", "source"], needs: .byContent,
                traits: .sharedWrite),
            Route(
                .delete, "/v1/connect/intentions/exact", IntentionHandlers.deleteExact, of: .intention,
                selects: ["destination", "source"], needs: .byContent, traits: .sharedWrite),
            Route(.get, "/v1/connect/intentions/*", IntentionHandlers.byID, of: .intention, needs: .byContent),
            Route(
                .put, "/v1/connect/intentions/*", IntentionHandlers.update, of: .intention, needs: .byContent,
                traits: .sharedWrite),
            Route(
                .delete, "/v1/connect/intentions/*", IntentionHandlers.delete, of: .intention, needs: .byContent,
                traits: .sharedWrite),
            Route(
                .get, "/v1/discovery-chain/*", self.chains.chain, of: .service, needs: .named(.read, .service),
                traits: .acceptsCached, view: { _ in .meshPolicy }),
            Route(
                .post, "/v1/discovery-chain/*", self.chains.chain, of: .service, needs: .named(.read, .service),
                audit: .read, traits: [.acceptsCached, .blocksWithBody], view: { _ in .meshPolicy }),
        ]
    }

    private var certificateRoutes: [Route] {
        [
            Route(
                .get, "/v1/internal/ui/certificates/*", self.issued.list, of: .service,
                needs: .named(.read, .service), audit: .internalCall),
            Route(.get, "/v1/connect/ca/roots", self.authority.roots, of: .status, needs: .free),
            Route(.get, "/v1/connect/ca/status", self.authority.status, of: .status, needs: .byContent),
            // A secondary does not know the provider. If its answer were written back, that would replace the root.
            Route(
                .get, "/v1/connect/ca/configuration", self.authority.configuration, of: .operator,
                needs: .single(.read, .operator), traits: .sharedWrite),
            Route(
                .put, "/v1/connect/ca/configuration", self.authority.configure, of: .operator,
                needs: .single(.write, .operator), traits: .sharedWrite),
            Route(
                .put, "/v1/connect/ca/rotate", self.trust.rotate, of: .operator, needs: .single(.write, .operator),
                traits: .sharedWrite),
            Route(
                .get, "/v1/connect/ca/old-roots", self.trust.oldRoots, of: .operator, needs: .single(.read, .operator)),
            Route(
                .delete, "/v1/connect/ca/old-roots", self.trust.removeOldRoots, of: .operator,
                needs: .single(.write, .operator), traits: .sharedWrite),
            Route(
                .get, NodePath.signedLeaves, self.trust.signed, of: .status, needs: .agents,
                answeredBy: .thisNodeAlsoForAgents, audit: .internalCall),
            Route(
                .get, NodePath.meshRoots, self.authority.rootsForAgents, of: .status, needs: .free,
                audit: .internalCall),
            Route(
                .put, NodePath.meshSigning, self.authority.sign, of: .service, needs: .agents,
                answeredBy: .thisNodeAlsoForAgents, audit: .internalCall),
            Route(
                .put, NodePath.gatewayCertificate, GatewayCertificates.read, of: .service, needs: .agents,
                answeredBy: .thisNodeAlsoForAgents, audit: .internalCall),
        ]
    }

    private var callRoutes: [Route] {
        let ofProxy: Route.Handler = { [calls, agent] _, request throws(APIError) in
            try await calls.reportOfProxy(request, agent)
        }
        return [
            Route(
                .get, "/v1/connect/calls", self.calls.list, of: .service, selects: ["destination", "since", "source"],
                needs: .byContent, lists: .all(.service)),
            Route(
                .post, "/v1/connect/calls/plan", self.calls.plan, of: .intention, selects: ["since"], needs: .byContent,
                audit: .read,
                retry: .read),
            Route(
                .get, "/v1/internal/traffic", self.calls.traffic, of: .service, selects: ["since"], needs: .byContent,
                lists: .all(.service),
                audit: .internalCall),
            Route(
                .post, "/v1/agent/connect/calls/*", ofProxy, of: .service, needs: .named(.write, .service),
                answeredBy: .thisNode, audit: .read),
            Route(
                .put, NodePath.calls, self.calls.report, of: .status, needs: .agents,
                answeredBy: .thisNodeAlsoForAgents, audit: .internalCall),
            Route(
                .post, NodePath.calls, self.calls.answerServer, of: .status, needs: .agents,
                answeredBy: .thisNodeAlsoForAgents, audit: .internalCall),
        ]
    }

    private var proxyRoutes: [Route] {
        [
            Route(
                .get, "/v1/agent/connect/proxies", self.proxies.list, of: .agent, needs: .byContent,
                lists: .all(.service),
                answeredBy: .thisNode),
            Route(
                .get, "/v1/connect/outdated-proxies", self.arrival.outdated, of: .service, selects: ["destination"],
                needs: .byContent,
                audit: .internalCall),
            Route(
                .get, NodePath.heldIntentions, self.arrival.reports, of: .status, needs: .agents,
                answeredBy: .thisNodeAlsoForAgents, audit: .internalCall),
            Route(
                .put, NodePath.heldIntentions, self.arrival.record, of: .status, needs: .agents,
                answeredBy: .thisNodeAlsoForAgents, audit: .internalCall),
            Route(
                .get, "/v1/agent/connect/ca/roots", self.connect.roots, of: .status, takes: .anyDatacenter,
                needs: .free,
                answeredBy: .thisNode),
            Route(
                .get, "/v1/agent/connect/ca/leaf/*", self.connect.leaf, of: .service, takes: .anyDatacenter,
                needs: .named(.write, .service), answeredBy: .thisNode),
            Route(
                .get, "/v1/agent/connect/xds", self.connect.xds, of: .agent, needs: .byContent, lists: .thisNode,
                answeredBy: .thisNode),
            Route(
                .post, "/v1/agent/connect/authorize", self.connect.authorize, of: .service, needs: .byContent,
                answeredBy: .thisNode, audit: .read),
            Route(
                .get, "/v1/agent/connect/rules/*", self.connect.rules, of: .service,
                needs: .named(.write, .service), answeredBy: .thisNode),
            Route(
                .post, "/v1/internal/connect/rules/*", self.connect.rulesByKey, of: .service, needs: .free,
                answeredBy: .thisNode, audit: .read, traits: .blocksWithBody),
            Route(
                .get, "/v1/agent/metrics/certificates", self.connect.certificates, of: .agent,
                needs: .here(.read, .agent), answeredBy: .thisNode),
        ]
    }
}

extension ListedRights {
    fileprivate static let thisNode = ListedRights { api, _ in [.read(.node, api.cluster.identity.nodeName)] }
    fileprivate static let configEntries = ListedRights { ConfigHandlers.listed($1) }
}
