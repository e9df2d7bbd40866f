import AccessPolicy
import ClusterAPI
import HTTPAPI
import JSON
import LocalAgent
import NIOCore
import Protocol
import Registry
import Units

/// `/v1/event/…` (see Consul's API documentation, "Event"). Without gossip, events go through the log. Each agent
/// selects those that concern its node from all stored events.
struct EventHandlers {
    let agent: any LocalAgentAPI
    let decisions = EventDecisions()
    let lists = EventLists()
    let responses = EventResponses()

    func fire(_ api: HTTPAPI, _ request: APIRequest) async throws(APIError) -> APIResponse {
        var event = UserEvent(name: request.restText)
        if event.name.isEmpty { throw APIError(400, "Missing name") }
        event.payload = Array(request.body.readableBytesView)
        event.nodeFilter = request.query["node"]
        event.serviceFilter = request.query["service"]
        event.tagFilter = request.query["tag"]
        if let complaint = event.complaint { throw APIError(500, complaint) }
        event.id = request.number.map { UserEvent.id(of: $0) } ?? randomUUID(api.surroundings)
        var writer = JSONWriter()
        writer.event(event)
        let body = Array(writer.finish().readableBytesView)
        let document = Document(kind: UserEvent.kind, name: event.id, body: body)
        _ = try await api.write(request, needs: .write(.event, event.name)) { documents throws(ClusterError) in
            try await documents.put(document, newestKept: UserEvent.kept)
        }
        return .json(request) { $0.event(event) }
    }

    /// Returns the events that concern this node, oldest first. `?index` waits until the last event has another index.
    func list(_ api: HTTPAPI, _ request: APIRequest) async throws(APIError) -> APIResponse {
        let options = try ReadOptions(request.query, api.settings)
        let name = request.query["name"]
        let deadline = api.surroundings.now() + options.wait
        var seen: UInt64 = 0
        while true {
            let left = deadline.since(api.surroundings.now())
            let all = try await self.recent(api, request, options.consistency, after: seen, left)
            let here = await self.heard(by: api, of: all.events)
            let shown = name.isEmpty ? here : here.filter { $0.name == name }
            let index = shown.last?.index ?? 1
            let isOver = deadline <= api.surroundings.now() || request.connection?.ending != nil
            if options.index == 0 || index != options.index || isOver {
                return self.responses.response(to: request, listing: shown).with("X-Consul-Index", String(index))
            }
            seen = all.index
        }
    }

    private func heard(by api: HTTPAPI, of events: [UserEvent]) async -> [UserEvent] {
        if events.isEmpty { return [] }
        let (state, identity) = (await self.agent.state(), api.cluster.identity)
        return self.decisions.concerning(node: identity.nodeName, among: events) {
            // These services are in the catalog, but not among the registrations.
            state.services
                + identity.clusterServices.map { name -> LogService in
                    var service = LogService()
                    (service.id, service.name) = (name, name)
                    return service
                }
        }
    }

    // MARK: - Events of all nodes

    /// For agents: the events of all nodes, with an increasing index.
    func everywhere(_ api: HTTPAPI, _ request: APIRequest) async throws(APIError) -> APIResponse {
        let name: String = request.query["name"]
        let query: (Registry) throws(APIError) -> Answer<[UserEvent]> = { self.events(named: name, in: $0) }
        return try await api.read(request, query) { events, mark in
            var response: APIResponse = self.responses.response(to: request, listing: events)
            if response.status == 200 { response.mark = mark }
            return response
        }
    }

    /// - Parameter name: empty for all. Events for a service always come, because the agent decides about them at first sight.
    private func events(named name: String, in registry: Registry) -> Answer<[UserEvent]> {
        let documents = registry.documents(UserEvent.kind)
        let events: [UserEvent] = DecodedDocuments.value(of: documents.value) {
            documents.value.compactMap { UserEvent($0) }.sorted { ($0.time, $0.id) < ($1.time, $1.id) }
        }
        return Answer(
            value: name.isEmpty ? events : events.filter { $0.name == name || !$0.serviceFilter.isEmpty },
            index: documents.index,
            watch: documents.watch)
    }

    /// Returns what `everywhere` answers, from this process or from a server.
    /// - Parameter index: 0 to return immediately. Otherwise this waits up to `time` for newer events.
    private func recent(
        _ api: HTTPAPI, _ request: APIRequest, _ consistency: Consistency, after index: UInt64, _ time: Nanoseconds
    ) async throws(APIError) -> (events: [UserEvent], index: UInt64) {
        var parameters = consistency == .stale ? ["stale"] : []
        if index > 0 { parameters += ["index=\(index)", "wait=\(time.rawValue / 1_000_000 + 1)ms"] }
        if !request.query["name"].isEmpty { parameters.append("name=\(PercentEncoding.of(request.query["name"]))") }
        let query = parameters.joined(separator: "&")
        // The path does not come from a client, so the setting for blocked paths does not apply.
        let inner: APIRequest = try request.asking(for: "\(NodePath.events)?\(query)", asAgent: true)
        let answer = try await api.answerByRoute(inner.waitingInTask)
        let body: ByteBuffer = answer.body
        guard answer.status == 200 else { throw APIError(answer.status, String(buffer: body)) }
        let header = answer.headers.first { $0.name == "X-Consul-Index" }?.value
        do throws(JSONError) {
            return (try self.lists.events(in: body), max(answer.mark?.index ?? header.flatMap { UInt64($0) } ?? 1, 1))
        } catch {
            throw APIError(500, "a server's list of events can't be read: \(error.text)")
        }
    }
}
