import AccessPolicy
import ClusterAPI
import Forwarding
import HTTPAPI
import NIOCore
import NIOPosix
import OperatorRoutes
import Registry
import RestorePreview
import Undo
import Units

/// The routes that plan the return of chosen records. They write nothing.
public struct UndoRoutes: Sendable {
    private let snapshot: any SnapshotAPI
    private static let selectorsMax: Int = 64
    /// The default limit. The client's agent may have it even if this server has a higher one.
    private static let transactionBytesMax: Int = 512 << 10

    public init(snapshot: any SnapshotAPI) { self.snapshot = snapshot }

    public var all: [Route] {
        [
            Route(
                .post, "/v1/snapshot/plan", self.plan, of: .operator, needs: .single(.write, .acl), body: .stream,
                audit: .read, retry: .always)
        ]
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
        // Large states take seconds.
        let result: Result<UndoPlan, APIError>? = try? await NIOThreadPool.singleton.runIfActive {
            Result { () throws(APIError) -> UndoPlan in try choice.plan() }
        }
        guard let plan = try result?.get() else { throw APIError(ClusterError.shuttingDown) }
        return .json(request, encoding: plan)
    }

    private func choice(_ api: HTTPAPI, _ request: APIRequest) async throws(APIError) -> BackupChoice {
        let texts: [String] = request.query.all("only")
        guard (1...Self.selectorsMax).contains(texts.count) else {
            throw APIError(400, "name the records with 1 to \(Self.selectorsMax) parameters such as ?only=key:shop/")
        }
        var selectors: [RecordSelector] = []
        do throws(RecordSelector.Invalid) {
            for text in texts { selectors.append(try RecordSelector(text)) }
        } catch {
            throw APIError(400, error.text)
        }
        let planner = UndoPlanner(
            overwrites: try request.flag("overwrite") == true, operationsMax: api.settings.txnMaximumOperations,
            bytesMax: min(api.settings.txnMaximumBody.rawValue, Self.transactionBytesMax))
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
