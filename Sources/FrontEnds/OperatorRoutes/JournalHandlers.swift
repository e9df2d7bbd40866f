import APIAnswers
import AccessPolicy
import ClusterAPI
import HTTPAPI
import JSON
import Registry
import Undo
import Units

/// `GET /v1/operator/journal`: what changed, when and by whom. The newest rows come first.
enum JournalHandlers {
    private static let mostRows = 10_000
    private static let valueBytesMax: Int = 8192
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
            query.by = JournalReading.authors(name, request.caller, registry)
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
            if api.settings.listsKeysByRight, self.removeUnlisted(&page, for: request.caller) {
                mark.isFiltered = request.caller.kind == .token
            }
            rows += page.prefix(wanted - rows.count)
            if count < query.limit || rows.count == wanted { break }
            (query.before, query.limit) = (oldest, max(wanted, JournalQuery().limit))
        }
        if query.withValues { try await self.addValues(to: &rows, api, request) }
        let names = JournalReading.names(of: rows.map(\.by), request.caller, registry)
        return .json(request, mark: mark, capacity: rows.count * 300) { writer in
            writer.array(rows) { $0.encode(JournalChange($1, by: names[$1.by] ?? "")) }
        }
    }

    /// The journal is a list of keys, too. Returns true if a row was removed.
    private static func removeUnlisted(_ rows: inout [JournalRow], for caller: Caller) -> Bool {
        let count: Int = rows.count
        rows.removeAll { $0.kind == .key && !caller.permits(AccessQuestion(.list, .key, .named($0.name))) }
        return rows.count < count
    }

    private static func rows(_ api: HTTPAPI, _ query: JournalQuery) async throws(APIError) -> [JournalRow] {
        let server = try api.server
        return try await APIError.converting(await server.journal(query))
    }

    /// Gives the rows of keys their previous values, if those are short.
    private static func addValues(
        to rows: inout [JournalRow], _ api: HTTPAPI, _ request: APIRequest
    ) async throws(APIError) {
        let places: [Int] = rows.indices.reversed().filter {
            rows[$0].kind == .key && rows[$0].count == 1 && [.changed, .deleted].contains(rows[$0].action)
                && rows[$0].value == nil
        }
        guard let first = places.map({ rows[$0].index }).min(), let last = places.map({ rows[$0].index }).max()
        else { return }
        let wanted: Set<Place> = Set(places.map { Place(index: rows[$0].index, key: rows[$0].name) })
        var query = VersionQuery()
        query.indexes = first...last
        query.selectors = [RecordSelector(.key, ByteKey(request.query["key"]), isPrefix: true)]
        query.admits = { change in
            guard case .key(let key, let before?, _) = change.subject, !change.isErased else { return false }
            return before.size <= Self.valueBytesMax && wanted.contains(Place(index: change.index, key: key))
        }
        // One transaction may change a key several times.
        var values: [Place: ArraySlice<[UInt8]?>] = [:]
        for change in try await JournalReading.versions(query, api, request).changes {
            guard case .key(let key, let before, _) = change.subject else { continue }
            values[Place(index: change.index, key: key), default: []].append(before?.value)
        }
        for place in places {
            rows[place].value = values[Place(index: rows[place].index, key: rows[place].name)]?.popFirst() ?? nil
        }
    }

    private struct Place: Hashable {
        var index: LogIndex
        var key: ByteKey
    }

    // MARK: - Parameters

    private static func query(_ parameters: Query) throws(APIError) -> JournalQuery {
        var query = JournalQuery()
        if let text = self.text("since", parameters) { query.since = try JournalReading.time(text, "since") }
        if let text = self.text("until", parameters) { query.until = try JournalReading.time(text, "until") }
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
}
