import AccessPolicy
import HTTPAPI
import JSON
import Registry
import Units

extension KVLevel: AccessFiltered {
    /// `Registry.kvLevel` has left out what the caller may not see.
    public mutating func removeHidden(from caller: Caller) -> Bool { self.isFiltered }
}

extension UIHandlers {
    private static let mostRows = 1000

    /// The keys and folders directly below a prefix. `?after` continues after the last row of the previous answer.
    static func keys(_ api: HTTPAPI, _ request: APIRequest) async throws(APIError) -> APIResponse {
        let prefix = ByteKey(Array(request.rest))
        if api.settings.listsKeysByRight { try request.require(.init(.list, .key, .named(prefix))) }
        var limit = self.mostRows
        if let text = request.query.first("limit"), !text.isEmpty {
            guard let number = Int(text), (1...self.mostRows).contains(number) else {
                throw APIError(400, "Invalid limit \"\(text)\": it must be from 1 to \(self.mostRows)")
            }
            limit = number
        }
        let last = ByteKey(request.query["after"])
        let caller = request.caller
        return try await api.read(
            request,
            { registry in
                registry.kvLevel(prefix: prefix, after: last, limit: limit) {
                    caller.permits(.init(.read, .key, .named($0)))
                }
            }
        ) { level, mark in
            .json(request, mark: mark, capacity: level.rows.count * 64 + 64) { writer in
                writer.object { writer in
                    writer.array("Rows", level.rows) { $0.row($1) }
                    writer.field("HasMore", level.hasMore)
                }
            }
        }
    }
}

extension JSONWriter {
    fileprivate mutating func row(_ row: KVLevelRow) {
        self.object { writer in
            writer.field("Key") { $0.string(bytes: row.key.bytes) }
            switch row.kind {
            case .folder(let keys):
                writer.field("Keys", keys)
            case .key(let size, let isLocked):
                writer.field("Size", size)
                writer.optionalField("Locked", isLocked)
            }
        }
    }
}
