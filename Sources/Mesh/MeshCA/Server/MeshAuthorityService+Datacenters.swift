import Certificates
import ClusterAPI
import Logging
import Registry
import Units

// Linked datacenters have the primary's trust domain and roots. Each secondary signs leaves with its own intermediate.

extension MeshAuthorityService {
    public var isSecondary: Bool { self.cluster.currentView?.registry.primaryDatacenter != nil }

    /// Why the leader of a secondary can't follow the primary's CA. It may name Vault's address, so it is for operators.
    public static func troubleWithPrimary(in registry: Registry) -> String? {
        registry.document(VaultTrouble.kind, MeshAuthorityState.primaryName).value.map {
            String(decoding: $0.body, as: UTF8.self)
        }
    }

    // MARK: - At the primary

    /// Answers a `MemberRequest`. It may be repeated.
    /// - Parameter inVault: takes the place of `MeshAuthority.sign` if Vault has the root.
    public func answer(
        _ body: [UInt8], from member: String,
        inVault: (MemberRequest, MeshAuthority) async throws(ClusterError) -> String
    ) async throws(ClusterError) -> [UInt8] {
        guard let wanted = MeshWire.decode(MemberRequest.self, body) else {
            throw .refused(.invalid, "not a request to the mesh's CA")
        }
        try await self.cluster.compareClocks().demandOwn()
        let registry: Registry = try await self.cluster.view(.default, timeout: .seconds(10)).registry
        guard let authority = try self.authority(in: registry)?.authority, authority.activeRoot == wanted.root else {
            throw .refused(.conflict, "the primary has another root than the copy: serai datacenter list shows why")
        }
        if wanted.request == nil {
            try await self.change { stored, index throws(CertificatesError) in
                guard var next = stored, next.activeRoot == wanted.root else { return nil }
                next.noteMove(of: member, at: index, now: self.clock())
                return next
            }
            return []
        }
        let chain: String
        if authority.state.isInVault {
            chain = try await inVault(wanted, authority)
        } else {
            do throws(CertificatesError) { chain = try authority.sign(wanted, now: self.clock()) } catch {
                throw ClusterError(changingAuthority: error)
            }
        }
        self.logger.notice("mesh CA: signed the intermediate of a datacenter", metadata: ["remote": "\(member)"])
        return Array(chain.utf8)
    }

    // MARK: - At a secondary

    /// Runs until cancelled. Without a primary, it only waits for one.
    public func followPrimary() async {
        var failures: Int = 0
        while !Task.isCancelled {
            let seen: (watch: [WatchKey], index: LogIndex)? = self.cluster.currentView?.reading { registry in
                (registry.changes(ofDocuments: MeshAuthorityState.kind).watch, registry.appliedIndex)
            }
            // A new leader and the half life change no document.
            let isLinked: Bool = self.cluster.currentView?.registry.hasLinksDocument == true
            var pause: Nanoseconds = .seconds(isLinked ? 2 : 600)
            do throws(ClusterError) {
                if self.leads() {
                    if self.isSecondary {
                        try await self.follow()
                    } else if isLinked, self.current?.state.isDelegated == true {
                        // `run` repeats it, and reports a failure.
                        try? await self.maintain()
                    }
                    await self.note(trouble: nil)
                }
                failures = 0
            } catch {
                failures += 1
                pause = Backoff(from: .milliseconds(250), to: .seconds(16)).shortest(after: failures)
                // A new link and a new root need a moment.
                if failures > 3, !Task.isCancelled { await self.note(trouble: String("\(error)".prefix(1000))) }
            }
            do throws(ClusterError) {
                guard let seen else { throw ClusterError.noLeader }
                try await self.cluster.waitForChange(of: seen.watch, after: seen.index, timeout: pause)
            } catch {
                try? await self.surroundings.pause(.seconds(1))
            }
        }
    }

    private func follow() async throws(ClusterError) {
        let copy: Document? = self.cluster.currentView?.registry
            .document(MeshAuthorityState.kind, MeshAuthorityState.primaryName).value
        guard let copy else { throw .refused(.unavailable, "the primary has no CA yet") }
        guard let shared = MeshWire.decode(SharedAuthority.self, copy.body) else {
            throw .refused(.failed, "the primary's CA can't be read: upgrade this datacenter")
        }
        // New roots are trusted even if the primary can't sign now.
        let present: MeshAuthority? = self.current
        var trial: MeshAuthority? = present
        trial?.follow(shared, at: 0)
        if trial?.state != present?.state {
            try await self.change(asSecondary: true) { stored, index throws(CertificatesError) in
                var next: MeshAuthority? = stored
                next?.follow(shared, at: index)
                return next
            }
        }
        if present?.needsIntermediate(under: shared, now: self.clock()) ?? true { try await self.renew(under: shared) }
        if shared.awaits(self.cluster.identity.datacenter) { _ = try await self.ask(shared, nil) }
    }

    private func renew(under shared: SharedAuthority) async throws(ClusterError) {
        let request: IntermediateRequest
        do throws(CertificatesError) { request = try IntermediateRequest() } catch {
            throw ClusterError(changingAuthority: error)
        }
        let chain: String = try await self.ask(shared, request.pem)
        try await self.change(asSecondary: true) { stored, index throws(CertificatesError) in
            try MeshAuthority(
                under: shared, request, signed: chain, after: stored?.state, at: index, sealer: self.sealer,
                now: self.clock())
        }
        self.logger.notice("mesh CA: the primary datacenter has signed a new intermediate certificate")
    }

    private func ask(_ shared: SharedAuthority, _ request: String?) async throws(ClusterError) -> String {
        guard let datacenters = self.datacenters else { throw .notAServer }
        let body: [UInt8] = MeshWire.encode(MemberRequest(root: shared.activeRoot, request: request))
        let response: [UInt8] = try await datacenters.askPrimary(.authority, body, timeout: .seconds(20))
        return String(decoding: response, as: UTF8.self)
    }

    /// Writes the log, and the document from which all servers know of the trouble.
    private func note(trouble reason: String?) async {
        let known: String? = self.cluster.currentView.flatMap { Self.troubleWithPrimary(in: $0.registry) }
        if reason == known { return }
        let documents: DocumentStore = .init(self.cluster)
        guard let reason else {
            _ = try? await documents.delete(VaultTrouble.kind, MeshAuthorityState.primaryName)
            return self.logger.notice("mesh CA: the trouble with the primary datacenter is over")
        }
        self.logger.warning("mesh CA: can't follow the primary datacenter", metadata: ["reason": "\(reason)"])
        _ = try? await documents.put(
            Document(kind: VaultTrouble.kind, name: MeshAuthorityState.primaryName, body: Array(reason.utf8)))
    }
}
