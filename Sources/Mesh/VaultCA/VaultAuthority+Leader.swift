import Certificates
import ClusterAPI
import Logging
import MeshCA
import Registry
import Units

// The leader creates the first CA, keeps its token alive, renews the intermediate, and notes when Vault fails.

extension VaultAuthority {
    /// What the leader remembers between two looks. A new leader starts without it, and looks at once.
    private struct Watch {
        var document: Document?
        var due = Instant.start
        var failures = 0
        var lastWarning: UnixSeconds?
        var hasRemarked = false
    }

    /// Whether the leader's last look at Vault has succeeded, according to this server's state. Nil without Vault.
    public var isUp: Bool? {
        if let view = self.service.cluster.currentView, VaultTrouble(in: view.registry) != nil { return false }
        return self.service.current?.state.isInVault == true ? true : nil
    }

    /// Runs until cancelled.
    public func run() async {
        let surroundings = self.service.surroundings
        var watch = Watch()
        var seen: Document?
        var isInVault = false
        while true {
            let isConcerned = isInVault || self.own != nil
            let pause: Nanoseconds = !isConcerned ? .seconds(5) : seen == nil ? .milliseconds(200) : .seconds(1)
            do { try await surroundings.pause(pause) } catch { return }
            guard let registry = self.service.cluster.currentView?.registry else { continue }
            let document = registry.document(MeshAuthorityState.kind, MeshAuthorityState.name).value
            if document != seen { (seen, isInVault) = (document, self.service.current?.state.isInVault ?? false) }
            guard self.service.leads() else {
                watch = Watch()
                continue
            }
            guard isInVault || self.own != nil || VaultTrouble(in: registry) != nil else { continue }
            guard document != watch.document || watch.due <= surroundings.now() else { continue }
            watch.document = document
            var wait: Nanoseconds
            do throws(ClusterError) {
                wait = .seconds(UInt64(max(0, try await self.tend(&watch))))
                watch.failures = 0
                await self.note(nil, &watch)
            } catch {
                watch.failures += 1
                // An answer of no use stays so, and Vault stores each certificate that it has signed for it.
                let limit: Nanoseconds = .seconds(error.answer.kind == .invalid ? 256 : 10)
                wait = Backoff(from: .seconds(1), to: limit).shortest(after: watch.failures)
                if case .refused(_, let text) = error {
                    // All other errors are about the cluster, and others report them.
                    await self.note(text, &watch)
                }
            }
            watch.due = surroundings.now() + wait
        }
    }

    /// The longest time between two looks at Vault, in seconds. An outage is noticed within it.
    private static let interval: Int64 = 30

    /// - Returns: the seconds until the next look.
    private func tend(_ watch: inout Watch) async throws(ClusterError) -> Int64 {
        let stored = try await self.stored()
        if self.service.isSecondary {
            if self.own != nil, !exchange(&watch.hasRemarked, with: true) {
                self.service.logger.notice(
                    "connect.ca_config has no effect: the primary datacenter has the mesh's root")
            }
            return Self.interval
        }
        if let stored, let settings = self.settings(of: stored.authority) {
            if let own = self.own?.settings, own.address != settings.address || own.root != settings.root {
                self.remark(&watch)
            }
            return try await self.trying(self.ways(to: settings)) {
                (client: VaultClient, session: VaultSession) async throws(ClusterError) -> Int64 in
                let seconds = try await self.renewIfDue(stored, at: VaultMount(client: client, mount: settings.root))
                return min(seconds, (session.lease ?? .max) / 3)
            }
        }
        guard let own = self.own else { return Self.interval }
        // The mesh is always on. So a cluster has a built-in CA if it has run before its files named Vault.
        if let authority = stored?.authority {
            // A restored backup has brought the CA of another cluster, which is about to be replaced.
            guard (try? authority.issuer()) != nil else { return 1 }
            // Older versions store only the settings of a request, so these count as a choice, too.
            let settings = authority.state.settings
            if authority.state.isChosen || settings != MeshAuthoritySettings() && settings != self.service.settings {
                self.remark(&watch)
                return Self.interval
            }
        }
        let next = try await self.moved(stored, to: own, self.service.settings, withoutCrossSigning: false)
        _ = try await self.store(next, after: stored)
        return 0
    }

    private func remark(_ watch: inout Watch) {
        if watch.hasRemarked { return }
        watch.hasRemarked = true
        self.service.logger.warning(
            "connect.ca_config names another CA than the mesh has, and has no effect: use serai connect ca set-config")
    }

    /// - Returns: the seconds until the next look.
    private func renewIfDue(_ stored: Stored, at mount: VaultMount) async throws(ClusterError) -> Int64 {
        let authority = stored.authority
        let issuer = try await mount.issuer(now: self.service.clock())
        let now = self.service.clock()
        let (due, end) = (authority.plannedRenewal, authority.signerExpiry ?? now)
        if issuer != authority.vaultIssuer || due.map({ $0 <= now }) == true {
            let next = try await self.renewed(stored, under: issuer, of: mount, authority.state.settings)
            _ = try await self.store(next, after: stored)
            return 0
        }
        let left = (due ?? end).rawValue - now.rawValue
        let share = (end.rawValue - now.rawValue) / 20
        return min(Self.interval, left, max(1, share))
    }

    /// Writes the log, and the document from which all servers know of the trouble.
    /// - Parameter reason: nil if Vault works.
    private func note(_ reason: String?, _ watch: inout Watch) async {
        let (logger, now) = (self.service.logger, self.service.clock())
        let documents = DocumentStore(self.service.cluster)
        let known = self.service.cluster.currentView.flatMap { VaultTrouble(in: $0.registry) }
        guard let reason else {
            watch.lastWarning = nil
            guard known != nil, (try? await documents.delete(VaultTrouble.kind, VaultTrouble.name)) == .done else {
                return
            }
            return logger.notice("mesh CA: the trouble with Vault is over")
        }
        let left = self.service.current?.signerExpiry.map { $0.rawValue - now.rawValue }
        // The warning comes more often as the end approaches.
        let quiet = min(3600, max(60, (left ?? 0) / 20))
        if known.map({ $0.reason != reason }) ?? false
            || watch.lastWarning.map({ $0.adding(seconds: quiet) <= now }) ?? true
        {
            watch.lastWarning = now
            var metadata: Logger.Metadata = ["reason": "\(reason)"]
            if let left { metadata["left"] = "\(Self.text(seconds: left))" }
            logger.warning(
                left == nil
                    ? "mesh CA: Vault fails, so the mesh has no CA yet: the leader tries again"
                    : "mesh CA: Vault fails: services get certificates until the intermediate expires",
                metadata: metadata)
        }
        if known?.reason == reason { return }
        _ = try? await documents.put(VaultTrouble(since: known?.since ?? now, reason: reason).document)
    }
}
