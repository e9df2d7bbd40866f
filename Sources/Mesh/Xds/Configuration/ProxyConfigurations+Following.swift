import Certificates
import ClusterAPI
import LocalAgent
import Logging
import MeshCA
import MeshPolicy
import Registry
import Units

// The tasks that bring events to the core.

extension ProxyConfigurations {
    func start() async {
        do {
            if let bytes = try await self.world.store.load() { self.core.restore(try CachedViews(bytes: bytes)) }
        } catch {
            self.world.logger.warning(
                "the saved data for the configuration of proxies can't be read: proxies must wait for a server",
                metadata: ["reason": "\(error)"])
        }
        if let ports = self.world.agent.exposedChecks?.ports { self.core.checks.range = ports }
        // The first probe of an exposed check needs its listener.
        let local: LocalState = await self.world.agent.state()
        self.obey(self.core.update(local))
        self.tasks = [
            Task { await self.followRegistrations() },
            Task { await self.followPolicy() },
            Task { await self.followRoots() }, Task { await self.settle() }, Task { await self.followRights() },
            Task { await self.followPeers() },
        ]
        self.saving = Task { await self.keepSaving() }
    }

    /// Saves what the proxies have, and then ends their streams. Without streams, nothing would be left to save.
    func stop() async {
        self.core.stop()
        for task in self.tasks + self.followers.values { task.cancel() }
        (self.tasks, self.followers, self.api) = ([], [:], nil)
        self.saving?.cancel()
        await self.saving?.value
        self.saving = nil
        await self.save(within: .zero)
        self.isUnsaved = false
        for stream in self.streams.values { stream.mailbox.end(.shuttingDown) }
    }

    /// Passes an event to the core, unless its task was cancelled.
    func pass(_ event: @Sendable (inout ProxyCore) -> [ProxyDirective]) {
        if Task.isCancelled { return }
        // Nothing announces a new link, but `followRights` comes here every few seconds.
        self.obey(self.core.link(self.world.cluster.otherDatacenters))
        self.obey(event(&self.core))
    }

    func follower(_ topic: ViewTopic) -> ViewFollower { ViewFollower(cluster: self.world.cluster, topic: topic) }

    private func follow(_ topic: ViewTopic, _ receive: @Sendable (Registry?) async -> Void) async {
        await self.follower(topic).follow(receive) { await self.note($0, of: topic) }
    }

    private func note(_ error: ClusterError?, of topic: ViewTopic) {
        if Task.isCancelled { return }
        let wasGone: Bool = self.core.problems.views[topic]?.isNoPath == true
        self.core.note(error, of: topic)
        guard let datacenter = topic.datacenter, error?.isNoPath == true else { return }
        if !wasGone { self.obey(self.core.update(Registry(), far: topic)) }
        if !self.world.cluster.otherDatacenters.contains(datacenter) { self.obey(self.core.unlink(datacenter)) }
    }

    /// Passes an event when another datacenter has had its time to answer.
    func afterFarPatience(_ event: @escaping @Sendable (inout ProxyCore) -> [ProxyDirective]) -> Task<Void, Never> {
        self.pass(after: .seconds(1), event)
    }

    private func pass(after delay: Duration, _ event: @escaping @Sendable (inout ProxyCore) -> [ProxyDirective])
        -> Task<Void, Never>
    {
        Task {
            try? await Task.sleep(for: delay)
            self.pass(event)
        }
    }

    // MARK: - For all proxies

    private func followRegistrations() async {
        while !Task.isCancelled {
            let state: LocalState = await self.world.agent.state()
            self.pass { $0.update(state) }
            await self.world.agent.waitForChange(after: state.generation, timeout: .seconds(60))
            // Collect changes that come together. Also, an agent that is stopping returns at once, so this prevents a
            // busy loop.
            try? await Task.sleep(for: .milliseconds(10))
        }
    }

    private func followPolicy() async {
        await self.follow(.meshPolicy) { state in
            await self.pass { $0.update(policy: state) }
            self.ledger.noteChange()
        }
    }

    /// Nothing announces the first peer.
    private func followPeers() async {
        while !self.core.peers.exist, self.world.cluster.peerNames.isEmpty {
            do { try await EverySecond.shared.next() } catch { return }
        }
        await self.follow(.meshPeers) { state in await self.pass { $0.update(peers: state) } }
    }

    /// A revoked token ends its streams after this time at most. The rights themselves are known here, so this costs little.
    private func followRights() async {
        while (try? await Task.sleep(for: .seconds(5))) != nil {
            await self.authorizeAgain()
            self.pass { $0.reportLongWaits() }
        }
    }

    /// How long to wait for a change of a certificate. The first wait is short, because its error says what is missing.
    private static func waitingTime(after index: UInt64?) -> Nanoseconds { .seconds(index == nil ? 15 : 60) }

    private func followRoots() async {
        var index: UInt64?
        while !Task.isCancelled {
            do throws(ClusterError) {
                let roots: MeshRoots = try await self.world.credentials.roots(
                    after: index ?? 0, timeout: Self.waitingTime(after: index))
                if roots.index != index { self.pass { $0.update(roots) } }
                index = roots.index
            } catch {
                self.core.rootsNotLoaded(error)
                try? await Task.sleep(for: .seconds(1))
            }
        }
    }

    // MARK: - For some proxies

    func follow(_ source: ProxySource, after pause: Duration) async {
        if pause > .zero { try? await Task.sleep(for: pause) }
        if Task.isCancelled { return }
        switch source {
        case .leaf(let service): await self.followLeaf(service)
        case .query(let call): await self.followQuery(call)
        case .host(let name): await self.followHost(name)
        case .path(let path): await self.followPath(path)
        case .catalog(let name):
            await self.follow(.service(named: name)) { state in await self.pass { $0.update(state, instancesOf: name) }
            }
        case .far(let topic):
            let timer: Task<Void, Never> = self.afterFarPatience { $0.update(nil, far: topic) }
            let contact: Task<Void, Never>? =
                topic.local == .meshGateways ? Task { await self.followContact(topic) } : nil
            await self.follow(topic) { state in await self.pass { $0.update(state, far: topic) } }
            contact?.cancel()
            timer.cancel()
        case .directory:
            await self.follow(.meshNames) { state in
                await self.pass { $0.update(directory: state) }
                // Collect services that appear together.
                try? await Task.sleep(for: .milliseconds(20))
            }
        case .overview:
            await self.follow(.services) { state in
                let began: ContinuousClock.Instant = .now
                let overview: CatalogOverview? = state.map { CatalogOverview($0) }
                let took: Duration = .now - began
                await self.pass { $0.update(overview: overview) }
                // Collect services that appear together. In a large catalog, reading takes at most a twentieth of the time.
                try? await Task.sleep(for: max(.milliseconds(100), took * 20))
            }
        case .tokenKeys(let source):
            let timer: Task<Void, Never> = self.pass(after: .seconds(3)) { $0.keysAreLate(from: source) }
            defer { timer.cancel() }
            do {
                let keys: String = try await self.world.loadKeys(source)
                self.pass { $0.keysLoaded(keys, from: source) }
            } catch {
                self.pass { $0.keysNotLoaded(from: source, error) }
            }
        }
    }

    /// A cut link changes no row, so nothing announces it. An election there must not count as one.
    private func followContact(_ topic: ViewTopic) async {
        guard let datacenter = topic.datacenter else { return }
        var misses: Int = 0
        while (try? await Task.sleep(for: .seconds(1))) != nil {
            let found: TopicView? = try? await self.world.cluster.view(of: topic, timeout: .milliseconds(250))
            misses = found?.view.knownLeader == true ? 0 : misses + 1
            let isSilent: Bool = misses >= 3
            if isSilent || misses == 0 { self.pass { $0.update(isSilent: isSilent, of: datacenter) } }
        }
    }

    private func followLeaf(_ service: String) async {
        var index: UInt64?
        while !Task.isCancelled {
            do throws(ClusterError) {
                let leaf: MeshLeaf = try await self.world.credentials.leaf(
                    of: service, after: index ?? 0, timeout: Self.waitingTime(after: index))
                if leaf.index != index { self.pass { $0.update(leaf, of: service) } }
                index = leaf.index
            } catch {
                if error == .shuttingDown { return }
                index = nil
                self.pass { $0.leafNotLoaded(of: service, error) }
                try? await Task.sleep(for: .seconds(1))
            }
        }
    }

    func fetch(_ reference: CertificateReference, of gateway: String) async {
        do {
            let found = try await self.world.credentials.certificate(reference.name, ofGateway: gateway)
            self.obey(self.core.fetched(reference, gateway: gateway, chain: found.chain, key: found.key))
        } catch {
            self.obey(self.core.notFetched(reference, gateway: gateway, error))
        }
    }
}
