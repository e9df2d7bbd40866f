import APIModel
import AccessPolicy
import CatalogFilters
import ClusterAPI
import LocalAgent
import Protocol
import Registry
import Units

/// `/v1/catalog/…` (see Consul's API documentation, "Catalog").
enum CatalogHandlers {
    // MARK: writes

    static func register(_ api: HTTPAPI, _ request: APIRequest) async throws(APIError) -> APIResponse {
        let datacenter = api.cluster.identity.datacenter
        var ttl = ""
        var warnings: [String] = []
        var register = try request.decode { json throws(JSONError) in
            ttl = try JSONFields(json, type: "structs.RegisterRequest").string("TTL")
            RegistrationPart.catalog.findUnread(in: json, &warnings)
            return try self.decodeRegister(json, datacenter: datacenter)
        }
        try self.check(register, datacenter: datacenter)
        var checkIDs: Set<String> = []
        for check in register.checks where !checkIDs.insert(check.id.asciiLowercased).inserted && warnings.count < 32 {
            warnings.append("two checks have the id \(check.id.prefix(128)), and only the last is kept")
        }
        if !register.node.id.isEmpty { register.node.takeOwnID(from: api.newestState) }
        if !ttl.isEmpty {
            register.lease = try self.lease(ttl, api.surroundings)
            var command = LogCommand()
            command.register = register
            try await api.checkWhenReady(command, request)
            try await api.prepareServers(request)
        }
        let result = try await self.propose(register, api, request)
        if case .sessionID(let id)? = result.kind, id != register.lease.id { try await self.renew(id, api) }
        return api.reporting(warnings, about: register.node.name, in: .bool(request, true))
    }

    private static func propose(
        _ register: LogRegister, _ api: HTTPAPI, _ request: APIRequest
    ) async throws(APIError) -> LogResult {
        var command = LogCommand()
        command.register = register
        // The leader refuses this too, but only after the rights of each check were looked at.
        if register.checks.count > 16, let reason = Registry().refusal(of: command) { throw APIError(400, reason) }
        guard register.skipNodeUpdate, register.node.address.isEmpty,
            request.caller.permits(.write(.node, register.node.name))
        else {
            return try await api.propose(command, request)
        }
        // A new node may be registered without an address. The state machine accepts the registration below only for
        // existing nodes, so this command creates the node first, if it does not exist.
        var node = LogTxnNode()
        node.verb = .rowCas
        node.node = register.node
        var operation = LogTxnOp()
        operation.node = node
        var making = LogCommand()
        making.txn.ops = [operation]
        var both = LogCommand()
        both.batch.commands = [making, command]
        guard let result = try await api.propose(both, request).batch.results.last else {
            throw APIError(500, "the servers returned no result for the registration")
        }
        if case .failure(let failure)? = result.kind { throw APIError(failure) }
        return result
    }

    /// A registration with a TTL is removed unless it is repeated within that time. Consul does not have this feature.
    /// It is implemented with a session, because the leader monitors those.
    private static func lease(
        _ text: String, _ surroundings: ClusterSurroundings
    ) throws(APIError) -> LogSessionCreate {
        guard let ttl = GoDuration.parse(text), ttl >= .seconds(1), ttl <= .seconds(86_400) else {
            throw APIError(400, "Invalid TTL \"\(text)\": must be a duration from 1s to 24h, such as \"15s\"")
        }
        var lease = LogSessionCreate()
        lease.id = randomUUID(surroundings)
        lease.name = "registration"
        lease.ttlNs = ttl.rawValue
        lease.ttlText = text
        return lease
    }

    private static func renew(_ session: String, _ api: HTTPAPI) async throws(APIError) {
        let server = try api.server
        do throws(ClusterError) {
            if try await server.renewSession(session) { return }
        } catch {
            throw APIError(error)
        }
        throw APIError(500, "the registration expired before it was renewed: register again")
    }

    private static func decodeRegister(_ json: JSONValue, datacenter: String) throws(JSONError) -> LogRegister {
        let fields = try JSONFields(json, type: "structs.RegisterRequest")
        try fields.refuseEnterpriseFields(tellingWhy: true)
        try fields.refusePeer()
        var register = LogRegister()
        register.node = try LogNode(fields, metaName: "NodeMeta", defaultDatacenter: datacenter)
        register.skipNodeUpdate = try fields.bool("SkipNodeUpdate")
        if let service = try fields.object("Service", type: "structs.NodeService") {
            try service.refusePeer()
            register.service = try LogService(service)
            if register.service.id.isEmpty { register.service.id = register.service.name }
        }
        // `register.checks` has only a getter and a setter, so each `append` to it would copy the whole list.
        var checks: [LogCheck] = []
        if let check = try fields.object("Check", type: "structs.HealthCheck") { checks.append(try LogCheck(check)) }
        for check in try fields.objects("Checks", type: "structs.HealthCheck") ?? [] {
            checks.append(try LogCheck(check))
        }
        register.checks = checks
        try DroppedChecks.refuse(inRegistration: json)
        if checks.isEmpty { try DroppedChecks.refuse(inCatalogService: fields["Service"] ?? .null) }
        return register
    }

    /// Checks everything that does not depend on the log.
    private static func check(_ register: LogRegister, datacenter: String) throws(APIError) {
        let node = register.node
        if node.datacenter != datacenter { throw APIError(500, "No path to datacenter") }
        if node.name.isEmpty || (node.address.isEmpty && !register.skipNodeUpdate) {
            throw APIError(500, "Must provide node and address")
        }
        if let problem = CatalogRules.problem(of: node) { throw APIError(500, problem) }
        if register.checks.contains(where: { $0.id.isEmpty }) {
            throw APIError(
                500,
                "failed inserting check: failed inserting check: object missing primary index on node \"\(node.name)\"")
        }
        guard register.hasService else { return }
        let service = register.service
        if service.name.isEmpty, service.id.isEmpty {
            throw APIError(500, "Must provide service name (Service.Service) when service is specified")
        }
        if let problem = CatalogRules.problem(of: service) ?? MeshRules(service).problem {
            throw APIError(500, problem)
        }
    }

    static func deregister(_ api: HTTPAPI, _ request: APIRequest) async throws(APIError) -> APIResponse {
        var datacenter = ""
        let deregister = try request.decode { json throws(JSONError) in
            let fields = try JSONFields(json, type: "structs.DeregisterRequest")
            try fields.refuseEnterpriseFields(tellingWhy: true)
            try fields.refusePeer()
            var deregister = LogDeregister()
            deregister.node = try fields.string("Node")
            deregister.serviceID = try fields.string("ServiceID")
            deregister.checkID = try fields.string("CheckID")
            datacenter = try fields.string("Datacenter")
            if deregister.serviceID.isEmpty, deregister.checkID.isEmpty {
                try NodeRemovalGuard.check(json, node: deregister.node, in: api.newestState)
            }
            return deregister
        }
        if !datacenter.isEmpty && datacenter != api.cluster.identity.datacenter {
            throw APIError(500, "No path to datacenter")
        }
        if deregister.node.isEmpty { throw APIError(500, "Must provide node") }
        var command = LogCommand()
        command.kind = .deregister(deregister)
        _ = try await api.propose(command, request)
        return .bool(request, true)
    }

    // MARK: reads

    /// This must work without a leader, because health probes use it.
    static func datacenters(_ api: HTTPAPI, _ request: APIRequest) async throws(APIError) -> APIResponse {
        let response: APIResponse = .json(request) {
            $0.strings([api.cluster.identity.datacenter] + api.cluster.otherDatacenters)
        }
        return request.query.has("cached") ? response.with("Age", "0").with("X-Cache", "HIT") : response
    }

    static func nodes(_ api: HTTPAPI, _ request: APIRequest) async throws(APIError) -> APIResponse {
        let meta = MetaFilter(request.query)
        let filter = try request.filter(.node)
        let near = Near(request, api)
        let query: (Registry) throws(APIError) -> Answer<[Node]> = { near.sorted($0.allNodes(), in: $0, \.name) }
        return try await api.read(request, isCatalog: true, query) { nodes, mark in
            .json(request, mark: mark, capacity: nodes.count * 300) { writer in
                writer.array(nodes) {
                    if meta.admits($1), filter.admits($1) {
                        $0.node($1.translated(if: api.translates(request)), peer: request.peer)
                    }
                }
            }
        }
    }

    static func services(_ api: HTTPAPI, _ request: APIRequest) async throws(APIError) -> APIResponse {
        let meta = MetaFilter(request.query)
        let filter = try request.filter(.instance)
        let query: @Sendable (Registry) throws(APIError) -> Answer<[ServiceSummary]> = {
            [caller = request.caller] registry in
            if meta.isEmpty && filter == nil { return registry.allServices() }
            let seesAll = caller.seesCatalog
            return registry.services { instance in
                var instance = instance
                // No condition learns anything about a hidden row. `read` removes the hidden services.
                if !seesAll, !instance.service.isVisible(to: caller) { return true }
                if !seesAll, !instance.node.isVisible(to: caller) {
                    let service = instance.service
                    instance.node = Node(name: "")
                    instance.service = .init(
                        node: "", id: "", name: service.name, kind: service.kind, tags: service.tags)
                }
                return meta.admits(instance.node) && filter.admits(instance)
            }
        }
        let isPlain = meta.isEmpty && filter == nil
        let index: @Sendable (Registry) -> UInt64 = { isPlain ? $0.servicesIndex : $0.servicesAndNodesIndex }
        return try await api.readCached(request, isForEachCaller: true, index: index, query) { services, mark in
            .json(request, mark: mark, capacity: services.count * 48) { writer in
                writer.object { writer in
                    for service in services {
                        writer.key(text: service.name)
                        writer.strings(service.tags)
                    }
                }
            }
        }
    }

    static func service(_ api: HTTPAPI, _ request: APIRequest) async throws(APIError) -> APIResponse {
        let name = request.restText
        if name.isEmpty { throw APIError(400, "Missing service name") }
        // An empty tag matches no service.
        let tags = request.query.all("tag")
        let meta = MetaFilter(request.query)
        let filter = try request.filter(.instance)
        let near = Near(request, api)
        let query: @Sendable (Registry) throws(APIError) -> Answer<[CatalogInstance]> = {
            [caller = request.caller] registry in
            let found = registry.instances(ofService: name, tags: tags)
            return near.sorted(
                caller.narrowed(found, of: registry.instances(ofService: name)), in: registry, \.node.name)
        }
        let reply: @Sendable ([CatalogInstance], ReadHeaders) throws(APIError) -> APIResponse = { instances, mark in
            .json(request, mark: mark, capacity: instances.count * 512) { writer in
                let named = NamedDefaults(request)
                writer.array(instances) {
                    if meta.admits($1.node), filter.admits($1) {
                        $0.catalogInstance($1.translated(if: api.translates(request)), in: named, peer: request.peer)
                    }
                }
            }
        }
        if request.mergesDefaults { return try await api.readRegistrations(request, query, reply) }
        return try await api.readCached(
            request, isForEachCaller: true, index: { $0.serviceIndex(named: name) }, query, reply)
    }

    static func node(_ api: HTTPAPI, _ request: APIRequest) async throws(APIError) -> APIResponse {
        let name = try self.nodeName(request)
        let meta = MetaFilter(request.query)
        let filter = try request.filter(.service)
        return try await api.read(request, isCatalog: true, { $0.nodeServices(nameOrID: name) }) { found, mark in
            .json(request, mark: mark) { writer in
                guard let found, meta.admits(found.node) else { return writer.null() }
                writer.object { writer in
                    writer.field("Node") {
                        $0.node(
                            found.node.translated(if: api.translates(request)), in: .init(request), peer: request.peer)
                    }
                    writer.object("Services") { writer in
                        for service in found.services where filter.admits(service) {
                            writer.key(text: service.id)
                            writer.service(service.translated(if: api.translates(request)), peer: request.peer)
                        }
                    }
                }
            }
        }
    }

    static func nodeServices(_ api: HTTPAPI, _ request: APIRequest) async throws(APIError) -> APIResponse {
        let name = try self.nodeName(request)
        let meta = MetaFilter(request.query)
        let filter = try request.filter(.service)
        return try await api.readRegistrations(request, { $0.nodeServices(nameOrID: name) }) { found, mark in
            .json(request, mark: mark) { writer in
                writer.object { writer in
                    writer.key("Node")
                    if let found, meta.admits(found.node) {
                        writer.node(found.node.translated(if: api.translates(request)), peer: request.peer)
                    } else {
                        writer.null()
                    }
                    writer.key("Services")
                    if let found, meta.admits(found.node) {
                        writer.array(found.services.filtered(by: filter)) {
                            $0.service($1.translated(if: api.translates(request)), peer: request.peer)
                        }
                    } else {
                        writer.null()
                    }
                }
            }
        }
    }

    private static func nodeName(_ request: APIRequest) throws(APIError) -> String {
        let name = request.restText
        if name.isEmpty { throw APIError(400, "Missing node name") }
        return name
    }
}

extension Registry {
    /// Without a node of this name, it finds the only node whose id begins so. Fewer than 8 digits are more likely a name.
    fileprivate func nodeServices(nameOrID text: String) -> Answer<NodeServices?> {
        let named: Answer<NodeServices?> = self.nodeServices(text)
        guard named.value == nil, (8...36).contains(text.utf8.count),
            text.utf8.allSatisfy({ $0 == UInt8(ascii: "-") || hexDigit($0) != nil })
        else { return named }
        let (id, nodes): (String, Answer<[Node]>) = (text.asciiLowercased, self.allNodes())
        let found: [Node] = nodes.value.filter { $0.id.asciiLowercased.hasPrefix(id) || $0.shownID.hasPrefix(id) }
        let answer: Answer<NodeServices?> = found.count == 1 ? self.nodeServices(found[0].name) : named
        return Answer(value: answer.value, index: answer.index, watch: answer.watch + nodes.watch)
    }
}

/// The parameters `?node-meta=k:v`. A node must have all of these pairs.
struct MetaFilter: Sendable {
    /// If a key occurs twice, the last value counts.
    private let pairs: [String: String]

    init(_ query: Query) {
        let pairs = query.isEmpty ? [] : query.all("node-meta")
        self.pairs = pairs.reduce(into: [:]) { pairs, text in
            let parts = text.split(separator: ":", maxSplits: 1, omittingEmptySubsequences: false)
            pairs[String(parts[0])] = parts.count > 1 ? String(parts[1]) : ""
        }
    }

    var isEmpty: Bool { self.pairs.isEmpty }

    func admits(_ node: Node) -> Bool {
        self.pairs.allSatisfy { node.meta[$0.key] == $0.value }
    }
}
