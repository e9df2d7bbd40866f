import AccessPolicy
import ClusterAPI
import Forwarding
import HTTPAPI
import NIOCore
import OperatorRoutes
import Registry
import RestorePreview
import Undo
import Units

/// The routes for earlier versions of records. A plan writes nothing: the client sends its writes.
public struct UndoRoutes: Sendable {
    private let snapshot: any SnapshotAPI

    public init(snapshot: any SnapshotAPI) { self.snapshot = snapshot }

    public var all: [Route] {
        [
            Route(
                .post, "/v1/snapshot/plan", self.plan, of: .operator, selects: ["key"], needs: .single(.write, .acl),
                body: .stream,
                audit: .read, retry: .read),
            Route(
                .get, "/v1/operator/journal/undo", UndoHandler(snapshot: self.snapshot).plan, of: .operator,
                selects: ["by", "key", "since", "until"], needs: .byContent),
            Route(
                .get, "/v1/operator/journal/history", self.history, of: .operator, selects: ["key", "limit"],
                needs: .byContent),
            Route(
                .delete, "/v1/operator/journal/history", ErasureHandler(snapshot: self.snapshot).erase,
                of: .operator,
                selects: ["key"], needs: .single(.write, .operator), retry: .always),
        ]
    }

    private func history(_ api: HTTPAPI, _ request: APIRequest) async throws(APIError) -> APIResponse {
        guard request.query[OldValues.parameter] == ErasureHandler.question else {
            return try await HistoryHandlers.list(api, request)
        }
        return try await ErasureHandler(snapshot: self.snapshot).tellProgress(api, request)
    }

    private func plan(_ api: HTTPAPI, _ request: APIRequest) async throws(APIError) -> APIResponse {
        let choice: BackupChoice
        do throws(APIError) {
            choice = try await self.choice(api, request)
        } catch {
            var refusal: APIError = error
            // The rest of the archive was not read.
            refusal.closes = true
            throw refusal
        }
        return try await Planning.onPool { () throws(APIError) in .json(request, encoding: try choice.plan()) }
    }

    private func choice(_ api: HTTPAPI, _ request: APIRequest) async throws(APIError) -> BackupChoice {
        let selectors: [RecordSelector] = try Planning.selectors("only", request, areNeeded: true)
        let planner: UndoPlanner = try Planning.planner(api, request)
        let secrets: TokenSecrets = try api.server.tokenSecrets
        let backup: ReadBackup
        do throws(ClusterError) {
            backup = try await self.snapshot.read(request.stream ?? BodyStream(whole: request.body))
        } catch {
            throw APIError(error)
        }
        let present: Registry = try await api.view(.default).registry
        var warnings: [String] = (backup.imported?.leftOut ?? []).map {
            "Serai does not take all of this backup of Consul. \($0.text): \($0.names.first.joined(separator: ", "))"
        }
        if let other = RestoreComparison.origin(of: backup.state, unless: api.cluster.identity.datacenter) {
            warnings.append("the backup is from another datacenter: \(other)")
        }
        return BackupChoice(
            selectors: selectors, backup: backup.state, present: present, secrets: secrets, caller: request.caller,
            planner: planner, warnings: warnings)
    }
}
