import APIAnswers
import ClusterAPI
import HTTPAPI
import Units

/// `/v1/internal/debug/…`: the data on the server's disk. These routes are our own. They never show values.
struct DebugHandlers {
    let debug: any DebugAPI

    private static let defaultCount = 20

    func log(_ api: HTTPAPI, _ request: APIRequest) async throws(APIError) -> APIResponse {
        let from = try self.number("from", request)
        let count = try self.number("count", request) ?? UInt64(Self.defaultCount)
        let most = LogSummary.entriesMax
        guard (1...UInt64(most)).contains(count) else { throw APIError(400, "Invalid count: 1 to \(most)") }
        do throws(ClusterError) {
            let log: LogSummary = try await self.debug.log(from: from.map { LogIndex($0) }, count: Int(count))
            return .json(request, encoding: LogDocument(log))
        } catch {
            throw APIError(error)
        }
    }

    private func number(_ name: String, _ request: APIRequest) throws(APIError) -> UInt64? {
        guard let text = request.query.first(name), !text.isEmpty else { return nil }
        guard let number = UInt64(text), !text.hasPrefix("+") else { throw APIError(400, "Invalid \(name)") }
        return number
    }

    func snapshots(_ api: HTTPAPI, _ request: APIRequest) async throws(APIError) -> APIResponse {
        let snapshots: [SnapshotSummary] = try await APIError.converting(await self.debug.snapshots())
        return .json(request, encoding: snapshots.map { SnapshotDocument($0) })
    }
}
