import AccessPolicy
import Backups
import Certificates
import ClusterAPI
import Forwarding
import FoundationEssentials
import HTTPAPI
import JSON
import Logging
import MeshCA
import NIOCore
import NIOPosix
import Registry
import RestorePreview
import Units

/// `/v1/snapshot` (see Consul's API documentation, "Snapshot" and "Operator"): backups of the complete state, streamed
/// in both directions.
struct SnapshotHandlers {
    let snapshot: any SnapshotAPI
    /// Returns the mesh's CA, which a restore may replace. Nil if there is none here.
    let authority: @Sendable () -> MeshAuthorityService?

    func save(_ api: HTTPAPI, _ request: APIRequest) async throws(APIError) -> APIResponse {
        let archive: SavedSnapshot = try await APIError.converting(
            await self.snapshot.save(stale: request.query.has("stale")))
        var response = APIResponse(
            content: .gzip, mark: ReadHeaders(index: archive.index, knownLeader: true, lastContact: .zero))
        response.stream = archive.bytes
        return response
    }

    func restore(_ api: HTTPAPI, _ request: APIRequest) async throws(APIError) -> APIResponse {
        let authority = self.authority()
        let root = authority?.activeRoot
        let (former, nextStep): (String, String?)
        do throws(ClusterError) {
            (former, nextStep) = try await self.snapshot.restore(request.stream ?? BodyStream(whole: request.body))
        } catch {
            var refusal = APIError(error)
            // The rest of the archive was not read.
            refusal.closes = true
            throw refusal
        }
        let text: String = [await self.report(authority, root, api), nextStep].compactMap { $0.map { $0 + "\n" } }
            .joined()
        var response: APIResponse = text.isEmpty ? .empty : .text(200, text)
        response.headers.append(
            ("X-Serai-Former-State", PercentEncoding.of("\(api.cluster.identity.nodeName):\(former)", keeping: ":/")))
        return response
    }

    /// Says what a restore of the body would change.
    func preview(_ api: HTTPAPI, _ request: APIRequest) async throws(APIError) -> APIResponse {
        let server = try api.server
        let backup: ReadBackup
        let present: Registry
        do throws(ClusterError) {
            backup = try await self.snapshot.read(request.stream ?? BodyStream(whole: request.body))
            present = try await server.view(.default, timeout: .seconds(10)).registry
        } catch {
            var refusal = APIError(error)
            refusal.closes = true
            throw refusal
        }
        let (caller, authority) = (request.caller, self.authority())
        // Large states take seconds.
        let preview = try? await NIOThreadPool.singleton.runIfActive {
            RestoreComparison(
                present: present, backup: backup.state, secrets: server.tokenSecrets, now: SystemClock.wallTime()
            ).preview(
                made: backup.made, for: caller, in: server.identity.datacenter,
                activeRoot: { (try? authority?.roots(in: $0))?.value?.activeID })
        }
        guard var preview else { throw APIError(ClusterError.shuttingDown) }
        if var report = backup.imported {
            if !api.callers.isEnabled, report.taken.contains(where: { $0.kind == "tokens" && $0.count > 1 }) {
                report.remarks.add("The backup has tokens, but access control is off here: everybody may do everything")
            }
            (preview.index, preview.imported) = (report.index, report)
        }
        return .json(request, sorting: preview)
    }

    /// Says that no restore will come. Agents then give up their tokens and intentions, so it needs the right to restore.
    static func acceptEmpty(_ api: HTTPAPI, _ request: APIRequest) async throws(APIError) -> APIResponse {
        let isWritten: Bool = try await api.write(request, needs: .write(.acl)) { documents throws(ClusterError) in
            try await documents.put(Registry.acceptance)
        }
        return .bool(request, isWritten)
    }

    /// `GET /v1/operator/backups`. It needs no leader.
    func scheduled(_ api: HTTPAPI, _ request: APIRequest) async throws(APIError) -> APIResponse {
        .json(request, sorting: self.snapshot.scheduled)
    }

    /// Consul's response is empty, and its clients don't read it. An operator must know when the certificates of the
    /// services are no longer valid.
    private func report(_ authority: MeshAuthorityService?, _ before: String?, _ api: HTTPAPI) async
        -> String?
    {
        guard let authority else { return nil }
        do throws(ClusterError) {
            guard let root = try await authority.adoptRestoredState(after: before) else { return nil }
            api.logger.warning("the mesh has a new CA because a backup was restored", metadata: ["root": "\(root)"])
            return
                "The mesh has a new CA. Services get new certificates within seconds. Until then they may refuse each other. "
                + "Replace your copies of the root certificate if they differ from it (serai connect ca roots)."
        } catch {
            api.logger.warning("the mesh's CA could not be checked", metadata: ["reason": "\(error)"])
            return "The backup is restored, but the mesh's CA could not be checked: \(error)"
        }
    }
}

extension APIResponse {
    /// An answer whose keys are sorted.
    static func json(_ request: APIRequest, sorting answer: some Encodable) -> APIResponse {
        let encoder = JSONEncoder()
        encoder.outputFormatting = .sortedKeys
        let json = try? JSONValue.parse([UInt8](encoder.encode(answer)))
        return .json(request) { $0.value(json ?? .null) }
    }
}
