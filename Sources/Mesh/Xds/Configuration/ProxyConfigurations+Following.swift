import Certificates
import ClusterAPI
import LocalAgent
import Logging
import MeshCA
import MeshPolicy
import Registry
import Units

// What is followed: the registrations on this machine, the intentions and other rules, and the roots always; everything
// else only as long as a proxy needs it.

extension ProxyConfigurations {
    enum Followed: Hashable, Sendable {
        /// The certificate of a service.
        case leaf(String)
        /// The instances under one of the catalog's names, in lower case.
        case catalog(String)
        /// The services of the mesh.
        case directory
        /// All services of the catalog.
        case overview
        /// The keys of an issuer of tokens.
        case tokenKeys(TokenProvider.Keys)
    }

    struct Follower {
        var users = 1
        var task: Task<Void, Never>
    }

    func start() async {
        do {
            if let bytes = try await self.store.load() { self.cachedViews = try CachedViews(bytes: bytes) }
            self.gates = self.cachedViews.gates ?? [:]
            self.tokenKeys = self.cachedViews.tokenKeys
        } catch {
            self.logger.warning(
                "the saved data for the configuration of proxies can't be read: proxies must wait for a server",
                metadata: ["reason": "\(error)"])
        }
        self.tasks = [
            Task { await self.followRegistrations() }, Task { await self.followPolicy() },
            Task { await self.followRoots() }, Task { await self.settle() }, Task { await self.followRights() },
        ]
        self.saving = Task { await self.keepSaving() }
    }

    /// A revoked token ends its streams after this time at most. The rights themselves are known here, so this costs little.
    private func followRights() async {
        while true {
            do { try await Task.sleep(nanoseconds: 5_000_000_000) } catch { return }
            await self.authorizeAgain()
            self.reportLongWaits()
        }
    }

    /// Saves what the proxies have, and then ends their streams. Without streams, nothing would be left to save.
    func stop() async {
        self.isStopping = true
        for task in self.tasks + self.followers.values.map(\.task) { task.cancel() }
        self.tasks = []
        self.followers = [:]
        self.saving?.cancel()
        await self.saving?.value
        self.saving = nil
        await self.save(within: .zero)
        self.isUnsaved = false
        for stream in self.proxies.values.flatMap(\.streams.values) { stream.mailbox.end(.shuttingDown) }
    }

    func retain(_ followed: Followed) {
        if self.followers[followed] != nil {
            self.followers[followed]?.users += 1
            return
        }
        let task = Task {
            switch followed {
            case .leaf(let service): await self.followLeaf(service)
            case .catalog(let name): await self.followCatalog(name)
            case .directory: await self.followDirectory()
            case .overview: await self.followOverview()
            case .tokenKeys(let source): await self.followKeys(source)
            }
        }
        self.followers[followed] = Follower(task: task)
    }

    func release(_ followed: Followed) {
        guard let follower = self.followers[followed] else { return }
        if follower.users > 1 {
            self.followers[followed]?.users -= 1
            return
        }
        follower.task.cancel()
        self.followers[followed] = nil
        switch followed {
        case .leaf(let service):
            // This machine has no more proxies of the service.
            self.leaves[service] = nil
            self.encoded[service] = nil
            self.clear(.leaf(service))
            self.clear(.callable(service))
        case .catalog(let name):
            self.catalog[name] = nil
            self.clear(.instances(name))
        case .directory: self.directory = nil
        case .overview: self.overview = nil
        case .tokenKeys(let source):
            self.tokenKeys[source] = nil
            self.clear(.tokenKeys(source))
        }
    }

    func follower(_ topic: ViewTopic) -> ViewFollower { ViewFollower(cluster: self.cluster, topic: topic) }

    /// Follows a topic until the task is cancelled, and keeps the reason while it is unknown.
    func follow(_ topic: ViewTopic, _ take: @Sendable (Registry?) async -> Void) async {
        await self.follower(topic).follow(take) { await self.note($0, of: topic) }
        self.viewErrors[topic] = nil
    }

    private func note(_ error: ClusterError?, of topic: ViewTopic) { self.viewErrors[topic] = error }

    // MARK: - For all proxies

    private func followRegistrations() async {
        while !Task.isCancelled {
            let state = await self.agent.state()
            self.update(state)
            await self.agent.waitForChange(after: state.generation, timeout: .seconds(60))
            // Collect changes that come together. Also, an agent that is stopping returns at once, so this prevents a
            // busy loop.
            try? await Task.sleep(for: .milliseconds(10))
        }
    }

    private func followPolicy() async {
        await self.follow(.meshPolicy) { await self.update(policy: $0) }
    }

    private func update(policy registry: Registry?) {
        guard let registry = registry ?? self.cachedViews[.meshPolicy] else {
            self.logger.info(
                "no server has sent the configuration of the mesh: new proxies must wait for their configuration")
            return
        }
        let isFirst = self.policy.registry == nil
        do {
            try self.policy.update(registry)
            self.clear(.policy)
        } catch {
            return self.raise(
                .policy,
                Problem(
                    summary: "the new configuration of the mesh can't be read: proxies keep the old one",
                    reason: "\(error)"))
        }
        self.reportUnreadableEntries(in: registry)
        self.callable = nil
        self.reader = nil
        self.isUnsaved = true
        let hasOtherGateways = self.readGateways(registry)
        self.rebuildAll()
        if hasOtherGateways { for cluster in self.destinations.keys { self.look(for: cluster) } }
        if hasOtherGateways || isFirst { self.permitAll() }
    }

    /// How long to wait for a change of a certificate. The first wait is short, because its error says what is missing.
    private static func waitingTime(after index: UInt64?) -> Nanoseconds { .seconds(index == nil ? 15 : 60) }

    private func followRoots() async {
        var index: UInt64?
        while !Task.isCancelled {
            do throws(ClusterError) {
                let roots = try await self.credentials.roots(after: index ?? 0, timeout: Self.waitingTime(after: index))
                if roots.index != index { self.update(roots) }
                index = roots.index
            } catch {
                self.rootsError = error
                try? await Task.sleep(for: .seconds(1))
            }
        }
    }

    private func update(_ roots: MeshRoots) {
        do {
            let resource = try EncodedResource.roots(roots)
            self.roots = resource
            self.clear(.roots)
            self.publish(.secret, resource) { _ in true }
        } catch {
            self.raise(
                .roots,
                Problem(summary: "new root certificates can't be used: proxies keep the old ones", reason: "\(error)"))
        }
        if self.trustDomain != roots.trustDomain {
            self.trustDomain = roots.trustDomain
            self.reader = nil
            self.rebuildAll()
        }
    }

    // MARK: - For some proxies

    private func followLeaf(_ service: String) async {
        var index: UInt64?
        while !Task.isCancelled {
            do throws(ClusterError) {
                let leaf = try await self.credentials.leaf(
                    of: service, after: index ?? 0, timeout: Self.waitingTime(after: index))
                if leaf.index != index { self.update(leaf, of: service) }
                index = leaf.index
            } catch {
                if Task.isCancelled || error == .shuttingDown { return }
                index = nil
                self.raise(
                    .leaf(service),
                    Problem(summary: "a service could not get a new certificate", service: service, reason: "\(error)"))
                try? await Task.sleep(for: .seconds(1))
            }
        }
    }

    private func update(_ leaf: MeshLeaf, of service: String) {
        guard self.followers[.leaf(service)] != nil else { return }
        do {
            let secrets = LeafSecrets(
                own: try EncodedResource.leaf(leaf),
                gateways: try EncodedResource.leaf(leaf, as: MeshName.leaf(of: service)))
            self.leaves[service] = secrets
            self.clear(.leaf(service))
            self.publish(.secret, secrets.own) { $0.registration.service == service }
            self.publish(.secret, secrets.gateways) { $0.snapshot?.represented.contains(service) == true }
        } catch {
            self.raise(
                .leaf(service),
                Problem(
                    summary: "a new certificate can't be used: the proxy keeps the old one", service: service,
                    reason: "\(error)"))
        }
    }

    private func followCatalog(_ name: String) async {
        await self.follow(.service(named: name)) { await self.update($0, instancesOf: name) }
    }

    func update(_ registry: Registry?, instancesOf name: String) {
        guard !Task.isCancelled, self.catalog[name] != nil else { return }
        // If the instances are unknown, send nothing. The proxies then continue with the instances that they have.
        guard let registry = registry ?? self.cachedViews[.service(named: name)] else { return }
        let all = self.instances(name, in: registry)
        self.catalog[name]?.instances = all.compactMap { CatalogService.Instance($0) }
        let before = self.catalog[name]?.all ?? []
        self.catalog[name]?.all = all
        self.reportHostNames(among: all, of: name)
        self.takePlaces(of: name, all, before: before)
        self.isUnsaved = true
        for cluster in self.catalog[name]?.users ?? [] { self.refreshEndpoints(cluster) }
    }

    /// Envoy takes only IP addresses as endpoints.
    private func reportHostNames(among instances: [ServiceHealth], of name: String) {
        let named = instances.first {
            (!$0.service.kind.isEmpty || $0.service.isMeshNative) && MeshInstance(outside: $0)?.hasName == true
        }
        guard let named else { return self.clear(.instances(name)) }
        self.raise(
            .instances(name),
            Problem(
                summary: "an instance in the mesh gets no calls from Envoy", service: name, node: named.node.name,
                reason: "the address of \"\(named.service.id)\" on \(named.node.name) is a host name. "
                    + "Register it with an IP address"))
    }
}
