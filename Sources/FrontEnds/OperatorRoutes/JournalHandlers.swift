import APIAnswers
import AccessPolicy
import ClusterAPI
import HTTPAPI
import JSON
import Registry
import Units

/// `GET /v1/operator/journal`: what changed, when and by whom. The newest rows come first.
enum JournalHandlers {
    private static let mostRows = 10_000
    /// After a change, others that follow soon are waited for.
    private static let pause = Nanoseconds.milliseconds(100)

    /// What callers need to see all rows. `ProtectedRow` decides about each.
    static func listed(_ request: APIRequest) -> [AccessQuestion] {
        func all(_ resource: AccessResource) -> AccessQuestion { .init(.read, resource, .all) }
        let kinds = request.query.all("kind").flatMap { $0.split(separator: ",") }
            .compactMap { JournalRow.Kind(rawValue: String($0)) }
        return (kinds.isEmpty ? JournalRow.Kind.allCases : kinds).flatMap { kind -> [AccessQuestion] in
            switch kind {
            case .key: [all(.key)]
            case .node: [all(.node)]
            case .service, .check: [all(.node), all(.service)]
            case .intention: [all(.intention)]
            case .config: [all(.service), .read(.operator)]
            case .query: [all(.query)]
            case .token, .policy, .role: [.read(.acl)]
            case .admission, .authority, .restore: [.read(.operator)]
            }
        }
    }

    static func list(_ api: HTTPAPI, _ request: APIRequest) async throws(APIError) -> APIResponse {
        var query = try self.query(request.query)
        var registry = Registry()
        let waited = try await api.read(
            request,
            {
                registry = $0
                return $0.journalIndex.map { Shown($0) }
            }, { _, mark in APIResponse(mark: mark) })
        guard var mark = waited.mark else { return waited }
        if request.isBlocking { _ = await request.pause(Self.pause) }
        if let name = request.query.first("by"), !name.isEmpty {
            query.by = self.authors(name, request.caller, registry)
        }
        var rows: [JournalRow] = []
        let wanted = query.limit
        // A caller who may see little still gets as many rows as were asked for, if there are that many among these.
        for _ in 0..<16 {
            var page = try await self.rows(api, query)
            let (count, oldest) = (page.count, page.last?.id)
            if !request.caller.isUnlimited, page.removeHidden(from: request.caller) {
                mark.isFiltered = request.caller.kind == .token
            }
            rows += page.prefix(wanted - rows.count)
            if count < query.limit || rows.count == wanted { break }
            (query.before, query.limit) = (oldest, max(wanted, JournalQuery().limit))
        }
        let names = self.names(of: rows, request.caller, registry)
        return .json(request, mark: mark, capacity: rows.count * 300) { writer in
            writer.array(rows) { $0.encode(JournalChange($1, by: names[$1.by] ?? "")) }
        }
    }

    private static func rows(_ api: HTTPAPI, _ query: JournalQuery) async throws(APIError) -> [JournalRow] {
        let server = try api.server
        return try await APIError.converting(await server.journal(query))
    }

    // MARK: - Parameters

    private static func query(_ parameters: Query) throws(APIError) -> JournalQuery {
        var query = JournalQuery()
        if let text = self.text("since", parameters) { query.since = try self.time(text, "since") }
        if let text = self.text("until", parameters) { query.until = try self.time(text, "until") }
        if let text = self.text("after", parameters) { query.after = try self.number(text, "after") }
        if let text = self.text("before", parameters) { query.before = try self.number(text, "before") }
        if let text = self.text("limit", parameters) {
            let limit = try self.number(text, "limit")
            guard (1...UInt64(self.mostRows)).contains(limit) else {
                throw APIError(400, "Invalid limit \"\(text)\": it must be from 1 to \(self.mostRows)")
            }
            query.limit = Int(limit)
        }
        for text in parameters.parameters.filter({ $0.name == "kind" }).flatMap({ $0.value.split(separator: ",") }) {
            guard let kind = JournalRow.Kind(rawValue: String(text)) else {
                let known = JournalRow.Kind.allCases.map(\.rawValue).joined(separator: ", ")
                throw APIError(400, "Invalid kind \"\(text)\": the kinds are \(known)")
            }
            query.kinds.insert(kind)
        }
        query.service = self.text("service", parameters)
        query.node = self.text("node", parameters)
        query.keyPrefix = self.text("key", parameters).map { ByteKey($0) }
        query.withValues = parameters.has("values")
        return query
    }

    private static func text(_ name: String, _ parameters: Query) -> String? {
        parameters.first(name).flatMap { $0.isEmpty ? nil : $0 }
    }

    private static func number(_ text: String, _ name: String) throws(APIError) -> UInt64 {
        guard let number = UInt64(text), !text.hasPrefix("+") else {
            throw APIError(400, "Invalid \(name) \"\(text)\"")
        }
        return number
    }

    /// A time, or how long ago.
    private static func time(_ text: String, _ name: String) throws(APIError) -> UInt64 {
        if let time = RFC3339.parse(text) { return time }
        guard let ago = GoDuration.parse(text) else {
            throw APIError(
                400, "Invalid \(name) \"\(text)\": write a time such as 2026-01-31T14:00:00Z, or a duration such as 1h")
        }
        let now = SystemClock.wallTime()
        return now - min(now, ago.rawValue)
    }

    // MARK: - Who

    /// The accessors of all tokens with this name or description, and the name itself: it may be an accessor or a node.
    private static func authors(_ name: String, _ caller: Caller, _ registry: Registry) -> Set<String> {
        guard caller.permits(.read(.acl)) else { return [name] }
        let tokens = registry.documents(AccessToken.kind).value.compactMap { AccessToken($0) }
        return Set(tokens.filter { $0.name == name || $0.description == name }.map(\.id)).union([name])
    }

    private static func names(
        of rows: [JournalRow], _ caller: Caller, _ registry: Registry
    ) -> [String: String] {
        guard caller.permits(.read(.acl)) else { return [:] }
        var names: [String: String] = [:]
        for accessor in Set(rows.map(\.by)) where !accessor.isEmpty {
            let token = registry.document(AccessToken.kind, namedExactly: accessor).value.flatMap { AccessToken($0) }
            names[accessor] = token.map { $0.description.isEmpty ? $0.name : $0.description }
        }
        return names
    }
}
