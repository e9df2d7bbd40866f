import AccessPolicy
import Backups
import ClusterAPI
import HTTPAPI
import JSON
import OperatorRoutes
import Registry
import Synchronization
import Undo
import Units

/// `GET /v1/operator/journal/undo`: the plan that takes chosen writes back.
struct UndoHandler: Sendable {
    let snapshot: any SnapshotAPI

    private static let parameters: [String] = [
        "at", "by", "since", "until", "only", "key", "overwrite", "values", OldValues.parameter,
    ]
    /// A plan takes about ten times the bytes of its old values.
    private static let largePlans = Atomic(0)
    private static let largePlansMax: Int = 2
    /// Of the journal's kinds, these never come back.
    private static let uncovered: Set<JournalRow.Kind> = [
        .node, .service, .check, .token, .authority, .restore, .admission,
    ]

    func plan(_ api: HTTPAPI, _ request: APIRequest) async throws(APIError) -> APIResponse {
        try Planning.refuseOthers(than: Self.parameters, request)
        let planner: UndoPlanner = try Planning.planner(api, request)
        let present: Registry = try await api.view(.default).registry
        let query: VersionQuery = try await self.query(present, api, request)
        let list: VersionList
        switch try await OldValues.read(query, at: "/v1/operator/journal/undo", api, request) {
        case .answered(let response): return response
        case .here(let found): list = found
        }
        if let change = list.refused { throw Self.refusal(of: change, api, request) }
        request.note(.write, list.changes)
        let isLarge: Bool = list.changes.count > 10_000 || list.changes.reduce(0) { $0 + $1.size } > 4 << 20
        defer { if isLarge { Self.largePlans.subtract(1, ordering: .relaxed) } }
        if isLarge, Self.largePlans.add(1, ordering: .relaxed).newValue > Self.largePlansMax {
            throw APIError(
                429, "the server makes \(Self.largePlansMax) large plans at a time: try again in some seconds")
        }
        let rows: [JournalRow] = try await self.rows(query, api, request)
        let left: [String] = Set(rows.map(\.kind)).intersection(Self.uncovered).map(\.rawValue).sorted()
        // The loss of another writer may span this index.
        let isUncovered: Bool =
            request.query.has("at") && !rows.isEmpty && rows.allSatisfy { Self.uncovered.contains($0.kind) }
        if list.changes.isEmpty, list.loss == nil || isUncovered { throw Self.nothing(but: left, request) }
        var notes = UndoPlan()
        notes.Warnings = self.warnings(list, left, present, request) + Self.hiddenWarning(query, request.caller)
        notes.Since = request.query.has("since") ? RFC3339.format(query.times.lowerBound) : nil
        notes.Missing = list.loss.map(OldValues.missing)
        if request.caller.permits(.read(.operator)) {
            notes.Missing?.Backup = self.backup(
                before: request.query.has("at") ? rows.first?.shownTime : query.times.lowerBound, query)
        }
        let secrets: TokenSecrets = try api.server.tokenSecrets
        return try await Planning.onPool { [notes] () throws(APIError) in
            var planner: UndoPlanner = planner
            try Self.undoRecords(list.changes, present, secrets, request, with: &planner)
            planner.undoKeys(list.changes, in: present)
            var plan: UndoPlan = planner.finish()
            (plan.Warnings, plan.Since, plan.Missing) = (notes.Warnings, notes.Since, notes.Missing)
            return .json(request, encoding: plan)
        }
    }

    // MARK: - Which writes

    private func query(_ present: Registry, _ api: HTTPAPI, _ request: APIRequest) async throws(APIError)
        -> VersionQuery
    {
        var query = VersionQuery()
        query.selectors = try Planning.selectors("only", request, areNeeded: false)
        try Planning.authorize(&query, .write, api, request)
        if let number = try Planning.number("at", request) {
            guard !["by", "since", "until"].contains(where: request.query.has) else {
                throw APIError(400, "choose the writes either by an index, or by a time")
            }
            let index = LogIndex(number)
            guard index <= present.appliedIndex else {
                throw APIError(400, "no write has the index \(number): use one that the journal or a history shows")
            }
            query.indexes = index...index
            return query
        }
        guard let since = request.query.first("since"), request.query.has("by") || !query.selectors.isEmpty else {
            throw APIError(400, "choose the writes by an index, or by since together with by or only")
        }
        let start: UInt64 = try JournalReading.time(since, "since")
        var end: UInt64 = query.times.upperBound
        if let until = request.query.first("until") { end = try JournalReading.time(until, "until") }
        guard start < end else { throw APIError(400, "since must be before until") }
        (query.times, query.indexes) = (start..<end, .zero...present.appliedIndex)
        if let name = request.query.first("by") { query.by = try await self.authors(name, present, api, request) }
        return query
    }

    /// A leaked token is deleted before its writes are undone. The journal still has its description.
    private func authors(
        _ name: String, _ present: Registry, _ api: HTTPAPI, _ request: APIRequest
    ) async throws(APIError) -> Set<String> {
        guard !name.isEmpty else { throw APIError(400, "by needs the accessor ID or the description of a token") }
        let authors: Set<String> = JournalReading.authors(name, request.caller, present)
        guard request.caller.permits(.read(.acl)) else { return authors }
        var query = JournalQuery()
        (query.kinds, query.limit) = ([.token], 10_000)
        let server: any ServerAPI = try api.server
        let rows: [JournalRow] = try await APIError.converting(await server.journal(query))
        return authors.union(rows.filter { $0.action == .deleted && $0.text == name }.map(\.name.description))
    }

    /// The rows of one write, or those of a writer that no undo covers.
    private func rows(_ choice: VersionQuery, _ api: HTTPAPI, _ request: APIRequest) async throws(APIError)
        -> [JournalRow]
    {
        var query = JournalQuery()
        if request.query.has("at") {
            query.index = choice.indexes.lowerBound
        } else {
            // SQLite takes only so many parameters.
            guard let authors = choice.by, authors.count <= 1000, choice.selectors.isEmpty else { return [] }
            (query.by, query.kinds) = (authors, Self.uncovered)
            (query.since, query.until) = (choice.times.lowerBound, choice.times.upperBound)
        }
        let server: any ServerAPI = try api.server
        let rows: [JournalRow] = try await APIError.converting(await server.journal(query))
        return rows.filter { !$0.name.isEmpty || $0.kind == .restore || $0.kind == .authority }.filter {
            $0.isVisible(to: request.caller)
        }
    }

    // MARK: - Records that are no keys

    private static func undoRecords(
        _ changes: [RecordChange], _ present: Registry, _ secrets: TokenSecrets, _ request: APIRequest,
        with planner: inout UndoPlanner
    ) throws(APIError) {
        var byRecord: [String: [(before: Document?, after: Document?)]] = [:]
        for change in changes {
            guard case .document(let before, let after) = change.subject, let any = after ?? before else { continue }
            byRecord["\(any.kind)/\(any.name)", default: []].append((before, after))
        }
        if byRecord.isEmpty { return }
        var records = StoredRecords(changes, present: present, secrets: secrets)
        if request.caller.permits(.read(.acl)) { records.countLinks() }
        for (_, steps) in byRecord.sorted(by: { $0.key < $1.key }) {
            let versions: [Document] = steps.flatMap { [$0.before, $0.after] }.compactMap { $0 }
            guard let first = versions.first, let name = DocumentName(first) else { continue }
            let now: Document? = records.now(first)
            // A query may have got another name since. Its return needs `?restore`.
            let needs: [AccessQuestion] =
                now.map { DocumentName($0)?.needsToWrite ?? [] }
                ?? (name.kind == .query && steps.first?.before != nil ? [.write(.acl)] : [])
            for need in needs where !request.caller.permits(need) { throw self.refusal(ofKind: name.kind, name.name) }
            if versions.contains(where: \.body.isEmpty) {
                planner.skipErased(name)
                continue
            }
            planner.undo(
                steps.map { ($0.before.flatMap(records.record), $0.after.flatMap(records.record)) },
                over: now.flatMap(records.record))
        }
    }

    // MARK: - Words

    /// It names only a record that the caller may see.
    private static func refusal(of change: RecordChange, _ api: HTTPAPI, _ request: APIRequest) -> APIError {
        let isSeen: Bool = request.caller.permits(.read, change)
        if case .key(let key, _, _) = change.subject {
            return self.refusal(ofKind: .key, isSeen && !api.settings.listsKeysByRight ? key.description : nil)
        }
        return self.refusal(ofKind: change.documents.last?.kind ?? .config, isSeen ? change.documents.last?.name : nil)
    }

    private static func refusal(ofKind kind: RecordKind, _ name: String?) -> APIError {
        let record: String = name.map { "the \(kind.rawValue) \($0.printable)" } ?? "one of the records"
        return APIError(
            403,
            "Permission denied: the token may not write \(record)\(kind == .query ? " (a query may need acl:write)" : ""). "
                + "Use another token, or choose fewer records with -only")
    }

    private static func nothing(but left: [String], _ request: APIRequest) -> APIError {
        if left.contains(JournalRow.Kind.restore.rawValue) {
            return APIError(400, "that was a restore. To roll it back, restore the file with the state from before it")
        }
        let found: String =
            left.isEmpty ? "" : ", only of these kinds, which never come back: \(left.joined(separator: ", "))"
        let advice: String =
            request.query.has("by") && !request.caller.permits(.read(.acl))
            ? "Without acl:read, name another token by its accessor ID" : "serai journal shows the changes"
        return APIError(400, "the chosen writes have changed no record that this token can undo\(found). \(advice)")
    }

    private func warnings(_ list: VersionList, _ left: [String], _ present: Registry, _ request: APIRequest) -> [String]
    {
        var warnings: [String] = []
        if !left.isEmpty { warnings.append("changes of these kinds stay: \(left.joined(separator: ", "))") }
        let authors: Int = Set(list.changes.map(\.by)).count
        if request.query.has("by"), authors > 1 {
            warnings.append("\(authors) tokens have this description, and the writes of all of them are chosen")
        }
        if let primary = present.primaryDatacenter, request.query.has("by") {
            warnings.append(
                "config entries, policies and roles are in the journal of the primary datacenter \(primary)")
        }
        return warnings
    }

    /// It depends on the permissions alone, not on the hidden records.
    private static func hiddenWarning(_ query: VersionQuery, _ caller: Caller) -> [String] {
        let others: [AccessQuestion] =
            [.service, .intention, .query].map { AccessQuestion(.read, $0, .all) } + [.read(.mesh), .write(.acl)]
        let mayMiss: Bool = query.selectors.contains { selector in
            guard selector.isPrefix, [.key, .config, .query].contains(selector.kind) else { return false }
            let needs: [AccessQuestion] =
                selector.kind == .key ? [AccessQuestion(.read, .key, .beneath(selector.name))] : others
            return !needs.allSatisfy { caller.permits($0) }
        }
        return mayMiss ? ["records that the token may not read are not chosen"] : []
    }

    /// - Parameter time: nil if only the index of the write is known.
    private func backup(before time: UInt64?, _ query: VersionQuery) -> String? {
        let status: BackupStatus = self.snapshot.scheduled
        var found: [(name: BackupName, store: String)] = []
        for last in (status.last.map { [$0] } ?? []) + (status.elsewhere ?? []) {
            let names: [BackupName] = Set(last.stored.map(\.name) + [last.name]).compactMap { BackupName($0) }
            let earlier: [BackupName] = names.filter { name in
                time.map { name.time < Int($0 / 1_000_000_000) } ?? (last.index < query.indexes.lowerBound.rawValue)
            }
            found += earlier.map { ($0, last.store) }
        }
        return found.max { $0.name < $1.name }.map { $0.store + ($0.store.hasSuffix("/") ? "" : "/") + "\($0.name)" }
    }
}
