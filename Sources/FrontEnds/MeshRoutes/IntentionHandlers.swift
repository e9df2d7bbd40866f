import APIAnswers
import AccessPolicy
import ClusterAPI
import HCL
import HTTPAPI
import JSON
import MeshPolicy
import Registry
import Units

/// `/v1/connect/intentions…` (see Consul's API documentation, "Service intentions").
enum IntentionHandlers {
    static func list(_ api: HTTPAPI, _ request: APIRequest) async throws(APIError) -> APIResponse {
        let filter = try request.filter(.intention)
        return try await api.read(request, { $0.allIntentions() }) { intentions, mark in
            .json(request, mark: mark, capacity: intentions.count * 400) { writer in
                writer.array(intentions.filtered(by: filter)) { $0.encode(IntentionRow($1)) }
            }
        }
    }

    /// Each name gets a list of its own, which may have all intentions.
    private static let mostNames = 128

    static func match(_ api: HTTPAPI, _ request: APIRequest) async throws(APIError) -> APIResponse {
        let isBySource: Bool
        switch try self.parameter("by", request) {
        case "source": isBySource = true
        case "destination": isBySource = false
        default: throw APIError(500, "'by' parameter must be one of 'source' or 'destination'")
        }
        let names = request.query.all("name")
        if names.isEmpty { throw APIError(500, "required query parameter 'name' not set") }
        if names.count > self.mostNames {
            throw APIError(400, "more than \(self.mostNames) parameters 'name': send several requests")
        }
        let services: [ServiceReference] = try names.map { name throws(APIError) in
            try ServiceReference(name, "name", isSource: isBySource)
        }
        for one in services {
            // No rule is about the services of a peer.
            let need: AccessQuestion =
                one.peer == nil ? .read(.intention, one.service) : AccessQuestion(.read, .intention, .all)
            try request.require(need)
        }
        let query: (Registry) throws(APIError) -> Answer<Shown<[[Intention]]>> = { registry in
            let answers: [Answer<[Intention]>] = services.map {
                isBySource
                    ? registry.intentions(from: $0.service, at: $0.peer) : registry.allIntentions(toward: $0.service)
            }
            return Answer(
                value: Shown(answers.map(\.value)), index: answers.map(\.index).max() ?? 0,
                watch: answers.flatMap(\.watch))
        }
        return try await api.read(request, query) { found, mark in
            .json(request, mark: mark) { writer in
                writer.object { writer in
                    for (name, intentions) in zip(names, found.value) {
                        writer.key(text: name)
                        writer.array(intentions) { $0.encode(IntentionRow($1)) }
                    }
                }
            }
        }
    }

    /// Checks whether a connection is allowed. With `path`, `method` or `header`, checks a request instead. With `explain`,
    /// also tells which rule decides.
    static func check(_ api: HTTPAPI, _ request: APIRequest) async throws(APIError) -> APIResponse {
        let (source, peer, destination) = try self.pair(request)
        let type = request.query["source-type"]
        if !type.isEmpty && type != "consul" { throw APIError(500, "unsupported SourceType: \"\(type)\"") }
        let facts = try self.facts(request.query)
        let fallback = api.settings.intentionFallback
        try request.require(.read(.service, destination))
        if request.query.has("explain") {
            try request.require(.read(.intention, destination))
            let query: (Registry) throws(APIError) -> Answer<Shown<IntentionExplanation>> = { registry in
                registry.verdict(from: source, at: peer, to: destination, request: facts, fallback: fallback).map { _ in
                    Shown(.init(registry, from: source, at: peer, to: destination, request: facts, fallback: fallback))
                }
            }
            return try await api.read(request, query) { explanation, mark in
                .json(request, mark: mark, encoding: IntentionVerdict(explanation.value))
            }
        }
        let query: (Registry) throws(APIError) -> Answer<Shown<Intention.Action>> = {
            $0.decision(from: source, at: peer, to: destination, request: facts, fallback: fallback).map { Shown($0) }
        }
        return try await api.read(request, query) { action, mark in
            .json(request, mark: mark, encoding: IntentionVerdict(action.value))
        }
    }

    /// Nil when the check is about a connection.
    private static func facts(_ query: Query) throws(APIError) -> RequestFacts? {
        guard ["method", "path", "header"].contains(where: { query.has($0) }) else { return nil }
        let path = query.first("path") ?? "/"
        if !path.hasPrefix("/") { throw APIError(400, "Invalid path \"\(path)\": it must begin with /") }
        let headers = try query.all("header").map { header throws(APIError) in
            guard let colon = header.firstIndex(of: ":"), colon != header.startIndex else {
                throw APIError(400, "Invalid header \"\(header)\": it must be name:value")
            }
            let value = header[header.index(after: colon)...].drop { $0 == " " }
            return (name: String(header[..<colon]), value: String(value))
        }
        return RequestFacts(method: (query.first("method") ?? "GET").uppercased(), path: path, headers: headers)
    }

    // MARK: - By source and destination

    static func exact(_ api: HTTPAPI, _ request: APIRequest) async throws(APIError) -> APIResponse {
        let (source, peer, destination) = try self.pair(request)
        try self.requireReading(request, peer == nil ? source : destination, destination)
        return try await api.read(request, { $0.intention(from: source, at: peer, toward: destination) }) {
            found, mark in
            self.answer(found, request, mark)
        }
    }

    /// The right for one of the two services is enough.
    private static func requireReading(
        _ request: APIRequest, _ source: String, _ destination: String
    ) throws(APIError) {
        let isEnough = request.caller.permits(.read(.intention, source))
        try request.require(.read(.intention, isEnough ? source : destination))
    }

    static func putExact(_ api: HTTPAPI, _ request: APIRequest) async throws(APIError) -> APIResponse {
        let (source, peer, destination) = try self.pair(request)
        var draft = try request.decode { json throws(JSONError) in try IntentionBody(json, peer: peer) }.draft
        (draft.source, draft.destination) = (source, destination)
        try await self.make(.put(try self.read(draft, request)), api, request)
        return APIResponse.bool(request, true).warning(
            of: [source, destination].compactMap(Intention.doubt(aboutName:)))
    }

    static func deleteExact(_ api: HTTPAPI, _ request: APIRequest) async throws(APIError) -> APIResponse {
        let (source, peer, destination) = try self.pair(request)
        try await self.make(.remove(source: source, destination: destination, peer: peer), api, request)
        return .bool(request, true)
    }

    private static func answer(_ found: Intention?, _ request: APIRequest, _ mark: ReadHeaders) -> APIResponse {
        if let found { return .json(request, mark: mark, encoding: IntentionRow(found)) }
        var missing = APIResponse.text(404, "Intention not found")
        missing.mark = mark
        return missing
    }

    // MARK: - By id, the API from before config entries

    static func create(_ api: HTTPAPI, _ request: APIRequest) async throws(APIError) -> APIResponse {
        let body = try self.body(request)
        if !body.id.isEmpty { throw APIError(500, "ID must be empty when creating a new intention") }
        var wanted = try self.read(body.draft, request, hasID: true)
        wanted.legacyID = IDs.new(api, request)
        try await self.make(.add(wanted), api, request)
        let response: APIResponse = .json(request) { writer in writer.object { $0.field("ID", wanted.legacyID) } }
        return response.warning(of: [wanted.source, wanted.destination].compactMap(Intention.doubt(aboutName:)))
    }

    static func byID(_ api: HTTPAPI, _ request: APIRequest) async throws(APIError) -> APIResponse {
        let id = request.restText
        if let problem = IDs.problem(of: id) {
            throw APIError(400, "failed intention lookup: \(problem)")
        }
        let query: (Registry) throws(APIError) -> Answer<Intention?> = { registry throws(APIError) in
            let answer = registry.intention(withID: id)
            if let found = answer.value { try self.requireReading(request, found.source, found.destination) }
            return answer
        }
        return try await api.read(request, query) { found, mark in self.answer(found, request, mark) }
    }

    /// The source and the destination may change too.
    static func update(_ api: HTTPAPI, _ request: APIRequest) async throws(APIError) -> APIResponse {
        let body = try request.decode { json throws(JSONError) in try IntentionBody(json) }
        let id = request.restText
        guard let existing = try await self.find(id, api) else {
            throw APIError(500, "Cannot modify non-existent intention: '\(id)'")
        }
        let wanted = try self.read(body.draft, request, hasID: true)
        // A move is two writes. The first must not happen without the right for the second.
        let leaving = AccessQuestion.write(.intention, existing.destination)
        if !request.caller.permits(leaving) { throw APIError(request.caller.refusal(of: leaving)) }
        try await self.make(.replace(existing, by: wanted), api, request)
        if !existing.leads(to: wanted.destination) {
            try await self.make(.removeID(id, destination: existing.destination), api, request.unnumbered)
        }
        return .json(request) { writer in writer.object { $0.field("ID", existing.legacyID) } }
    }

    static func delete(_ api: HTTPAPI, _ request: APIRequest) async throws(APIError) -> APIResponse {
        let id = request.restText
        guard let existing = try await self.find(id, api) else {
            throw APIError(500, "Cannot delete non-existent intention: '\(id)'")
        }
        try await self.make(.removeID(id, destination: existing.destination), api, request)
        return .bool(request, true)
    }

    private static func find(_ id: String, _ api: HTTPAPI) async throws(APIError) -> Intention? {
        if let problem = IDs.problem(of: id) {
            throw APIError(500, "Intention lookup failed: failed intention lookup: \(problem)")
        }
        return try await api.view(.default).registry.intention(withID: id).value
    }

    // MARK: - Changes

    /// - Parameter hasID: true for an intention with an id, to which Consul applies more rules.
    private static func read(
        _ draft: IntentionDraft, _ request: APIRequest, hasID: Bool = false
    ) throws(APIError) -> Intention {
        // Permissions can have patterns, which cost far more to compile than to send.
        if draft.permissions.content != .null { try request.require(.write(.intention, draft.destination)) }
        do throws(ConfigEntryError) {
            if hasID { try draft.check() }
            return try draft.intention(at: RFC3339.format(second: HTTPDate.now))
        } catch {
            throw APIError(error)
        }
    }

    private static func make(
        _ change: IntentionChange, _ api: HTTPAPI, _ request: APIRequest
    ) async throws(APIError) {
        let kind = ConfigEntry.Kind.serviceIntentions.rawValue
        let isMade = try await api.write(request, needs: .write(.intention, change.destination)) {
            documents throws(ClusterError) in
            return try await documents.change(kind, change.documentName) { _, registry throws(ClusterError) in
                do throws(ConfigEntryError) {
                    return try registry.document(after: change)
                } catch {
                    throw .refused(.failed, error.text)
                }
            }
        }
        if isMade { return }
        throw APIError(
            503,
            "the intentions for \"\(change.destination)\" were changed by other requests at the same time: try again",
            retryAfter: 1)
    }

    // MARK: - The request

    /// For an invalid body, the oldest route answers 500.
    private static func body(_ request: APIRequest) throws(APIError) -> IntentionBody {
        do throws(APIError) {
            return try request.decode("Failed to decode request body: ") { json throws(JSONError) in
                try IntentionBody(json)
            }
        } catch {
            throw APIError(500, error.text)
        }
    }

    private static func parameter(_ name: String, _ request: APIRequest) throws(APIError) -> String {
        guard let value = request.query.first(name) else {
            throw APIError(500, "required query parameter '\(name)' not set")
        }
        return value
    }

    private static func pair(_ request: APIRequest) throws(APIError) -> (
        source: String, peer: String?, destination: String
    ) {
        let source = try self.parameter("source", request)
        let destination = try self.parameter("destination", request)
        let caller: ServiceReference = try .init(source, "source", isSource: true)
        return (caller.service, caller.peer, try ServiceReference(destination, "destination", isSource: false).service)
    }
}

/// `service`, `namespace/service` or `partition/namespace/service`. Namespace and partition must be `default`.
/// A source may begin with `peer:NAME/`.
private struct ServiceReference {
    let service: String
    let peer: String?

    init(_ text: String, _ parameter: String, isSource: Bool) throws(APIError) {
        let written: IntentionSource = .init(text)
        if let peer = written.peer, !isSource || !Place.isPeerName(peer) || written.name.isEmpty {
            let why: String =
                isSource ? "write peer:NAME/SERVICE, with one peer's name" : "only a source can be at a peer"
            throw APIError(400, "Invalid \(parameter) \"\(text)\": \(why)")
        }
        self.peer = written.peer
        let parts = written.name.split(separator: "/", omittingEmptySubsequences: false)
        guard parts.count <= 3, parts.dropLast().allSatisfy({ $0 == "default" || $0.isEmpty }) else {
            throw APIError(
                400, "Invalid \(parameter) \"\(text)\": namespaces and partitions are Consul Enterprise features")
        }
        self.service = String(parts.last ?? "")
    }
}

extension APIRequest {
    /// The request without its number, because that belongs to the first write.
    fileprivate var unnumbered: APIRequest {
        var request = self
        request.number = nil
        return request
    }
}
