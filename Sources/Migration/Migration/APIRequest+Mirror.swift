import HTTPAPI
import JSON
import MeshPolicy
import Units

// Consul, or one of its older versions, takes some requests in a wider sense than Serai does. Those must not reach it.
extension APIRequest {
    /// True if the route's own handler must answer, from the mirror. It then changes nothing.
    /// - Throws: 400 if neither of the two can obey the request.
    func needsMirror(_ route: RelayedRoute) throws(APIError) -> Bool {
        let pattern: String = self.relayedRoute?.pattern.description ?? ""
        if route == .write, try self.flag("dry-run") == true || self.namesOtherEntry(pattern) { return true }
        if pattern == "/v1/kv/*", self.method == .delete, self.isRedirectedToOtherKey {
            throw APIError(
                400,
                "Consul owns the data until serai migrate finish, and would take this for another key: "
                    + "leave out extra slashes and dots")
        }
        // Only Serai's peerings count for a machine that has moved.
        if route == .discovery, !self.query["peer"].isEmpty { return true }
        let ignored: [String] = route == .write ? ["if-index"] : Self.ignored[pattern] ?? []
        guard let name = ignored.first(where: { self.query.all($0).contains { !$0.isEmpty } }) else { return false }
        if route == .discovery, !self.query.has("consistent") { return true }
        throw APIError(
            400, "Consul owns the data until serai migrate finish, and may ignore ?\(name) here: leave it out")
    }

    private static let ignored: [String: [String]] = [
        "/v1/catalog/services": ["filter"], "/v1/config/*": ["filter"], "/v1/session/list": ["filter"],
        "/v1/session/node/*": ["filter"], "/v1/catalog/node/*": ["node-meta"], "/v1/health/node/*": ["node-meta"],
        "/v1/catalog/node-services/*": ["node-meta"], "/v1/catalog/connect/*": ["tag"], "/v1/health/connect/*": ["tag"],
        "/v1/health/ingress/*": ["tag"], "/v1/acl/tokens": ["servicename"],
    ]

    /// Consul redirects a path to its clean form: `a//b` to `a/b`, and `/` to all keys.
    private var isRedirectedToOtherKey: Bool {
        let name: ArraySlice<UInt8> = self.keyName
        if name.isEmpty { return !self.rest.isEmpty }
        let parts: [ArraySlice<UInt8>] = name.split(separator: UInt8(ascii: "/"), omittingEmptySubsequences: false)
        return parts.dropLast().contains(where: \.isEmpty)
            || parts.contains { $0.elementsEqual(".".utf8) || $0.elementsEqual("..".utf8) }
    }

    /// True for a kind with a single entry, and another name than that one's. The handler refuses it.
    private func namesOtherEntry(_ pattern: String) -> Bool {
        var parts: [String] = []
        if pattern == "/v1/config/*" {
            parts = self.restText.split(separator: "/", maxSplits: 1).map(String.init)
        } else if pattern == "/v1/config", let fields = try? JSONFields(try self.json(), type: "") {
            parts = [fields["Kind"]?.text ?? "", fields["Name"]?.text ?? ""]
        }
        guard parts.count == 2, let kind = ConfigEntry.Kind(rawValue: parts[0]) else { return false }
        do { try kind.check(name: parts[1]) } catch { return true }
        return false
    }
}
