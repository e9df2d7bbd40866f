import APIModel
import AccessPolicy
import CatalogFilters
import ClusterAPI
import Filter
import LocalAgent
import NIOCore
import Protocol
import Registry
import Units

/// `/v1/session/…` (see Consul's API documentation, "Session").
enum SessionHandlers {
    static func create(_ api: HTTPAPI, _ request: APIRequest) async throws(APIError) -> APIResponse {
        var create = LogSessionCreate()
        create.lockDelayNs = Nanoseconds.seconds(15).rawValue
        create.nodeChecks = [Registry.agentCheckID]
        var warnings: [String] = []
        if request.body.readableBytes > 0 {
            create = try self.decode(request, over: create, &warnings)
        }
        if create.node.isEmpty { create.node = request.origin ?? api.cluster.identity.nodeName }
        try self.readTTL(&create, api.settings)
        create.id = randomUUID(api.surroundings)
        var command = LogCommand()
        command.kind = .sessionCreate(create)
        let result = try await api.propose(command, request)
        guard case .sessionID(let id)? = result.kind else {
            throw APIError(500, "the servers returned an unexpected result for the session")
        }
        let response: APIResponse = .json(request) { writer in writer.object { $0.field("ID", id) } }
        return warnings.isEmpty ? response : api.reporting(warnings, about: create.name, kind: "session", in: response)
    }

    private static func decode(
        _ request: APIRequest, over base: LogSessionCreate, _ warnings: inout [String]
    ) throws(APIError) -> LogSessionCreate {
        var behavior = ""
        var isNameless = false
        var create = try request.decode { json throws(JSONError) in
            let fields = try JSONFields(json, type: "structs.Session")
            try fields.refuseEnterpriseFields(tellingWhy: true)
            try DroppedChecks.refuse(inSession: json)
            RegistrationPart.session.findUnread(in: json, &warnings)
            if fields.has("NodeChecks"), let old = fields["Checks"], !old.isUnset, old != fields["NodeChecks"] {
                warnings.append("Checks has no effect beside NodeChecks")
            }
            isNameless = fields["Node"] == .string("")
            if let value = fields["Behavior"] {
                guard case .string(let text) = value else {
                    throw fields.mismatch(value, "Behavior", "structs.SessionBehavior")
                }
                behavior = text
            }
            return try self.read(fields, over: base)
        }
        if isNameless { throw APIError(500, "Must provide Node") }
        switch behavior {
        case "", "release": create.behavior = .sessionRelease
        case "delete": create.behavior = .sessionDelete
        default: throw APIError(500, "Invalid Behavior setting '\(behavior)'")
        }
        return create
    }

    private static func read(
        _ fields: JSONFields, over base: LogSessionCreate
    ) throws(JSONError) -> LogSessionCreate {
        var create = base
        create.name = try fields.string("Name")
        create.node = try fields.string("Node")
        // `Checks` is the older name. With an explicit empty list or `null`, the session has no checks.
        if fields.has("NodeChecks") {
            create.nodeChecks = try fields.strings("NodeChecks")
        } else if fields.has("Checks") {
            create.nodeChecks = try fields.strings("Checks")
        }
        for check in try fields.objects("ServiceChecks", type: "structs.ServiceCheck") ?? [] {
            try check.refuseEnterpriseFields(tellingWhy: true)
            create.serviceChecks.append(try check.string("ID"))
        }
        create.ttlText = try fields.string("TTL")
        if let delay = fields["LockDelay"] { create.lockDelayNs = try self.lockDelay(delay).rawValue }
        return create
    }

    /// A number below 1000 is in seconds, so `15` means 15 s. Larger numbers are in nanoseconds.
    private static func lockDelay(_ value: JSONValue) throws(JSONError) -> Nanoseconds {
        var delay = Nanoseconds.zero
        switch value {
        // A negative delay counts as zero.
        case .string(let text) where text.hasPrefix("-") && GoDuration.parse(String(text.dropFirst())) != nil: break
        case .number(let text) where text.hasPrefix("-") && Double(text) != nil: break
        case .string(let text):
            guard let parsed = GoDuration.parse(text) else { throw JSONError(durationFault(text)) }
            delay = parsed
        case .number(let text):
            guard let number = Double(text), number >= 0, number < 9.2e18 else {
                throw JSONError("LockDelay is out of range: \(text)")
            }
            delay = Nanoseconds(UInt64(number))
        case .null, .bool, .array, .object: break
        }
        return delay.rawValue < 1000 ? .seconds(delay.rawValue) : delay
    }

    private static func readTTL(_ create: inout LogSessionCreate, _ settings: HTTPAPISettings) throws(APIError) {
        if create.ttlText.isEmpty { return }
        let bounds =
            "\(GoDuration.format(settings.sessionTTLMinimum))=\(GoDuration.format(settings.sessionTTLMaximum))"
        if create.ttlText.hasPrefix("-"), let below = GoDuration.parse(String(create.ttlText.dropFirst())) {
            throw APIError(500, "Invalid Session TTL '-\(below.rawValue)', must be between [\(bounds)]")
        }
        guard let ttl = GoDuration.parse(create.ttlText) else {
            throw APIError(
                500, "Session TTL '\(create.ttlText)' invalid: \(durationFault(create.ttlText))")
        }
        if ttl == .zero { return }
        if ttl < settings.sessionTTLMinimum || ttl > settings.sessionTTLMaximum {
            throw APIError(500, "Invalid Session TTL '\(ttl.rawValue)', must be between [\(bounds)]")
        }
        create.ttlNs = ttl.rawValue
    }

    /// Returns the id from the path.
    private static func id(_ request: APIRequest) throws(APIError) -> String {
        let id = request.restText
        if id.isEmpty { throw APIError(400, "Missing session") }
        if id.utf8.count != 36 {
            throw APIError(500, "failed session lookup: index error: UUID must be 36 characters")
        }
        return id
    }

    static func destroy(_ api: HTTPAPI, _ request: APIRequest) async throws(APIError) -> APIResponse {
        var destroy = LogSessionDestroy()
        destroy.ids = [try self.id(request)]
        var command = LogCommand()
        command.kind = .sessionDestroy(destroy)
        _ = try await api.propose(command, request)
        return .bool(request, true)
    }

    static func renew(_ api: HTTPAPI, _ request: APIRequest) async throws(APIError) -> APIResponse {
        try ReadOptions.check(request.query, api.settings)
        let id = try self.id(request)
        let server = try api.server
        // A session never changes, and the leader confirms that it lives. So only a refusal needs the newest state.
        var known: Session? = api.newestState?.session(id).value
        if known.map({ request.caller.permits(.write(.session, $0.node)) }) != true {
            known = try await api.view(.default).registry.session(id).value
        }
        if let known { try request.require(.write(.session, known.node)) }
        guard let session = known, try await APIError.converting(await server.renewSession(id)) else {
            throw APIError(404, "Session id '\(id)' not found")
        }
        return .json(request) { writer in writer.array { $0.session(session) } }
    }

    static func info(_ api: HTTPAPI, _ request: APIRequest) async throws(APIError) -> APIResponse {
        let id: String = request.restText
        if id.isEmpty { throw APIError(400, "Missing session") }
        return try await api.read(request, { $0.session(id) }) { session, mark in
            .json(request, mark: mark) { writer in
                writer.array { writer in
                    if let session { writer.session(session) }
                }
            }
        }
    }

    static func onNode(_ api: HTTPAPI, _ request: APIRequest) async throws(APIError) -> APIResponse {
        let node = request.restText
        if node.isEmpty { throw APIError(400, "Missing node name") }
        let filter = try request.filter(.session)
        return try await api.read(request, { $0.sessions(onNode: node) }) { self.list(request, filter, $0, $1) }
    }

    static func list(_ api: HTTPAPI, _ request: APIRequest) async throws(APIError) -> APIResponse {
        let filter = try request.filter(.session)
        return try await api.read(request, { $0.allSessions() }) { self.list(request, filter, $0, $1) }
    }

    private static func list(
        _ request: APIRequest, _ filter: RowFilter<Session>?, _ sessions: [Session], _ mark: ReadHeaders
    ) -> APIResponse {
        .json(request, mark: mark, capacity: sessions.count * 200) { writer in
            writer.array(sessions.filtered(by: filter)) { $0.session($1) }
        }
    }
}
