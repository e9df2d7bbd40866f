import AccessPolicy
import ClusterAPI
import MeshPolicy
import Registry
import Units

/// The rights that a caller needs to get the whole answer of a route that leaves out what the caller may not see. The
/// record notes them once for each request, instead of once for each row.
enum ListedRights {
    typealias Find = @Sendable (HTTPAPI, APIRequest) -> [AccessQuestion]

    /// By the pattern of the route. All of these are reads.
    static let byPattern: [String: Find] = sessions.merging(catalog) { $1 }.merging(others) { $1 }

    private static func all(_ resources: AccessResource...) -> Find {
        let questions = resources.map { AccessQuestion(.read, $0, .all) }
        return { _, _ in questions }
    }

    private static let sessions: [String: Find] = [
        "/v1/session/list": all(.session),
        "/v1/session/node/*": { [.read(.session, $1.restText)] },
        "/v1/session/info/*": { api, request in
            guard let session = api.newestState?.session(request.restText).value else { return [] }
            return [.read(.session, session.node)]
        },
    ]

    /// The instances of one service may be on any node.
    private static let instances: Find = { [.read(.service, $1.restText), .init(.read, .node, .all)] }

    /// Besides the service itself, its proxies or gateways.
    private static func instances(_ find: @escaping @Sendable (Registry, String) -> [ServiceHealth]) -> Find {
        { api, request in
            let found = api.newestState.map { find($0, request.restText) } ?? []
            return self.instances(api, request) + Set(found.map(\.service.name)).map { .read(.service, $0) }
        }
    }

    private static let onNode: Find = { [.read(.node, $1.restText), .init(.read, .service, .all)] }

    private static let catalog: [String: Find] = [
        "/v1/catalog/nodes": all(.node),
        "/v1/catalog/services": all(.service),
        "/v1/catalog/service/*": instances,
        "/v1/health/service/*": instances,
        "/v1/health/checks/*": instances,
        "/v1/catalog/connect/*": instances { $0.meshEndpoints(of: $1).value },
        "/v1/health/connect/*": instances { $0.meshEndpoints(of: $1).value },
        "/v1/health/ingress/*": instances { $0.health(ofGatewaysTo: $1).value },
        "/v1/catalog/gateway-services/*": all(.service),
        "/v1/catalog/node/*": onNode,
        "/v1/catalog/node-services/*": onNode,
        "/v1/health/node/*": onNode,
        "/v1/health/state/*": all(.node, .service),
        "/v1/health/nodes": all(.node, .service),
        "/v1/health/overview": all(.node, .service),
        "/v1/coordinate/nodes": all(.node),
        "/v1/internal/ui/nodes": all(.node, .service),
        "/v1/internal/ui/node/*": onNode,
        "/v1/internal/ui/services": all(.node, .service),
        "/v1/internal/ui/service-topology/*": all(.node, .service),
        "/v1/internal/ui/gateway-services-nodes/*": all(.node, .service),
    ]

    private static let others: [String: Find] = [
        "/v1/agent/members": all(.node),
        "/v1/agent/services": all(.service),
        "/v1/agent/checks": { api, _ in [.init(.read, .service, .all), .read(.node, api.cluster.identity.nodeName)] },
        "/v1/agent/connect/proxies": all(.service),
        "/v1/agent/connect/xds": { api, _ in [.read(.node, api.cluster.identity.nodeName)] },
        "/v1/internal/traffic": all(.service),
        "/v1/event/list": events,
        "/v1/internal/events": events,
        "/v1/internal/ui/keys/*": { [.init(.read, .key, .beneath(ByteKey(Array($1.rest))))] },
        "/v1/query": all(.query),
        "/v1/connect/intentions": all(.intention),
        "/v1/config/*": { ConfigHandlers.listed($1) },
        "/v1/operator/journal": { JournalHandlers.listed($1) },
    ]

    private static let events: Find = { _, request in
        let name = request.query.first("name") ?? ""
        return [name.isEmpty ? .init(.read, .event, .all) : .read(.event, name)]
    }
}

extension HTTPAPI {
    /// Nil on a client agent.
    var newestState: Registry? { (try? self.server)?.currentView?.registry }

    /// Records what a request asks for and is allowed to get.
    func noteListed(_ request: APIRequest, _ route: Route) {
        guard let listed = route.listed, self.uses != nil else { return }
        for question in listed(self, request) where request.caller.permits(question) { request.note(question) }
    }

    /// Records the rights that a write needs. Call it for writes that are allowed.
    func note(_ command: @autoclosure () -> [AccessQuestion], _ request: APIRequest) {
        if self.uses == nil { return }
        for question in command() { request.note(question) }
    }
}

extension APIRequest {
    /// True if nothing needs to know which rights the request uses.
    var isUnasked: Bool { self.caller.isUnlimited && self.uses == nil }

    /// Records that the caller has used this right.
    func note(_ question: AccessQuestion) {
        self.uses?._withUnsafeGuaranteedRef { uses in
            let address = self.caller.kind == .token || Self.isHere(self.client.address) ? "" : self.client.address
            uses.note(question, by: self.caller, at: self.isFromAgent ? self.origin : nil, from: address)
        }
    }

    /// Records a request for the instances of a service, which may be on any node.
    func note(instancesOf service: String) {
        self.note(.read(.service, service))
        self.note(.init(.read, .node, .all))
    }

    /// True for programs on the machine that they ask.
    static func isHere(_ address: String) -> Bool { address.isEmpty || address == "127.0.0.1" || address == "::1" }
}
