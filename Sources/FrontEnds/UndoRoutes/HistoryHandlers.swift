import AccessPolicy
import ClusterAPI
import HTTPAPI
import JSON
import OperatorRoutes
import Registry
import Undo
import Units

/// `/v1/operator/journal/history`: the earlier versions of records.
enum HistoryHandlers {
    static let path: String = "/v1/operator/journal/history"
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
}
