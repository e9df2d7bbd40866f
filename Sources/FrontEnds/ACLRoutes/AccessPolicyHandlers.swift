import AccessPolicy
import Authentication
import ClusterAPI
import HTTPAPI
import Logging
import Registry
import Units

/// `/v1/acl/polic…` (see Consul's API documentation, "ACL Policies").
enum AccessPolicyHandlers {
    static func list(_ api: HTTPAPI, _ request: APIRequest) async throws(APIError) -> APIResponse {
        try await api.read(request, { $0.accessPolicies() }) { policies, mark in
            .json(request, mark: mark, capacity: policies.count * 256) { writer in
                writer.array(policies) { $0.accessPolicy($1, inList: true, in: .init(request)) }
            }
        }
    }

    static func read(_ api: HTTPAPI, _ request: APIRequest) async throws(APIError) -> APIResponse {
        let id = request.restText
        if id.isEmpty { throw APIError(400, "Missing policy ID") }
        try checkID(id, of: "policy")
        return try await self.show(api, request) { $0.accessPolicy(id) }
    }

    static func readByName(_ api: HTTPAPI, _ request: APIRequest) async throws(APIError) -> APIResponse {
        let name = request.restText
        if name.isEmpty { throw APIError(400, "Missing policy Name") }
        return try await self.show(api, request) { $0.accessPolicy(named: name) }
    }

    private static func show(
        _ api: HTTPAPI, _ request: APIRequest, _ find: (Registry) -> Answer<StoredAccessPolicy?>
    ) async throws(APIError) -> APIResponse {
        try await api.read(request, find) { policy, mark throws(APIError) in
            guard let policy else { throw .noObject("policy") }
            return .json(request, mark: mark, capacity: 512 + policy.rules.utf8.count) {
                $0.accessPolicy(policy, in: .init(request))
            }
        }
    }

    static func create(_ api: HTTPAPI, _ request: APIRequest) async throws(APIError) -> APIResponse {
        var wanted = try StoredAccessPolicy(request)
        wanted.id = try await IDs.new(
            api, request, written: wanted.id,
            refusal: APIError(400, "Cannot specify the ID when creating a new policy"),
            isTaken: { $0.accessPolicy($1).value != nil })
        try await api.create(StoredAccessPolicy.kind, wanted.id, request) { registry throws(AccessRecordError) in
            let policy = try wanted.prepared(replacing: nil)
            if registry.accessPolicy(named: policy.name).value != nil {
                throw .taken("Policy", "Policy with Name", policy.name)
            }
            return policy.hashed.document
        }
        return try await self.reply(wanted.id, api, request)
    }

    static func update(_ api: HTTPAPI, _ request: APIRequest) async throws(APIError) -> APIResponse {
        let id = request.restText
        if id.isEmpty { throw APIError(400, "Missing policy ID") }
        let wanted = try StoredAccessPolicy(request)
        if !wanted.id.isEmpty, wanted.id.lowercased() != id.lowercased() {
            throw APIError(400, "Policy ID in URL and payload do not match")
        }
        try checkID(id, of: "policy")
        try await api.change(StoredAccessPolicy.kind, id.lowercased(), request) { registry throws(AccessRecordError) in
            guard let existing = registry.accessPolicy(id).value else {
                throw AccessRecordError("cannot find policy \(id)")
            }
            var policy = try wanted.prepared(replacing: existing)
            policy.id = existing.id
            let namesake = registry.accessPolicy(named: policy.name).value
            if let namesake, namesake.id != policy.id { throw .taken("Policy", "policy with name", policy.name) }
            return policy.hashed.document
        }
        return try await self.reply(id, api, request)
    }

    private static func reply(
        _ id: String, _ api: HTTPAPI, _ request: APIRequest
    ) async throws(APIError) -> APIResponse {
        let policy = try await api.view(.default).registry.accessPolicy(id).value
        guard let policy else { throw .deletedMeanwhile }
        let response = APIResponse.json(request, capacity: 512 + policy.rules.utf8.count) {
            $0.accessPolicy(policy, in: .init(request))
        }
        return api.warning(policy.warnings, "a policy has a doubtful setting", ("policy", policy.name), response)
    }

    static func delete(_ api: HTTPAPI, _ request: APIRequest) async throws(APIError) -> APIResponse {
        let id = request.restText.lowercased()
        if id.isEmpty { throw APIError(400, "Missing policy ID") }
        try checkID(id, of: "policy")
        for (builtin, name) in [
            (ReservedID.globalManagement, "global-management"), (ReservedID.globalReadOnly, "builtin/global-read-only"),
        ] where id == builtin {
            throw APIError(500, "Delete operation not permitted on the builtin \(name) policy")
        }
        return try await api.delete(StoredAccessPolicy.kind, id, request)
    }
}

extension AccessRecordError {
    /// Consul writes the words differently when it creates and when it updates.
    static func taken(_ kind: String, _ words: String, _ name: String) -> AccessRecordError {
        AccessRecordError("Invalid \(kind): A \(words) \"\(name)\" already exists")
    }
}
