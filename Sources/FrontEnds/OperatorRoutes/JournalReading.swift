import AccessPolicy
import ClusterAPI
import HTTPAPI
import JSON
import Registry
import Undo
import Units

/// The parts that all routes of the journal share.
public enum JournalReading {
    /// A time, or how long ago.
    public static func time(_ text: String, _ name: String) throws(APIError) -> UInt64 {
        if let time = RFC3339.parse(text) { return time }
        guard let ago = GoDuration.parse(text) else {
            throw APIError(
                400, "Invalid \(name) \"\(text)\": write a time such as 2026-01-31T14:00:00Z, or a duration such as 1h")
        }
        let now: UInt64 = SystemClock.wallTime()
        return now - min(now, ago.rawValue)
    }

    /// The accessors of all tokens with this name or description, and the name itself: it may be an accessor or a node.
    /// Without `acl:read`, the caller finds only its own token.
    public static func authors(_ name: String, _ caller: Caller, _ registry: Registry) -> Set<String> {
        let documents: [Document] =
            caller.permits(.read(.acl))
            ? registry.documents(AccessToken.kind).value
            : registry.document(AccessToken.kind, namedExactly: caller.accessor).value.map { [$0] } ?? []
        let tokens: [AccessToken] = documents.compactMap { AccessToken($0) }
        return Set(tokens.filter { $0.name == name || $0.description == name }.map(\.id)).union([name])
    }

    /// The descriptions of the tokens among these authors.
    public static func names(of authors: [String], _ caller: Caller, _ registry: Registry) -> [String: String] {
        guard caller.permits(.read(.acl)) else { return [:] }
        var names: [String: String] = [:]
        for accessor in Set(authors) where !accessor.isEmpty {
            let token: AccessToken? = registry.document(AccessToken.kind, namedExactly: accessor).value
                .flatMap { AccessToken($0) }
            names[accessor] = token.map { $0.description.isEmpty ? $0.name : $0.description }
        }
        return names
    }

    /// The old values that this server has.
    public static func versions(
        _ query: VersionQuery, _ api: HTTPAPI, _ request: APIRequest
    ) async throws(APIError) -> VersionList {
        guard let source = try api.server as? any VersionSource else {
            throw APIError(500, "this process keeps no journal")
        }
        var query: VersionQuery = query
        query.owner = request.identity
        do { return try await source.versions(query) } catch { throw APIError(error as? ClusterError ?? .shuttingDown) }
    }
}
