import AccessPolicy
import ClusterAPI
import Filter
import HTTPAPI
import JSON
import LocalAgent
import MeshPolicy
import Registry
import Units

/// See Consul's API documentation, "Cluster peering" and "Exported services".
enum PeeringHandlers {
    static var routes: [Route] {
        let (read, write): (RouteNeed, RouteNeed) = (.single(.read, .peering), .single(.write, .peering))
        return [
            Route(.get, "/v1/peerings", Self.list, of: .config, needs: read),
            Route(.get, "/v1/peering/*", Self.one, of: .config, needs: read),
            // No rate limit holds up a revocation.
            Route(.delete, "/v1/peering/*", Self.delete, of: .operator, needs: write, traits: .asksProvider),
            Route(.post, "/v1/peering/token", Self.token, of: .service, needs: write),
            Route(.post, "/v1/peering/establish", Self.establish, of: .service, needs: write, traits: .asksProvider),
            Route(.post, "/v1/peering/resume", Self.resume, of: .service, needs: write),
            Route(
                .get, "/v1/exported-services", Self.exported, of: .config, takes: .filter, needs: .single(.read, .mesh)),
            Route(
                .get, "/v1/imported-services", Self.imported, of: .config, takes: .filter, needs: .single(.read, .mesh)),
        ]
    }

    // MARK: - Reads

    /// As in Consul, only a change of what is stored ends a blocking read.
    private static func statuses(_ server: any ServerAPI, _ registry: Registry) -> Answer<Shown<[PeeringStatus]>> {
        registry.changes(ofDocuments: Registry.peeringKind).map { _ in
            Shown(server.peerings?.statuses(in: registry) ?? [])
        }
    }

    private static func name(in request: APIRequest) throws(APIError) -> String {
        if request.rest.isEmpty { throw APIError(400, "Must specify a name to fetch.") }
        return request.restText.asciiLowercased
    }

    private static func list(_ api: HTTPAPI, _ request: APIRequest) async throws(APIError) -> APIResponse {
        let server: any ServerAPI = try api.server
        return try await api.read(request, { self.statuses(server, $0) }) { all, mark in
            .json(request, mark: mark, encoding: all.value.map { PeeringAnswer($0, now: SystemClock.wallTime()) })
        }
    }

    private static func one(_ api: HTTPAPI, _ request: APIRequest) async throws(APIError) -> APIResponse {
        let (server, name): (any ServerAPI, String) = (try api.server, try self.name(in: request))
        return try await api.read(request, { self.statuses(server, $0) }) { all, mark in
            guard let status = all.value.first(where: { $0.name == name }) else {
                var missing: APIResponse = .text(404, "Peering not found for \"\(name)\"")
                missing.mark = mark
                return missing
            }
            return .json(request, mark: mark, encoding: PeeringAnswer(status, now: SystemClock.wallTime()))
        }
    }

    private static func exported(_ api: HTTPAPI, _ request: APIRequest) async throws(APIError) -> APIResponse {
        let filter: RowFilter<ExportAnswer>? = try request.filter(ExportAnswer.schema)
        return try await api.read(request, { self.exports($0) }) { all, mark in
            .json(request, mark: mark, encoding: all.value.filtered(by: filter))
        }
    }

    private static func exports(_ registry: Registry) -> Answer<Shown<[ExportAnswer]>> {
        let entry: ExportedServices = registry.exportedServices
        var peers: [String: [String]] = [:]
        for peer in entry.peers.sorted() {
            for name in entry.names(for: peer, in: registry) { peers[name, default: []].append(peer) }
        }
        let rows: [ExportAnswer] = peers.sorted { $0.key < $1.key }.map {
            ExportAnswer(Service: $0.key, Consumers: .init(Peers: $0.value))
        }
        let changes: Answer<Void> = registry.changes(ofDocuments: ConfigEntry.Kind.exportedServices.rawValue)
        if entry.isEmpty { return changes.map { _ in Shown(rows) } }
        return Answer(
            value: Shown(rows), index: max(changes.index, registry.servicesAndNodesIndex),
            watch: changes.watch + [.all(.services)])
    }

    private static func imported(_ api: HTTPAPI, _ request: APIRequest) async throws(APIError) -> APIResponse {
        let server: any ServerAPI = try api.server
        let filter: RowFilter<ImportAnswer>? = try request.filter(ImportAnswer.schema)
        let options: ReadOptions = try .init(request.query, api.settings)
        var brief: APIRequest = request
        // Imported rows are not in the log, so their changes wake nobody.
        if options.index > 0, options.wait > .seconds(5), !server.peerNames.isEmpty {
            let mode: String = options.consistency == .stale ? "&stale" : ""
            brief = try request.asking(for: "/v1/imported-services?wait=5s&index=\(options.index)\(mode)").waitingInTask
        }
        return try await api.read(brief, { self.imports(server, $0) }) { all, mark in
            .json(request, mark: mark, encoding: all.value.filtered(by: filter))
        }
    }

    private static func imports(_ server: any ServerAPI, _ registry: Registry) -> Answer<Shown<[ImportAnswer]>> {
        let all: Answer<Shown<[PeeringStatus]>> = self.statuses(server, registry)
        var rows: [ImportAnswer] = []
        var newest: UInt64 = 0
        // The indexes come first: an index that is newer than its names would hide a change.
        for peer in all.value.value {
            let found: TopicView? = server.readyView(of: ViewTopic.services.at(Place.of(peer: peer.name)))
            newest = max(newest, found?.view.registry.servicesAndNodesIndex ?? 0)
        }
        for peer in self.statuses(server, registry).value.value {
            rows += peer.imported.map { ImportAnswer(Service: $0, SourcePeer: peer.name) }
        }
        rows.sort { ($0.Service, $0.SourcePeer) < ($1.Service, $1.SourcePeer) }
        return Answer(value: Shown(rows), index: all.index + newest, watch: all.watch)
    }

    // MARK: - Writes

    private struct Order {
        var name: String
        var token: String
        var meta: [String: String]
        var addresses: [String]
    }

    private static func order(
        _ request: APIRequest, fields known: [String], when action: String
    ) throws(APIError) -> Order {
        let order: Order = try request.decode("Body decoding failed: ") { json throws(JSONError) in
            let fields: JSONFields = try .init(json, type: "Peering")
            try json.refuseSetFields(besides: ["PeerName", "Partition"] + known)
            try fields.refuseEnterpriseFields(tellingWhy: true)
            return Order(
                name: try fields.string("PeerName"), token: try fields.string("PeeringToken"),
                meta: try fields.stringMap("Meta"), addresses: try fields.strings("ServerExternalAddresses"))
        }
        if order.name.isEmpty { throw APIError(400, "PeerName is required in the payload when \(action).") }
        // Nobody could read or delete such a peering.
        if ["token", "establish", "resume"].contains(order.name) {
            throw APIError(400, "\(order.name) is not a valid peer name: /v1/peering/\(order.name) is another route")
        }
        if let problem = MetadataLimits.problem(in: order.meta, mayBeReserved: { _ in false }) {
            throw APIError(400, "meta tags failed validation: \(problem)")
        }
        return order
    }

    private static func change<Value>(
        _ api: HTTPAPI, _ request: APIRequest,
        _ body: (any PeeringAPI, DocumentStore) async throws(ClusterError) -> Value
    ) async throws(APIError) -> Value {
        guard let peerings = try api.server.peerings else { throw APIError(501, "this server can't have peers") }
        let store: DocumentStore = try api.documents(for: request)
        do throws(ClusterError) { return try await body(peerings, store) } catch { throw APIError(error) }
    }

    private static func token(_ api: HTTPAPI, _ request: APIRequest) async throws(APIError) -> APIResponse {
        let order: Order = try self.order(
            request, fields: ["Meta", "ServerExternalAddresses"], when: "generating a new peering token")
        let token: String = try await self.change(api, request) { peerings, store throws(ClusterError) in
            try await peerings.makeToken(for: order.name, meta: order.meta, addresses: order.addresses, store)
        }
        return .json(request) { writer in writer.object { $0.field("PeeringToken", token) } }
    }

    private static func establish(_ api: HTTPAPI, _ request: APIRequest) async throws(APIError) -> APIResponse {
        let action: String = "establishing a peering"
        let order: Order = try self.order(request, fields: ["Meta", "PeeringToken"], when: action)
        if order.token.isEmpty { throw APIError(400, "PeeringToken is required in the payload when \(action).") }
        try await self.change(api, request) { peerings, store throws(ClusterError) in
            try await peerings.establish(order.name, token: Secret(order.token), meta: order.meta, store)
        }
        return .json(request) { $0.object { _ in } }
    }

    private static func resume(_ api: HTTPAPI, _ request: APIRequest) async throws(APIError) -> APIResponse {
        let order: Order = try self.order(request, fields: [], when: "resuming a peering")
        try await self.change(api, request) { peerings, store throws(ClusterError) in
            try await peerings.resume(order.name, store)
        }
        return .json(request) { $0.object { _ in } }
    }

    private static func delete(_ api: HTTPAPI, _ request: APIRequest) async throws(APIError) -> APIResponse {
        let name: String = try self.name(in: request)
        try await self.change(api, request) { peerings, store throws(ClusterError) in
            try await peerings.delete(name, store)
        }
        return .empty
    }
}
