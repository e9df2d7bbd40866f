import AccessPolicy
import ClusterAPI
import HTTPAPI
import Registry

/// Tells the ways to log in to people who have no token yet. The answers contain names, and no settings.
enum LoginMethodHandlers {
    /// For browsers that only know OpenID Connect.
    static func ofBrowsers(_ api: HTTPAPI, _ request: APIRequest) async throws(APIError) -> APIResponse {
        try await self.list([.oidc], api, request)
    }

    /// Service accounts of Kubernetes belong to programs, so their methods are left out.
    static func ofPeople(_ api: HTTPAPI, _ request: APIRequest) async throws(APIError) -> APIResponse {
        try await self.list([.oidc, .jwt], api, request)
    }

    private static func list(
        _ kinds: Set<AuthMethodSettings.Kind>, _ api: HTTPAPI, _ request: APIRequest
    ) async throws(APIError) -> APIResponse {
        let methods = try await api.view(.default).registry.authMethods().value
            .filter { kinds.contains($0.settings.kind) }
        return .json(request, capacity: methods.count * 96) { writer in
            writer.array(methods) { writer, method in
                writer.object { writer in
                    writer.field("Name", method.name)
                    writer.field("Type", method.settings.kind.rawValue)
                    writer.optionalField("DisplayName", method.displayName)
                }
            }
        }
    }
}
