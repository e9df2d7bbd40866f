import Certificates
import ClusterAPI
import JSON
import Logging
import Units

extension MeshCertificateManager {
    /// Runs until it is cancelled or no entry is left.
    func renewInTime() async {
        defer { self.renewing = nil }
        var lastSweep: Instant = self.surroundings.now()
        while !Task.isCancelled, !self.entries.isEmpty {
            if self.surroundings.now().since(lastSweep) >= .seconds(30) {
                lastSweep = self.surroundings.now()
                await self.sweep()
            }
            self.askForDue()
            self.warn()
            // Check more often if a service has no leaf yet, because someone waits for it.
            let isMissing = self.entries.values.contains { $0.cached == nil }
            do {
                if isMissing {
                    try await self.surroundings.pause(.milliseconds(100))
                } else {
                    try await self.surroundings.nextSecond()
                }
            } catch {
                return
            }
        }
    }

    /// Requests the leaves that are missing or due, within the limit of simultaneous requests.
    func askForDue() {
        let now = self.surroundings.now()
        let time = self.clock()
        var room = Self.mostAsked - self.entries.values.count { $0.isAsked }
        if room <= 0 { return }
        let due = self.entries.filter { !$0.value.isAsked && $0.value.nextAttempt <= now && $0.value.isDue(at: time) }
        for (name, _) in due.sorted(by: { $0.value.renewAt < $1.value.renewAt }) {
            if room <= 0 { return }
            room -= 1
            self.entries[name]?.isAsked = true
            Task { await self.renew(name) }
        }
    }

    /// For this many seconds after a client has asked, its token is used for renewals. The same holds for the request of a
    /// terminating gateway. A blocking query takes ten minutes at most.
    private static let clientLife: Int64 = 3600

    private func renew(_ name: String) async {
        let isRegistered: Bool = await self.isServed(name, since: self.clock().adding(seconds: -Self.clientLife))
        if let client = self.entries[name]?.client, client.askedAt.adding(seconds: Self.clientLife) < self.clock() {
            self.entries[name]?.client = nil
        }
        let token = self.entries[name]?.client?.token
        guard isRegistered || token != nil else {
            // The service was deregistered, and nobody asks for its certificate. It is not renewed and expires.
            self.entries[name] = nil
            self.wake(name)
            return self.save()
        }
        self.note(name, isRegistered: isRegistered)
        do throws(ClusterError) {
            let before: MeshRoots? = self.cached
            self.store(try await self.request(name, token: token), for: name)
            // New roots may have overtaken the response.
            if let before, let roots = self.cached, roots != before { self.hurryLeaves(notUnder: roots, after: before) }
        } catch {
            self.fail(name, error)
        }
        self.entries[name]?.isAsked = false
        self.wake(name)
    }

    private func store(_ cached: CachedLeaf, for name: String) {
        let time: UnixSeconds = self.clock()
        if !cached.isValid(at: time), self.entries[name]?.cached?.isValid(at: time, leaving: 0.05) == true {
            let text: String = "the new one is not valid now: check the clocks of this machine and of the servers"
            return self.fail(name, .refused(.unavailable, text))
        }
        // While the clocks differ, each new leaf is due at once.
        if cached.isDueByDates(at: time) { self.entries[name]?.nextAttempt = self.surroundings.now() + .seconds(20) }
        if self.warnings.removeValue(forKey: name) != nil {
            self.logger.info("a service has a new mesh certificate again", metadata: ["service": "\(name)"])
        }
        guard self.entries[name] != nil else { return }
        self.entries[name]?.cached = cached
        self.entries[name]?.failures = 0
        self.entries[name]?.error = nil
        self.entries[name]?.lastWarning = nil
        self.renewIfShort(name)
        self.save()
    }

    private func fail(_ name: String, _ error: ClusterError) {
        guard let entry = self.entries[name] else { return }
        self.entries[name]?.failures += 1
        self.entries[name]?.error = error
        self.entries[name]?.nextAttempt = self.surroundings.now() + self.pause(after: entry.failures)
        let metadata: Logger.Metadata = ["service": "\(name)", "reason": "\(error)"]
        let hasLeaf = self.valid(name) != nil
        // If a proxy waits for its first leaf, xDS gets the error and writes the warning.
        let isLoggedByXds = !hasLeaf && entry.client == nil && self.waiting[name] != nil
        guard entry.failures + 1 >= Self.timeLimit, !isLoggedByXds, self.warnings[name] != "\(error)" else {
            return self.logger.debug("no certificate for a service", metadata: metadata)
        }
        if self.warnings.count >= self.entries.count + self.mostUnregistered {
            self.warnings = self.warnings.filter { self.entries[$0.key] != nil }
        }
        self.warnings[name] = "\(error)"
        self.logger.warning(
            hasLeaf
                ? "a service's mesh certificate can't be renewed: it keeps the old one, and the agent tries again"
                : "a service gets no mesh certificate, so it can't call or be called", metadata: metadata)
    }

    /// From 0.1 to 30 s.
    /// - Parameter failures: those before the present one.
    func pause(after failures: Int) -> Nanoseconds {
        Backoff(from: .milliseconds(50), to: .seconds(15), jitter: 1)
            .pause(after: failures + 1) { self.surroundings.random($0) }
    }

    /// - Parameter token: nil if only the registration entitles this agent to the leaf.
    private func request(_ name: String, token: String?) async throws(ClusterError) -> CachedLeaf {
        let key = MeshKey()
        let csr: [UInt8]
        do throws(CertificatesError) { csr = try key.request() } catch { throw .refused(.failed, "\(error)") }
        let answer = try await self.servers.sign(MeshSignRequest(service: name, request: csr), token: token)
        guard key.fits(certificateChain: answer.leaf.certificateChain, uri: answer.identity) else {
            throw .refused(.failed, "the server's certificate is not for this request")
        }
        let now = self.clock()
        // The server's index may not change between two leaves, but each leaf needs a new index.
        self.lastIndex = max(self.lastIndex + 1, answer.index)
        let leaf = MeshLeaf(
            service: name, identity: answer.identity, certificateChain: answer.leaf.certificateChain,
            privateKey: key.pem, serial: answer.leaf.serial, notBefore: answer.leaf.notBefore,
            notAfter: answer.leaf.notAfter, index: self.lastIndex)
        return CachedLeaf(
            leaf: leaf, rootID: answer.leaf.rootID, life: answer.leaf.life,
            renewAt: now.adding(seconds: self.renewal(of: answer.leaf.life)))
    }

    /// Seconds until the renewal: at 50 to 70% of the leaf's life.
    private func renewal(of life: Int64) -> Int64 {
        let half = max(0, life) / 2
        return half + Int64(self.surroundings.random(UInt64(max(0, life) / 5)))
    }

    public func certificate(
        _ name: String, ofGateway gateway: String
    ) async throws(ClusterError) -> GatewayCertificate {
        try await self.servers.certificate(GatewayCertificateRequest(gateway: gateway, name: name))
    }

    // MARK: - Roots

    /// Requests the roots repeatedly. Each request waits until they change. Runs until cancelled.
    func followRoots() async {
        var failures = 0
        // The index of the roots on the disk may be from another history.
        var index: UInt64?
        while !Task.isCancelled {
            do throws(ClusterError) {
                let roots: MeshRoots = try await self.servers.roots(after: index)
                if Task.isCancelled { return }
                self.store(roots)
                (index, failures) = (roots.index, 0)
            } catch {
                if Task.isCancelled { return }
                self.rootsError = error
                self.logger.log(
                    level: failures + 1 == Self.timeLimit ? .warning : .debug,
                    self.cached == nil
                        ? "the mesh's root certificates can't be read: proxies of this agent wait for them"
                        : "the mesh's root certificates can't be read: proxies of this agent keep those that they have",
                    metadata: ["reason": "\(error)"])
                do { try await self.surroundings.pause(self.pause(after: failures)) } catch { return }
                failures += 1
            }
        }
    }

    private func store(_ roots: MeshRoots) {
        // Leaves are looked at even if the roots are known: servers that waited for their backup had another CA.
        self.hurryLeaves(notUnder: roots, after: self.cached ?? roots)
        if self.cached == roots { return }
        var roots: MeshRoots = roots
        // In another history, other roots can have the same index. Those who wait must see a difference.
        if roots.index == self.cached?.index { roots.index += 1 }
        self.cached = roots
        self.save()
        self.wakeAll()
    }

    private func hurryLeaves(notUnder roots: MeshRoots, after before: MeshRoots) {
        // Two datacenters may have had the same root of an operator before they were linked.
        let isRenamed: Bool = roots.trustDomain != before.trustDomain
        let now = self.clock()
        for (name, entry) in self.entries {
            guard let cached = entry.cached, isRenamed || cached.rootID != roots.activeID else { continue }
            // All agents learn of a new root at the same time. While the old root is still trusted, there is time to
            // spread the renewals. After a restored backup, the old root may not be trusted.
            let isTrusted = !isRenamed && roots.roots.contains { $0.id == cached.rootID }
            let spread = isTrusted ? min(30, max(1, cached.life / 10)) : 1
            let soon = now.adding(seconds: Int64(self.surroundings.random(UInt64(spread))))
            self.entries[name]?.cached?.renewAt = min(cached.renewAt, soon)
        }
    }

    // MARK: - Warnings

    /// Warns when only a fifth of a leaf's life is left, because it should have been renewed long before. Repeats the
    /// warning after each further twentieth of the life.
    private func warn() {
        let now = self.clock()
        for (name, entry) in self.entries {
            // Without a client, the leaf of a service that has left is about to be removed.
            guard let cached = entry.cached, !entry.isUnregistered || entry.client != nil else { continue }
            let left = cached.leaf.notAfter.rawValue - now.rawValue
            guard left <= cached.life / 5 else { continue }
            if let last = entry.lastWarning, now.rawValue - last.rawValue < max(60, cached.life / 20) { continue }
            self.entries[name]?.lastWarning = now
            let reason: String =
                entry.error.map { "\($0)" }
                ?? "a new one is on its way. If this repeats, compare the clocks of this machine and of the servers"
            self.logger.warning(
                left > 0
                    ? "a service's mesh certificate expires soon and could not be renewed"
                    : "a service's mesh certificate has expired: other services refuse its connections",
                metadata: [
                    "service": "\(name)", "reason": "\(reason)",
                    "expiry": "\(RFC3339.format(second: Int(cached.leaf.notAfter.rawValue)))",
                ])
        }
    }
}

extension MeshCertificateManager.Entry {
    /// An entry without a leaf is always due.
    var renewAt: UnixSeconds { self.cached?.renewAt ?? UnixSeconds(.min) }
    func isDue(at time: UnixSeconds) -> Bool { self.renewAt <= time || self.cached?.isDueByDates(at: time) == true }
}
