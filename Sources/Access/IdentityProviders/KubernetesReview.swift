import AccessPolicy
import FoundationEssentials
import JSON
import Units
import WebClient

/// Asks Kubernetes whose token it is.
struct KubernetesReview {
    let settings: AuthMethodSettings
    let send: ProviderClient.Send

    /// This annotation of a service account replaces the account's name.
    private static let annotation = "consul.hashicorp.com/service-name"

    func identity(of credential: String) async throws(IdentityError) -> ProvenIdentity {
        let user = try await self.reviewed(credential)
        let parts = (user["username"]?.text ?? "").split(separator: ":", omittingEmptySubsequences: false)
        guard parts.count == 4, parts[0] == "system", parts[1] == "serviceaccount", !parts[2].isEmpty, !parts[3].isEmpty
        else { throw .refusedByProvider("username returned is not a service account") }
        let (space, name) = (String(parts[2]), String(parts[3]))
        var identity = ProvenIdentity(values: ["namespace": space])
        identity.values["name"] = try await self.annotatedName(space, name) ?? name
        identity.values["uid"] = user["uid"]?.text
        return identity
    }

    private func reviewed(_ credential: String) async throws(IdentityError) -> [String: JSONValue] {
        let review = JSONValue([
            "apiVersion": .string("authentication.k8s.io/v1"), "kind": .string("TokenReview"),
            "spec": JSONValue(["token": .string(credential)]),
        ])
        guard let body = try? JSONEncoder().encode(review) else { throw .malformed("it can't be written as JSON") }
        let path = "/apis/authentication.k8s.io/v1/tokenreviews"
        let status = try await self.ask("POST", path, Array(body))["status"]?.fields ?? [:]
        if let error = status["error"]?.text, !error.isEmpty {
            throw .refusedByProvider(
                Redaction.repeating(error, hiding: [Secret(self.settings.reviewer), Secret(credential)]))
        }
        guard status["authenticated"] == .bool(true) else {
            throw .refusedByProvider("service account jwt not valid")
        }
        return status["user"]?.fields ?? [:]
    }

    private func annotatedName(_ space: String, _ name: String) async throws(IdentityError) -> String? {
        let path = "/api/v1/namespaces/\(PercentEncoding.of(space))/serviceaccounts/\(PercentEncoding.of(name))"
        let account = try await self.ask("GET", path)
        return account["metadata"]?.fields["annotations"]?.fields[Self.annotation]?.text
    }

    private func ask(
        _ method: String, _ path: String, _ body: [UInt8] = []
    ) async throws(IdentityError) -> [String: JSONValue] {
        var request = ProviderRequest(
            method: method, url: self.settings.kubernetesURL + path,
            headers: ["Authorization": "Bearer \(self.settings.reviewer)"],
            body: body, authorities: self.settings.authorities)
        if !body.isEmpty { request.headers["Content-Type"] = "application/json" }
        let reply = try await self.send(request)
        guard (200...201).contains(reply.status), let object = JSONValue.strictObject(reply.body) else {
            throw .provider("Kubernetes responds to \(method) \(path) with the status \(reply.status)")
        }
        return object
    }
}
