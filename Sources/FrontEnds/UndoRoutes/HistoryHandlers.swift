import AccessPolicy
import ClusterAPI
import HTTPAPI
import JSON
import OperatorRoutes
import Protocol
import Registry
import Undo
import Units

/// `/v1/operator/journal/history`: the earlier versions of records.
enum HistoryHandlers {
    private static let path: String = "/v1/operator/journal/history"
    private static let limitMax: UInt64 = 1000
    /// Of the versions in one response.
    private static let bytesMax: Int = 4 << 20

    static func list(_ api: HTTPAPI, _ request: APIRequest) async throws(APIError) -> APIResponse {
        try Planning.refuseOthers(than: ["of", "key", "modify-index", "before", "limit", OldValues.parameter], request)
        var query = VersionQuery()
        query.selectors = try Planning.selectors("of", request, areNeeded: true)
        try Planning.authorize(&query, .read, api, request)
        let limit: UInt64 = try Planning.number("limit", request) ?? 100
        guard limit <= Self.limitMax else {
            throw APIError(400, "Invalid limit: it must be from 1 to \(Self.limitMax)")
        }
        (query.limit, query.bytesMax) = (Int(limit), Self.bytesMax)
        let present: Registry = try await api.view(.default).registry
        let before: UInt64 = try Planning.number("before", request) ?? .max
        query.indexes = .zero...min(present.appliedIndex, LogIndex(before - 1))
        if let index = try Planning.number("modify-index", request).map(present.position(ofIndex:)) {
            query.indexes = index...index
        }
        let secrets: TokenSecrets = try api.server.tokenSecrets
        switch try await OldValues.read(query, at: Self.path, api, request) {
        case .answered(let response): return response
        case .here(let list):
            request.note(.read, list.changes)
            return try await Planning.onPool { () throws(APIError) in
                .json(request, encoding: self.history(list, present, secrets, request.caller))
            }
        }
    }

    private static func history(
        _ list: VersionList, _ present: Registry, _ secrets: TokenSecrets, _ caller: Caller
    ) -> RecordHistory {
        let records = StoredRecords(list.changes, present: present, secrets: secrets)
        let names: [String: String] = JournalReading.names(of: list.changes.map(\.by), caller, present)
        var history = RecordHistory()
        (history.More, history.Missing) = (list.hasMore, list.loss.map(OldValues.missing))
        // The value after a change is the one before the next.
        var next: [ByteKey: KeyVersion] = [:]
        for change in list.changes.reversed() {
            var shown = RecordHistory.Change(
                Index: change.index.rawValue, Time: RFC3339.format(change.time), By: change.by)
            (shown.ByName, shown.Erased) = (names[change.by] ?? "", change.isErased)
            switch change.subject {
            case .key(let key, let before, var after):
                let later: KeyVersion? = next[key] ?? present.kvEntry(key).value.map { KeyVersion(KeyContent($0)) }
                if KeyVersion.areSame(later, after) { after = later }
                next[key] = before
                (shown.Name, shown.Action) = (key.description, self.action(before, after))
                (shown.Before, shown.After) = (before.map(self.version), after.map(self.version))
            case .document(let before, let after):
                guard let name = change.documents.last else { continue }
                (shown.Kind, shown.Name, shown.Action) = (name.kind, name.name, self.action(before, after))
                if change.isErased { break }
                let (old, new): (UndoRecord?, UndoRecord?) = (
                    before.flatMap(records.record), after.flatMap(records.record)
                )
                // A new cluster key changes only the encryption.
                if old?.content == new?.content { continue }
                shown.Before = old.map { RecordHistory.Version(Text: $0.text) }
                shown.After = new.map { RecordHistory.Version(Text: $0.text) }
            }
            if change.isErased { (shown.Before, shown.After) = (nil, nil) }
            history.Changes.append(shown)
        }
        return history
    }

    private static func action<Version>(_ before: Version?, _ after: Version?) -> String {
        before == nil ? "created" : after == nil ? "deleted" : "changed"
    }

    private static func version(_ version: KeyVersion) -> RecordHistory.Version {
        RecordHistory.Version(Size: version.size, Flags: version.flags, Value: version.value.map { Base64.encode($0) })
    }

    /// Each server erases the old values when it applies the order. The response is `false` if no record has matched.
    static func erase(_ api: HTTPAPI, _ request: APIRequest) async throws(APIError) -> APIResponse {
        try Planning.refuseOthers(than: ["of", "key"], request)
        let selectors: [RecordSelector] = try Planning.selectors("of", request, areNeeded: true)
        // Nobody may take from others the means to undo what they alone may write.
        for selector in selectors {
            let scope: AccessQuestion.Scope = selector.isPrefix ? .beneath(selector.name) : .named(selector.name)
            try request.require(selector.kind == .key ? AccessQuestion(.write, .key, scope) : .write(.acl))
        }
        var query = VersionQuery()
        (query.selectors, query.limit) = (selectors, 1)
        _ = try await api.view(.default)
        let found: VersionList = try await JournalReading.versions(query, api, request)
        // Other servers may have more.
        let hasMatched: Bool = !found.changes.isEmpty || [.unseen, .off].contains(found.loss?.cause)
        let order: Document = Erasure(selectors).document(id: randomUUID(api.surroundings))
        _ = try await api.write(request, needs: nil) { documents throws(ClusterError) in
            try await documents.put(order, newestKept: 1)
        }
        _ = try await api.write(request, needs: nil) { documents throws(ClusterError) in
            try await documents.delete(order.kind, order.name)
        }
        // Each server reads after the order. Older versions don't know the route.
        let question: PeerHTTPRequest = api.question(
            "\(Self.path)?\(OldValues.query(of: request))\(OldValues.parameter)=loss", for: request)
        let others: [OtherServer] = await (try api.server).askOthers(question, timeout: .seconds(5))
        let silent: [String] = others.filter { $0.answer == nil }.map(\.name)
        var warnings: [String] = []
        if !silent.isEmpty {
            warnings.append(
                "no confirmation from \(silent.joined(separator: ", ")). A server that is away erases the values when it returns. "
                    + "One of an older version keeps them for an hour")
        }
        if !api.cluster.otherDatacenters.isEmpty,
            selectors.contains(where: { [.config, .policy, .role].contains($0.kind) })
        {
            warnings.append("linked datacenters have old values of their own: erase those with -datacenter")
        }
        let response: APIResponse = .bool(request, hasMatched)
        return warnings.isEmpty ? response : response.warning(warnings.joined(separator: "; "))
    }
}
