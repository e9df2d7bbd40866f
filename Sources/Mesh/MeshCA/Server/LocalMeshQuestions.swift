import Certificates
import ClusterAPI
import Registry
import Units

/// A server answers its own questions to the mesh's CA. It has the rights of a client agent, and gets the same errors.
public struct LocalMeshQuestions: MeshQuestions {
    private let authority: MeshAuthorityService
    private let certificates: NodeCertificates

    public init(
        server: any ServerAPI, authority: MeshAuthorityService, callers: any CallerDirectory, domain: String,
        readTimeout: Nanoseconds
    ) {
        self.authority = authority
        self.certificates = NodeCertificates(
            node: server.identity.nodeName, id: server.identity.nodeUUID, server: server, callers: callers,
            domain: domain, readTimeout: readTimeout)
    }

    public func sign(_ wanted: MeshSignRequest, token: String?) async throws(ClusterError) -> MeshSignAnswer {
        let sender = TokenSender(address: "", agent: self.certificates.node)
        do throws(ClusterError) {
            return try await self.certificates.sign(wanted, by: self.authority, token: token, from: sender)
        } catch {
            throw error.forAgent
        }
    }

    public func certificate(_ wanted: GatewayCertificateRequest) async throws(ClusterError) -> GatewayCertificate {
        do throws(ClusterError) { return try await self.certificates.certificate(wanted) } catch {
            throw error.forAgent
        }
    }

    public func roots(after index: UInt64?) async throws(ClusterError) -> MeshRoots {
        do throws(ClusterError) {
            try await self.authority.foundIfMissing()
            let first = try await self.currentRoots()
            guard first.roots.index == index else { return first.roots }
            try await self.certificates.server.waitForChange(
                of: first.watch, after: first.applied, timeout: .seconds(300))
            if Task.isCancelled { throw .shuttingDown }
            return try await self.currentRoots().roots
        } catch {
            throw error.forAgent
        }
    }

    /// Returns no state, because a wait would keep its old rows in memory.
    private func currentRoots() async throws(ClusterError) -> (roots: MeshRoots, watch: [WatchKey], applied: LogIndex) {
        let registry = try await self.certificates.newestState()
        let answer = try self.authority.roots(in: registry)
        guard let roots = answer.value else { throw .noLeader }
        return (roots, answer.watch, registry.appliedIndex)
    }
}

extension ClusterError {
    /// The error that a client agent makes of the server's answer.
    fileprivate var forAgent: ClusterError {
        ClusterError(mesh: self.answer.kind, text: self.answer.text)
    }
}
