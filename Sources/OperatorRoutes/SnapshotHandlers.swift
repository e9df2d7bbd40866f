import ClusterAPI
import HTTPAPI
import MeshCA
import NIOCore
import Units

/// `/v1/snapshot` (see Consul's API documentation, "Snapshot" and "Operator"): backups of the complete state, streamed
/// in both directions.
struct SnapshotHandlers {
    let snapshot: any SnapshotAccess
    /// Returns the mesh's CA, which a restore may replace. Nil if there is none here.
    let authority: @Sendable () -> MeshAuthorityService?

    func save(_ api: HTTPAPI, _ request: APIRequest) async throws(APIError) -> APIResponse {
        let archive: SavedSnapshot
        do throws(ClusterError) {
            archive = try await self.snapshot.save(stale: request.query.has("stale"))
        } catch {
            throw APIError(error)
        }
        var response = APIResponse(
            content: .gzip, mark: ReadHeaders(index: archive.index, knownLeader: true, lastContact: .zero))
        response.stream = archive.bytes
        return response
    }

    func restore(_ api: HTTPAPI, _ request: APIRequest) async throws(APIError) -> APIResponse {
        let authority = self.authority()
        let root = authority?.activeRoot
        do throws(ClusterError) {
            try await self.snapshot.restore(request.stream ?? BodyStream(whole: request.body))
        } catch {
            var refusal = APIError(error)
            // The rest of the archive was not read.
            refusal.closes = true
            throw refusal
        }
        return await self.report(authority, root, api)
    }

    /// Consul's response is empty, and its clients don't read it. An operator must know when the certificates of the
    /// services are no longer valid.
    private func report(_ authority: MeshAuthorityService?, _ before: String?, _ api: HTTPAPI) async
        -> APIResponse
    {
        guard let authority else { return .empty }
        do throws(ClusterError) {
            guard let root = try await authority.takeUp(after: before) else { return .empty }
            api.logger.warning("the mesh has a new CA because a backup was restored", metadata: ["root": "\(root)"])
            return .text(
                200,
                "The mesh has a new CA. Services get new certificates within seconds. Until then they may refuse each other. "
                    + "Replace your copies of the root certificate with the new one (serai connect ca roots).\n")
        } catch {
            api.logger.warning("the mesh's CA could not be checked", metadata: ["reason": "\(error)"])
            return .text(200, "The backup is restored, but the mesh's CA could not be checked: \(error)\n")
        }
    }
}
