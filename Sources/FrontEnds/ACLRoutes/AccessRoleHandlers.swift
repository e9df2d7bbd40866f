import AccessPolicy
import Authentication
import ClusterAPI
import HTTPAPI
import Registry
import Units

/// `/v1/acl/role…` (see Consul's API documentation, "ACL Roles").
enum AccessRoleHandlers {
    static func list(_ api: HTTPAPI, _ request: APIRequest) async throws(APIError) -> APIResponse {
        let policy = request.query["policy"].lowercased()
        return try await api.read(
            request,
            { registry in
                registry.accessRoles().following(registry.sharedAccessChanges).map { roles in
                    var names = AccessNames(registry)
                    return roles.filter { policy.isEmpty || $0.grants.policies.contains(policy) }
                        .map { ShownRole($0, &names) }
                }
            }
        ) { roles, mark in
            .json(request, mark: mark, capacity: roles.count * 256) { writer in
                writer.array(roles) { $0.accessRole($1, in: .init(request)) }
            }
        }
    }

    static func read(_ api: HTTPAPI, _ request: APIRequest) async throws(APIError) -> APIResponse {
        let id = request.restText
        if id.isEmpty { throw APIError(400, "Missing role ID") }
        try checkID(id, of: "role")
        return try await self.show(api, request) { $0.accessRole(id) }
    }

    static func readByName(_ api: HTTPAPI, _ request: APIRequest) async throws(APIError) -> APIResponse {
        let name = request.restText
        if name.isEmpty { throw APIError(400, "Missing role Name") }
        return try await self.show(api, request) { $0.accessRole(named: name) }
    }

    private static func show(
        _ api: HTTPAPI, _ request: APIRequest, _ find: (Registry) -> Answer<AccessRole?>
    ) async throws(APIError) -> APIResponse {
        try await api.read(
            request,
            { registry in
                find(registry).following(registry.sharedAccessChanges).map { role in
                    var names = AccessNames(registry)
                    return role.map { ShownRole($0, &names) }
                }
            }
        ) { role, mark throws(APIError) in
            guard let role else { throw .noObject("role") }
            return .json(request, mark: mark, capacity: 512) { $0.accessRole(role, in: .init(request)) }
        }
    }

    static func create(_ api: HTTPAPI, _ request: APIRequest) async throws(APIError) -> APIResponse {
        let draft = try AccessRoleDraft(request)
        let id: String = try await IDs.new(
            api, request, written: draft.role.id,
            refusal: APIError(400, "Cannot specify the ID when creating a new role"),
            isTaken: { $0.accessRole($1).value != nil })
        try await api.create(AccessRole.kind, id, request) { registry throws(AccessRecordError) in
            var role = try draft.linked(in: registry)
            role.id = id
            if registry.accessRole(named: role.name).value != nil { throw .taken("Role", "Role with Name", role.name) }
            return role.hashed.document
        }
        return try await self.reply(id, api, request)
    }

    static func update(_ api: HTTPAPI, _ request: APIRequest) async throws(APIError) -> APIResponse {
        let id = request.restText
        if id.isEmpty { throw APIError(400, "Missing role ID") }
        let draft = try AccessRoleDraft(request)
        if !draft.role.id.isEmpty, draft.role.id.lowercased() != id.lowercased() {
            throw APIError(400, "Role ID in URL and payload do not match")
        }
        try checkID(id, of: "role")
        try await api.change(AccessRole.kind, id.lowercased(), request) { registry throws(AccessRecordError) in
            guard let existing = registry.accessRole(id).value else {
                throw AccessRecordError("cannot find role \(id)")
            }
            var role = try draft.linked(in: registry)
            role.id = existing.id
            let namesake = registry.accessRole(named: role.name).value
            if let namesake, namesake.id != role.id { throw .taken("Role", "role with name", role.name) }
            return role.hashed.document
        }
        return try await self.reply(id, api, request)
    }

    private static func reply(
        _ id: String, _ api: HTTPAPI, _ request: APIRequest
    ) async throws(APIError) -> APIResponse {
        let registry = try await api.view(.default).registry
        guard let role = registry.accessRole(id).value else { throw .deletedMeanwhile }
        var names = AccessNames(registry)
        let shown = ShownRole(role, &names)
        return .json(request, capacity: 512) { $0.accessRole(shown, in: .init(request)) }
    }

    static func delete(_ api: HTTPAPI, _ request: APIRequest) async throws(APIError) -> APIResponse {
        let id = request.restText.lowercased()
        if id.isEmpty { throw APIError(400, "Missing role ID") }
        try checkID(id, of: "role")
        return try await api.delete(AccessRole.kind, id, request)
    }
}
