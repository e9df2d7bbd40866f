import APIModel
import AccessPolicy
import CatalogFilters
import ClusterAPI
import HTTPAPI
import JSON
import LocalAgent
import NIOCore
import Protocol
import Registry
import Threads
import Units

/// `/v1/agent/service…` and the local health routes (see Consul's API documentation, "Agent").
struct AgentServiceHandlers {
    let agent: any LocalAgentAPI

    func list(_ api: HTTPAPI, _ request: APIRequest) async throws(APIError) -> APIResponse {
        let filter = try request.filter(.service)
        let services = await self.agent.state().services
        return .json(request, capacity: services.count * 300) { writer in
            writer.object { writer in
                for row in services.lazy.map(\.row) where row.isVisible(to: request.caller) && filter.admits(row) {
                    writer.key(text: row.id)
                    writer.agentService(row, datacenter: api.cluster.identity.datacenter)
                }
            }
        }
    }

    /// With `?hash=`, this waits until the service's hash differs from the given one.
    func one(_ api: HTTPAPI, _ request: APIRequest) async throws(APIError) -> APIResponse {
        let id = request.restText
        if id.isEmpty { throw APIError(400, "Missing service ID") }
        let options = try ReadOptions(request.query, api.settings)
        let known = request.query["hash"]
        let deadline = ContinuousClock.now + .nanoseconds(Int64(options.wait.rawValue))
        var state = await self.agent.state()
        if let service = state.service(id) { try request.require(.read(.service, service.name)) }
        var current = try self.service(id, state, api)
        if !known.isEmpty && current.hash == known {
            let slot: Quota.Reservation = try api.startWaiting(request)
            defer { withExtendedLifetime(slot) {} }
            while current.hash == known {
                let left = deadline - .now
                if left <= .zero || request.connection?.ending == .draining { break }
                try await self.waitForChange(api, after: state.generation, left, request)
                state = await self.agent.state()
                current = try self.service(id, state, api)
            }
        }
        return APIResponse.json(request) {
            $0.agentService(current.service.row, datacenter: api.cluster.identity.datacenter, contentHash: current.hash)
        }.with("X-Consul-Contenthash", current.hash)
    }

    private func service(
        _ id: String, _ state: LocalState, _ api: HTTPAPI
    ) throws(APIError) -> (service: LogService, hash: String) {
        guard let service = state.service(id) else { throw APIError(404, "unknown service ID: \(id)") }
        var writer = JSONWriter()
        writer.agentService(service.row, datacenter: api.cluster.identity.datacenter)
        return (service, contentHash(writer.finish().readableBytesView))
    }

    private func waitForChange(
        _ api: HTTPAPI, after generation: UInt64, _ left: Duration, _ request: APIRequest
    ) async throws(APIError) {
        let agent = self.agent
        let timeout = Nanoseconds(left)
        let wait: @Sendable () async -> Void = { await agent.waitForChange(after: generation, timeout: timeout) }
        if let connection = request.connection { await connection.run(wait) } else { await wait() }
        if request.connection?.ending == .closed || Task.isCancelled { throw .clientGone }
    }

    func register(_ api: HTTPAPI, _ request: APIRequest) async throws(APIError) -> APIResponse {
        var warnings: [String] = []
        var definition = try request.decode { json throws(JSONError) in
            RegistrationPart.service.findUnread(in: json, &warnings)
            let definition: ServiceDefinition = try DefinitionDecoder.service(json)
            try DroppedChecks.refuse(inService: json)
            return definition
        }
        if let problem = definition.validate() { throw APIError(400, problem) }
        if definition.writtenChecks.contains(where: \.isScript) { try api.admitScript(of: request) }
        if !request.isUnasked, definition.token.isEmpty { definition.token = request.token }
        try await TakenListeners(agent: self.agent, api: api).refuse(in: definition, request)
        let replace = ["", "true"].contains(request.query.first("replace-existing-checks") ?? "no")
        var lost: [String] = await self.agent.checksLost(to: definition.writtenChecks)
        if let id = await self.agent.state().serviceLost(to: definition) {
            let short: String = .init(decoding: id.utf8.prefix(128), as: UTF8.self)
            lost.append(
                "a service and a sidecar have the id \(short), so one has replaced the other: give each its own id")
        }
        let response: APIResponse = try await api.change(
            .putService(definition, replacesChecks: replace, configured: false), at: self.agent, request
        ) {
            [.write(.service, definition.name)] + $0.needs(ofService: definition.effectiveID)
        }
        warnings += definition.unusedFields.map(\.inRequest)
        return api.reporting(lost + warnings, about: definition.effectiveID, in: response)
    }

    func deregister(_ api: HTTPAPI, _ request: APIRequest) async throws(APIError) -> APIResponse {
        let id = request.restText
        if id.isEmpty { throw APIError(400, "Missing service ID") }
        return try await api.change(.removeService(id), at: self.agent, request) { $0.needs(ofService: id) }
    }

    func maintenance(_ api: HTTPAPI, _ request: APIRequest) async throws(APIError) -> APIResponse {
        let id = request.restText
        if id.isEmpty { throw APIError(400, "Missing service ID") }
        let enabled = try request.enable()
        let (reason, token) = (request.query["reason"], request.isUnasked ? "" : request.token)
        return try await api.change(
            .maintainService(id, enabled: enabled, reason: reason, token: token), at: self.agent, request
        ) {
            $0.needs(ofService: id)
        }
    }

    // MARK: health

    func healthByID(_ api: HTTPAPI, _ request: APIRequest) async throws(APIError) -> APIResponse {
        let id = request.restText
        if id.isEmpty { throw APIError(400, "Missing serviceID") }
        let state = await self.agent.state()
        guard let service = state.service(id) else {
            let reason = "ServiceId \(id) not found"
            if request.wantsText { return self.text(404, reason) }
            return APIResponse.json(request, status: 404) { writer in
                writer.object {
                    $0.field("AggregatedStatus", "critical")
                    $0.field("Service") { $0.null() }
                    $0.field("Checks") { $0.null() }
                }
            }.with("X-Consul-Reason", reason)
        }
        try request.require(.read(.service, service.name))
        let checks: [LogCheck] = state.checks(of: service)
        let status = AggregatedStatus(checks)
        if request.wantsText { return self.text(status.httpStatus, status.rawValue) }
        return APIResponse.json(request, status: status.httpStatus) {
            self.write(service, checks, state, api, request.caller, &$0)
        }.with("X-Consul-Reason", status.rawValue)
    }

    func healthByName(_ api: HTTPAPI, _ request: APIRequest) async throws(APIError) -> APIResponse {
        let name = request.restText
        if name.isEmpty { throw APIError(400, "Missing service Name") }
        let state = await self.agent.state()
        let services = state.services(named: name)
        if services.isEmpty {
            let reason = "ServiceName \(name) Not Found"
            if request.wantsText { return self.text(404, reason) }
            return APIResponse.json(request, status: 404) { writer in writer.array { _ in } }
                .with("X-Consul-Reason", reason)
        }
        let checks: [[LogCheck]] = services.map { state.checks(of: $0) }
        let worst = AggregatedStatus.worst(checks.map { AggregatedStatus($0) })
        if request.wantsText { return self.text(worst.httpStatus, worst.rawValue) }
        return APIResponse.json(request, status: worst.httpStatus, capacity: services.count * 640) { writer in
            writer.array(zip(services, checks)) { self.write($1.0, $1.1, state, api, request.caller, &$0) }
        }.with("X-Consul-Reason", worst.rawValue)
    }

    private func write(
        _ service: LogService, _ checks: [LogCheck], _ state: LocalState, _ api: HTTPAPI,
        _ caller: Caller, _ writer: inout JSONWriter
    ) {
        writer.object { writer in
            writer.field("AggregatedStatus", AggregatedStatus(checks).rawValue)
            writer.field("Service") { $0.agentService(service.row, datacenter: api.cluster.identity.datacenter) }
            writer.key("Checks")
            // The checks of a hidden node still count for the status, because load balancers go by it.
            let seesNode = caller.permits(.read(.node, api.cluster.identity.nodeName))
            writer.array(checks.filter { seesNode || !$0.serviceID.isEmpty }) { writer, check in
                // Consul leaves these fields empty only in this response.
                var shown = check
                (shown.type, shown.interval, shown.timeout) = ("", "", "")
                writer.agentCheck(shown, in: state)
            }
        }
    }

    private func text(_ status: Int, _ text: String) -> APIResponse {
        APIResponse(status: status, content: .plain, body: .init(string: text)).with("X-Consul-Reason", text)
    }
}

extension APIRequest {
    /// Changes what is registered at this agent, and waits for the catalog until the client disconnects. A disconnect
    /// ends only the wait, not the change.
    func changing(
        _ change: @escaping @Sendable () async throws(LocalAgentError) -> Void
    ) async throws(APIError) -> APIResponse {
        let run: @Sendable () async -> Result<Void, LocalAgentError> = {
            do throws(LocalAgentError) { return .success(try await change()) } catch { return .failure(error) }
        }
        let result =
            if let connection { await connection.run(endsEarly: false, charging: self, run) } else { await run() }
        if case .failure(let error) = result { throw APIError(error) }
        return .empty
    }

    /// True for `?format=text`, or if `Accept` begins with plain text.
    var wantsText: Bool { self.query["format"] == "text" || self.acceptsText }

    /// The parameter `?enable=true|false` of the maintenance routes.
    func enable() throws(APIError) -> Bool {
        guard let text = self.query.first("enable") else { throw APIError(400, "Missing value for enable") }
        guard let enabled = goBool(text) else { throw APIError(400, "Invalid value for enable: \"\(text)\"") }
        return enabled
    }
}

/// The 64-bit FNV-1a hash as 16 hexadecimal digits. Clients treat it as opaque and only compare it.
func contentHash(_ bytes: some Sequence<UInt8>) -> String {
    var hash: UInt64 = 0xCBF2_9CE4_8422_2325
    for byte in bytes {
        hash ^= UInt64(byte)
        hash = hash &* 0x0000_0100_0000_01B3
    }
    let digits = String(hash, radix: 16)
    return String(repeating: "0", count: 16 - digits.count) + digits
}

extension Nanoseconds {
    init(_ duration: Duration) {
        let (seconds, attoseconds) = duration.components
        self.init(UInt64(max(seconds, 0)) * 1_000_000_000 + UInt64(max(attoseconds, 0) / 1_000_000_000))
    }
}
