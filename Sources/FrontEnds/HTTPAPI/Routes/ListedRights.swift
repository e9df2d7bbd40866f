import AccessPolicy
import ClusterAPI
import MeshPolicy
import Registry
import Units

/// The rights that a caller needs to get the whole answer of a route that leaves out what the caller may not see. The
/// record notes them once for each request, instead of once for each row.
public struct ListedRights: Sendable {
    fileprivate let find: @Sendable (HTTPAPI, APIRequest) -> [AccessQuestion]

    public init(_ find: @escaping @Sendable (HTTPAPI, APIRequest) -> [AccessQuestion]) { self.find = find }

    public static func all(_ resources: AccessResource...) -> ListedRights {
        let questions = resources.map { AccessQuestion(.read, $0, .all) }
        return ListedRights { _, _ in questions }
    }

    /// The resource is named by the rest of the path.
    static func named(_ resource: AccessResource) -> ListedRights { ListedRights { [.read(resource, $1.restText)] } }

    /// The node in the path, and every service.
    public static let onNode = ListedRights { [.read(.node, $1.restText), .init(.read, .service, .all)] }
    /// The instances of the service in the path. They may be on any node.
    static let instances = ListedRights { [.read(.service, $1.restText), .init(.read, .node, .all)] }
    static let meshEndpoints = instances(and: { $0.meshEndpoints(of: $1).value })
    static let ingressGateways = instances(and: { $0.health(ofGatewaysTo: $1).value })

    static let ofSession = ListedRights { api, request in
        guard let session = api.newestState?.session(request.restText).value else { return [] }
        return [.read(.session, session.node)]
    }

    /// Besides the service itself, its proxies or gateways.
    private static func instances(
        and others: @escaping @Sendable (Registry, String) -> [ServiceHealth]
    ) -> ListedRights {
        ListedRights { api, request in
            let found = api.newestState.map { others($0, request.restText) } ?? []
            return Self.instances.find(api, request) + Set(found.map(\.service.name)).map { .read(.service, $0) }
        }
    }
}

extension HTTPAPI {
    /// Nil on a client agent.
    public var newestState: Registry? { (try? self.server)?.currentView?.registry }

    /// The lowest index of an answer to the request. A list changes with its caller's rights, too. A single record keeps its own
    /// index, which clients use for `?cas`. The indexes of another datacenter can't be compared with ours.
    func rightsIndex(of request: APIRequest) -> UInt64 {
        request.caller.rightsIndex > 0 && self.isList(request) ? request.caller.rightsIndex : 0
    }

    func isList(_ request: APIRequest) -> Bool {
        guard !request.readsFarView, let route = request.route else { return false }
        return switch route.subject {
        case .acl, .query, .intention: true
        case .config: route.lists?.find(self, request).isEmpty == false
        case .key: route.lists != nil || request.query.has("recurse") || request.query.has("keys")
        case .session, .service, .node, .event, .operator, .status, .agent: route.lists != nil
        }
    }

    /// Records what a request asks for and is allowed to get.
    func noteListed(_ request: APIRequest, _ route: Route) {
        guard let listed = route.lists, self.uses != nil else { return }
        for question in listed.find(self, request) where request.caller.permits(question) { request.note(question) }
    }

    /// Records the rights that a write needs. Call it for writes that are allowed.
    func note(_ command: @autoclosure () -> [AccessQuestion], _ request: APIRequest) {
        if self.uses == nil { return }
        for question in command() { request.note(question) }
    }
}

extension APIRequest {
    /// True if nothing needs to know which rights the request uses.
    public var isUnasked: Bool { self.caller.isUnlimited && self.uses == nil }

    /// Records that the caller has used this right.
    public func note(_ question: AccessQuestion) {
        self.uses?._withUnsafeGuaranteedRef { uses in
            let address = self.caller.kind == .token || Self.isHere(self.client.address) ? "" : self.client.address
            uses.note(question, by: self.caller, at: self.isFromAgent ? self.origin : nil, from: address)
        }
    }

    /// Records a request for the instances of a service, which may be on any node.
    public func note(instancesOf service: String) {
        self.note(.read(.service, service))
        self.note(.init(.read, .node, .all))
    }

    /// True for programs on the machine that they ask.
    static func isHere(_ address: String) -> Bool { address.isEmpty || address == "127.0.0.1" || address == "::1" }
}
