import APIModel
import AccessPolicy
import CatalogFilters
import ClusterAPI
import Filter
import HTTPAPI
import JSON
import LocalAgent
import Protocol
import Registry
import Units

/// `/v1/agent/check…` (see Consul's API documentation, "Agent").
struct AgentCheckHandlers {
    let agent: any LocalAgentAPI

    func list(_ api: HTTPAPI, _ request: APIRequest) async throws(APIError) -> APIResponse {
        let exposedPort: @Sendable (String) -> Int = { [agent = self.agent] in agent.exposedChecks?[$0]?.port ?? 0 }
        let filter = try request.filter(.agentCheck(exposedAt: exposedPort), namesOnlyMismatch: true)
        let state = await self.agent.state()
        let checks = state.checks
        return .json(request, capacity: checks.count * 320) { writer in
            writer.object { writer in
                for check in checks {
                    let row = check.row(in: state)
                    // Here, unlike in the catalog, a service's check needs no right for the node.
                    let need: AccessQuestion =
                        row.serviceName.isEmpty ? .read(.node, row.node) : .read(.service, row.serviceName)
                    guard request.caller.permits(need), filter.admits(row) else { continue }
                    writer.key(text: check.id)
                    writer.check(row, exposedPort: exposedPort(check.id))
                }
            }
        }
    }

    func register(_ api: HTTPAPI, _ request: APIRequest) async throws(APIError) -> APIResponse {
        var warnings: [String] = []
        var definition = try request.decode { json throws(JSONError) in
            RegistrationPart.check.findUnread(in: json, &warnings)
            let definition: CheckDefinition = try DefinitionDecoder.check(json)
            try DroppedChecks.refuse(inCheck: json)
            return definition
        }
        if definition.name.isEmpty { throw APIError(400, "Missing check name") }
        if !definition.hasValidStatus { throw APIError(400, "Bad check status") }
        if let problem = definition.validate() { throw APIError(400, "Invalid check: \(problem)") }
        if definition.isScript { try api.admitScript(of: request) }
        if !request.isUnasked, definition.token.isEmpty { definition.token = request.token }
        let lost: [String] = await self.agent.checksLost(to: [definition])
        let response: APIResponse = try await api.change(
            .putCheck(definition, configured: false), at: self.agent, request
        ) {
            $0.needs(ofChecksOf: definition.serviceID, on: api.cluster.identity.nodeName)
                + $0.needs(ofCheck: definition.effectiveID)
        }
        warnings += definition.unusedFields.map(\.inRequest)
        return api.reporting(lost + warnings, about: definition.effectiveID, in: response)
    }

    func deregister(_ api: HTTPAPI, _ request: APIRequest) async throws(APIError) -> APIResponse {
        let id = try self.id(request)
        return try await api.change(.removeCheck(id), at: self.agent, request) { $0.needs(ofCheck: id) }
    }

    private func id(_ request: APIRequest) throws(APIError) -> String {
        let id = request.restText
        if id.isEmpty { throw APIError(400, "Missing check ID") }
        return id
    }

    func pass(_ api: HTTPAPI, _ request: APIRequest) async throws(APIError) -> APIResponse {
        try await self.report(api, request, "passing")
    }

    func warn(_ api: HTTPAPI, _ request: APIRequest) async throws(APIError) -> APIResponse {
        try await self.report(api, request, "warning")
    }

    func fail(_ api: HTTPAPI, _ request: APIRequest) async throws(APIError) -> APIResponse {
        try await self.report(api, request, "critical")
    }

    private func report(
        _ api: HTTPAPI, _ request: APIRequest, _ status: String
    ) async throws(APIError) -> APIResponse {
        try await self.update(api, request, try self.id(request), status, request.query["note"])
    }

    func update(_ api: HTTPAPI, _ request: APIRequest) async throws(APIError) -> APIResponse {
        let id = try self.id(request)
        let (status, output) = try request.decode { json throws(JSONError) in
            let fields = try JSONFields(json, type: "agent.checkUpdate", snake: true)
            return (try fields.string("Status"), try fields.string("Output"))
        }
        if !["passing", "warning", "critical"].contains(status) {
            throw APIError(400, "Invalid check status: '\(status)'")
        }
        return try await self.update(api, request, id, status, output)
    }

    private func update(
        _ api: HTTPAPI, _ request: APIRequest, _ id: String, _ status: String, _ output: String
    ) async throws(APIError) -> APIResponse {
        if !request.isUnasked {
            // A check that is registered only now must not get this result.
            guard let need = await self.agent.state().needs(ofCheck: id).first else {
                throw APIError(LocalAgentError.unknownCheck(id))
            }
            try request.require(need)
        }
        return try await request.changing { [agent = self.agent] () async throws(LocalAgentError) in
            try await agent.updateCheck(id, status: status, output: output)
        }
    }
}

extension LocalAgentAPI {
    /// Warnings for the checks that these would replace by accident. An id belongs to one check of a node, and a service that loses
    /// its only check counts as healthy.
    func checksLost(to checks: [CheckDefinition]) async -> [String] {
        if checks.isEmpty { return [] }
        let state: LocalState = await self.state()
        var ids: Set<ByteKey> = []
        func short(_ id: String) -> String { String(decoding: id.utf8.prefix(128), as: UTF8.self) }
        return checks.compactMap { (check: CheckDefinition) -> String? in
            let id: String = check.effectiveID
            guard ids.insert(ByteKey(id)).inserted else {
                return "two checks have the id \(short(id)), and only one runs: give each its own id"
            }
            guard let old = state.check(id), old.serviceID != check.serviceID else { return nil }
            let owner: String = old.serviceID.isEmpty ? "the node" : "the service \(short(old.serviceID))"
            return "\(owner) has lost its check \(short(id)) to this registration: give each check its own id"
        }
    }
}
