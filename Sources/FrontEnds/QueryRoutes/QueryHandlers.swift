import AccessPolicy
import Authentication
import ClusterAPI
import HTTPAPI
import JSON
import NIOCore
import PreparedQueries
import Registry
import Units

/// `/v1/query…` (see Consul's API documentation, "Prepared Queries").
enum QueryHandlers {
    static func list(_ api: HTTPAPI, _ request: APIRequest) async throws(APIError) -> APIResponse {
        let secrets = try api.server.tokenSecrets
        return try await api.read(request, isCatalog: true, { $0.preparedQueries() }) { queries, mark in
            .json(request, mark: mark, capacity: queries.count * 512) { writer in
                writer.array(queries) { $0.preparedQuery($1, for: request.caller, secrets) }
            }
        }
    }

    static func create(_ api: HTTPAPI, _ request: APIRequest) async throws(APIError) -> APIResponse {
        var query = try request.decode { json throws(JSONError) in try PreparedQuery(json) }
        query.id = try await IDs.new(
            api, request, written: query.id,
            refusal: APIError(500, "ID must be empty when creating a new prepared query"),
            isTaken: { $0.preparedQuery(withID: $1).value != nil })
        try await self.put(query, api, request)
        let response: APIResponse = .json(request) { writer in writer.object { $0.field("ID", query.id) } }
        return self.warning(about: query, in: response)
    }

    private static func warning(about query: PreparedQuery, in response: APIResponse) -> APIResponse {
        if query.service.samenessGroup.isEmpty { return response }
        return response.warning("Service.SamenessGroup has no effect: name the peers in Service.Failover.Targets")
    }

    /// Returns a query, executes it, or explains it. For the last two, the path ends with `/execute` or `/explain`
    /// after the id or name.
    static func read(_ api: HTTPAPI, _ request: APIRequest) async throws(APIError) -> APIResponse {
        switch self.target(of: request) {
        case .query(let id):
            if let problem = IDs.problem(of: id) { throw APIError(500, self.lookupFailed + problem).marked }
            let query: (Registry) throws(APIError) -> Answer<Shown<[PreparedQuery]>> = { registry throws(APIError) in
                let answer = registry.preparedQuery(withID: id)
                guard let found = answer.value else { throw .queryNotFound }
                if let need = found.need(.read) { try request.require(need) }
                return answer.map { _ in Shown([found]) }
            }
            let secrets = try api.server.tokenSecrets
            return try await api.read(request, isCatalog: true, query) { queries, mark in
                .json(request, mark: mark) { writer in
                    writer.array(queries.value) { $0.preparedQuery($1, for: request.caller, secrets) }
                }
            }
        case .execution(let name): return try await QueryExecution(api, request).run(name)
        case .explanation(let name): return try await QueryExecution(api, request).explain(name)
        }
    }

    /// For `?stale` and `?cached`. While no server responds, a client agent executes the query from its views.
    static func executeAtAgent(
        _ api: HTTPAPI, _ request: APIRequest, _ link: any RequestForwarder,
        _ ask: @escaping @Sendable () async -> APIResponse
    ) async
        -> APIResponse?
    {
        guard case .execution(let name) = self.target(of: request), !name.isEmpty,
            let execution = try? QueryExecution(api, request)
        else { return nil }
        if let found = await execution.findHere(name) {
            if link.isAway { return execution.run(found) }
            if let response = await within(LocalQuery.patience, ask), response.status < 500 { return response }
            // A slow server may know instances in a datacenter whose rows this agent lacks.
            if let later = await execution.findHere(name), later.failover?.isIncomplete != true {
                return execution.run(later)
            }
        }
        let response: APIResponse = await ask()
        guard response.status >= 500, let found = await execution.findHere(name) else { return response }
        return execution.run(found)
    }

    static func update(_ api: HTTPAPI, _ request: APIRequest) async throws(APIError) -> APIResponse {
        guard case .query(let id) = self.target(of: request) else { return self.readOnly(request) }
        var query = PreparedQuery()
        if request.body.readableBytes > 0 {
            query = try request.decode { json throws(JSONError) in try PreparedQuery(json) }
        }
        guard let existing = try await self.find(id, api) else { throw .noQuery(id) }
        query.id = existing.id
        if let need = existing.need(.write) { try request.require(need) }
        try await self.put(query, ifModifiedAt: try request.demandedIndex, api, request)
        return self.warning(about: query, in: .empty)
    }

    static func delete(_ api: HTTPAPI, _ request: APIRequest) async throws(APIError) -> APIResponse {
        guard case .query(let id) = self.target(of: request) else { return self.readOnly(request) }
        let existing = try await self.find(id, api)
        if existing == nil && request.number == nil { throw .noQuery(id) }
        // If an agent repeats this request, the first attempt may already have deleted the query. The log then returns
        // the first result again.
        let index: UInt64? = existing == nil ? 0 : try request.demandedIndex
        let isDeleted = try await api.write(request, needs: existing?.need(.write)) { documents throws(ClusterError) in
            var documents = documents
            documents.author = api.author(of: request)
            return try await documents.delete(PreparedQuery.kind, id.lowercased(), ifModifiedAt: index)
        }
        if !isDeleted { throw index ?? 0 == 0 ? .noQuery(id) : .otherIndex }
        return .empty
    }

    // MARK: - Which query

    private enum Target {
        case query(String)
        case execution(String)
        case explanation(String)
    }

    private static func target(of request: APIRequest) -> Target {
        let rest = request.restText
        // `/v1/query/execute` executes the query with the name `execute`.
        if rest == "execute" { return .execution(rest) }
        if rest == "explain" { return .explanation(rest) }
        if rest.hasSuffix("/execute") { return .execution(String(rest.dropLast(8))) }
        if rest.hasSuffix("/explain") { return .explanation(String(rest.dropLast(8))) }
        return .query(rest)
    }

    private static func readOnly(_ request: APIRequest) -> APIResponse {
        APIResponse.text(405, "method \(request.method.name) not allowed").with("Allow", "GET")
    }

    private static let lookupFailed = "failed prepared query lookup: "

    private static func find(_ id: String, _ api: HTTPAPI) async throws(APIError) -> PreparedQuery? {
        if let problem = IDs.problem(of: id) {
            throw APIError(500, "Prepared Query lookup failed: " + self.lookupFailed + problem)
        }
        return try await api.view(.default).registry.preparedQuery(withID: id).value
    }

    // MARK: - Writing

    private static func put(
        _ query: PreparedQuery, ifModifiedAt index: UInt64? = nil, _ api: HTTPAPI, _ request: APIRequest
    ) async throws(APIError) {
        // The checks below tell which names and sessions exist.
        if let need = query.need(.write) { try request.require(need) }
        if let problem = query.problem { throw APIError(500, "Invalid prepared query: \(problem)") }
        try self.check(query, try await api.view(.default).registry)
        let secrets = try api.server.tokenSecrets
        do throws(APIError) {
            let isDone: Bool = try await api.write(request, needs: nil) { documents throws(ClusterError) in
                var documents: DocumentStore = documents
                documents.author = api.author(of: request)
                return try await documents.put(try query.sealed(secrets).document, ifModifiedAt: index)
            }
            if !isDone, index != nil { throw .otherIndex }
        } catch {
            // If another write was faster, the new state gives a better reason for the error.
            try self.check(query, try await api.view(.default).registry)
            throw error
        }
    }

    /// Checks the query against the state: its name must be free, its session must exist, and its template must be valid.
    private static func check(_ query: PreparedQuery, _ registry: Registry) throws(APIError) {
        if !query.alias.isEmpty, let other = registry.document(PreparedQuery.kind, query.alias).value {
            if other.name == query.alias {
                throw APIError(500, "name '\(query.name)' aliases an existing query ID")
            }
            if other.name != query.id {
                throw APIError(
                    500,
                    query.name.isEmpty
                        ? "a query template with an empty name already exists"
                        : "name '\(query.name)' aliases an existing query name")
            }
        }
        if !query.session.isEmpty {
            if let problem = IDs.problem(of: query.session) { throw APIError(500, "invalid session: \(problem)") }
            if registry.session(query.session).value == nil {
                throw APIError(500, "invalid session \"\(query.session)\"")
            }
        }
        do throws(PreparedQueryError) {
            try query.checkTemplate()
        } catch {
            throw APIError(500, "failed compiling template: \(error.text)")
        }
    }
}

extension APIError {
    fileprivate static let queryNotFound = APIError(404, "Query not found")

    fileprivate static func noQuery(_ id: String) -> APIError {
        APIError(500, "Cannot modify non-existent prepared query: '\(id)'")
    }
}

/// Executes a query with the options of a request, using a single state.
private struct QueryExecution {
    private let api: HTTPAPI
    private var request: APIRequest
    private let options: ReadOptions
    /// 0 or less for no limit.
    private let limit: Int

    private var connect: Bool {
        get throws(APIError) {
            // An empty value counts as missing.
            let text: String = self.request.query["connect"]
            if let connect = text.isEmpty ? false : goBool(text) { return connect }
            throw APIError(500, "Error parsing 'connect' value: strconv.ParseBool: parsing \"\(text)\": invalid syntax")
        }
    }

    init(_ api: HTTPAPI, _ request: APIRequest) throws(APIError) {
        self.api = api
        self.request = request
        self.options = try ReadOptions(request.query, api.settings)
        let text = request.query["limit"]
        guard let limit = text.isEmpty ? 0 : Int(text) else {
            throw APIError(500, "Bad limit: strconv.Atoi: parsing \"\(text)\": invalid syntax")
        }
        self.limit = limit
    }

    /// Executes the query. This never waits for a change.
    func run(_ name: String) async throws(APIError) -> APIResponse {
        let connect: Bool = try self.connect
        let view = try await self.api.view(self.options.consistency)
        let query = try self.query(name, view.registry)
        let caller = try await self.api.caller(of: query, self.request)
        let found: Prefiltered<[ServiceHealth]> = self.instances(of: query, in: view, for: caller)
        var failover: QueryFailover?
        if found.value.isEmpty {
            failover = await QueryFailover(
                query.service, connect: connect, for: caller, at: try self.api.server,
                self.request.query.has("cached") ? .stale : self.options.consistency, oldest: self.request.greatestAge)
        }
        return self.result(of: query, found, failover, in: view, for: caller)
    }

    /// Nil if this agent's views can't tell the result, or are too old for the client.
    func findHere(_ name: String) async -> LocalQuery? {
        guard let connect = try? self.connect else { return nil }
        return await LocalQuery(
            named: name, connect: connect, for: self.request.caller, at: self.api.cluster,
            oldest: self.request.greatestAge.map { max($0, self.request.greatestAgeAfterError ?? .zero) },
            now: UInt64(clamping: HTTPDate.now), timeout: self.api.settings.readTimeout)
    }

    func run(_ local: LocalQuery) -> APIResponse {
        guard let query = local.query else { return APIError.queryNotFound.response }
        var here: QueryExecution = self
        here.request.source = .view(.preparedQueries, isCacheHit: true)
        let found: Prefiltered<[ServiceHealth]> = self.instances(of: query, in: local.view, for: local.caller)
        return here.result(of: query, found, local.failover, in: local.view, for: local.caller)
    }

    private func instances(of query: PreparedQuery, in view: ReadView, for caller: Caller) -> Prefiltered<
        [ServiceHealth]
    > {
        guard query.service.peer.isEmpty else { return Prefiltered([], isReduced: false) }
        return view.registry.instances(for: query.service, connect: (try? self.connect) == true, seenBy: caller)
    }

    private func result(
        of query: PreparedQuery, _ found: Prefiltered<[ServiceHealth]>, _ failover: QueryFailover?, in view: ReadView,
        for caller: Caller
    ) -> APIResponse {
        var instances: [ServiceHealth] = failover?.instances ?? found.value
        let peer: String = Place.peer(of: failover?.place) ?? ""
        if query.token.isEmpty, query.service.peer.isEmpty { self.request.note(instancesOf: query.service.name) }
        if query.token.isEmpty, !peer.isEmpty { for use in caller.importUses { self.request.note(use) } }
        instances.shuffle(by: self.api.surroundings.random)
        let near = query.near(self.request.query["near"], agent: self.agent) {
            let address = self.request.clientAddress
            if address.isEmpty { return "" }
            return view.registry.allNodes().value.first { $0.address == address && $0.isVisible(to: caller) }?.name
                ?? ""
        }
        if failover == nil, !caller.origin(near: near).isEmpty {
            instances = view.registry.sorted(instances, near: near)
        }
        if self.limit > 0 { instances = Array(instances.prefix(self.limit)) }
        if failover == nil { instances = self.api.newest(instances) }
        let isWAN: Bool = peer.isEmpty && self.api.translates(self.request, rowsOf: failover?.place)
        let datacenter: String = peer.isEmpty ? failover?.place ?? self.api.cluster.identity.datacenter : ""
        let isFiltered: Bool = found.isReduced || failover?.isReduced == true
        let response: APIResponse = self.reply(
            view, isExecution: true, isFiltered: isFiltered, failover: failover, capacity: instances.count * 1024
        ) { writer in
            writer.field("Service", query.service.name)
            writer.array("Nodes", instances) { $0.instance($1.translated(if: isWAN), noneAreNull: true, peer: peer) }
            writer.dnsOptions(of: query)
            writer.field("Datacenter", datacenter)
            writer.optionalField("PeerName", peer)
            writer.field("Failovers", failover?.attempts ?? 0)
        }
        guard instances.isEmpty, failover?.isIncomplete == true else { return response }
        return response.with(QueryFailover.incompleteHeader, "true")
    }

    func explain(_ name: String) async throws(APIError) -> APIResponse {
        let view = try await self.api.view(self.options.consistency)
        let query = try self.query(name, view.registry)
        if let need = query.need(.read) { try self.request.require(need) }
        let secrets = try self.api.server.tokenSecrets
        return self.reply(view) { writer in
            writer.field("Query") { $0.preparedQuery(query, for: self.request.caller, secrets) }
        }
    }

    /// The node that sends the query: this one, or the agent that forwarded the request.
    private var agent: String { self.request.origin ?? self.api.cluster.identity.nodeName }

    private func query(_ name: String, _ registry: Registry) throws(APIError) -> PreparedQuery {
        if name.isEmpty { throw APIError(500, "Missing Query ID").marked }
        let found: PreparedQuery?
        do throws(PreparedQueryError) {
            found = try registry.preparedQuery(named: name)
        } catch {
            throw APIError(500, error.text).marked
        }
        guard let found else { throw .queryNotFound }
        return found
    }

    /// Creates an object that ends with the fields about the read.
    private func reply(
        _ view: ReadView, isExecution: Bool = false, isFiltered: Bool = false, failover: QueryFailover? = nil,
        capacity: Int = 1024,
        _ fields: (inout JSONWriter) -> Void
    ) -> APIResponse {
        var mark = self.api.catalogMark(self.request, self.options, view, index: 1, acceptsCached: isExecution)
        mark.isFiltered = isFiltered && self.request.caller.kind == .token
        if let failover {
            mark.lastContact = max(mark.lastContact, failover.lastContact)
            mark.knownLeader = mark.knownLeader && failover.knownLeader
            var age: Nanoseconds = failover.lastContact
            if case .view = self.request.source { age = mark.lastContact }
            if mark.cache != nil { mark.cache = .init(isHit: true, age: age) }
        }
        return .json(self.request, mark: mark, capacity: capacity) { writer in
            writer.object { writer in
                fields(&writer)
                writer.field("Index", 0)
                writer.field("LastContact", mark.lastContact.rawValue)
                writer.field("KnownLeader", mark.knownLeader)
                writer.field("ConsistencyLevel", self.options.consistencyName.description)
            }
        }
    }
}

extension Array {
    /// Fisher–Yates shuffle. `random` returns a number from 0 to its argument, inclusive.
    fileprivate mutating func shuffle(by random: (UInt64) -> UInt64) {
        for position in self.indices.dropFirst().reversed() {
            self.swapAt(position, Int(random(UInt64(position))))
        }
    }
}
