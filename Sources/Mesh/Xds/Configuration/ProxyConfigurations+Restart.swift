import ClusterAPI
import LocalAgent
import Logging
import MeshPolicy
import Protocol
import Registry
import Units

// A stopping agent leaves the catalog, unless it is configured not to, and returns to it some time after its start. Its
// services run in the meantime, and their proxies must reach each other. So proxies are not told that the agent left.
// After the start, this node's instances are used from the saved state until the catalog has them again.

extension ProxyConfigurations {
    /// After this time, settling ends in any case. If there is no server, the saved state is used anyway.
    private static let settlingTime = Duration.seconds(30)

    /// Returns when the catalog has this node's services and the results of their checks, and this process knows it.
    func settle() async {
        let deadline = ContinuousClock.now + Self.settlingTime
        while !Task.isCancelled, .now < deadline, await !self.isSettled() {
            try? await Task.sleep(for: .milliseconds(100))
        }
        // The server that is asked here may be a little behind.
        try? await Task.sleep(for: .seconds(1))
        while !Task.isCancelled, .now < deadline, await self.isBehind() {
            try? await Task.sleep(for: .milliseconds(100))
        }
        if Task.isCancelled { return }
        self.isSettling = false
        for name in self.catalog.keys {
            if let registry = try? await self.follower(.service(named: name)).state() {
                self.update(registry, instancesOf: name)
            }
        }
        if let registry = try? await self.follower(.meshNames).state() { self.update(directoryFrom: registry) }
    }

    /// Returns whether an instance is healthy here, but not yet in the known part of the catalog.
    private func isBehind() async -> Bool {
        let local = await self.agent.state()
        let failing = local.checks.filter { $0.status == CheckStatus.critical.rawValue }
        // A check without a service concerns the whole node.
        if failing.contains(where: \.serviceID.isEmpty) { return false }
        let critical = Set(failing.map(\.serviceID))
        for name in self.catalog.keys {
            guard let registry = try? await self.follower(.service(named: name)).state() else { return true }
            if self.awaited(name, in: registry).contains(where: { !critical.contains($0.service.id) }) { return true }
        }
        return false
    }

    /// The instances in the catalog, and those of this node that the catalog does not have yet.
    func instances(_ name: String, in registry: Registry) -> [ServiceHealth] {
        registry.health(ofService: name).value + self.awaited(name, in: registry)
    }

    /// This node's saved instances that are still registered here, but are missing or critical in the catalog. None after
    /// settling.
    private func awaited(_ name: String, in registry: Registry) -> [ServiceHealth] {
        guard self.isSettling, let before = self.cachedViews[.service(named: name)] else { return [] }
        let node = self.cluster.identity.nodeName
        let there = registry.health(ofService: name).value.filter { $0.node.name == node && $0.status != .critical }
        let ids = Set(there.map(\.service.id))
        return before.health(ofService: name).value.filter {
            $0.node.name == node && self.local.service($0.service.id) != nil && !ids.contains($0.service.id)
        }
    }

    // MARK: - Saving

    /// Saves soon after a change, so that little is lost if the process is killed. Saving takes at most a twentieth of
    /// the time, so many changes are written together.
    func keepSaving() async {
        let shortest = Duration.milliseconds(500)
        var pause = shortest
        for await _ in self.unsaved.stream {
            // Without a server, this takes several attempts.
            while self.isUnsaved {
                do { try await Task.sleep(for: pause) } catch { return }
                let began = ContinuousClock.now
                await self.save(within: .seconds(2))
                pause = max(shortest, (.now - began) * 20)
            }
        }
    }

    /// Saves what has changed.
    /// - Parameter time: how long to wait for each topic that is not known yet.
    func save(within time: Nanoseconds) async {
        // Without servers, nothing is newer than the saved state, and parts of that may still be needed.
        guard self.isUnsaved, let policy = try? await self.follower(.meshPolicy).state(within: time) else { return }
        self.isUnsaved = false
        // `stop` cancels a save that is under way, and must then save by itself.
        defer { if Task.isCancelled { self.isUnsaved = true } }
        var views = CachedViews()
        views.keep(policy, of: .meshPolicy)
        for name in self.catalog.keys {
            let topic = ViewTopic.service(named: name)
            if let registry = try? await self.follower(topic).state(within: time),
                self.awaited(name, in: registry).isEmpty
            {
                views.keep(registry, of: topic)
            } else {
                views.keep(topic, from: self.cachedViews)
            }
        }
        views.tokenKeys = self.tokenKeys
        views.gates = self.gates.filter { self.isSettling || self.registered?[$0.key] != nil }
        views.overview = self.overview ?? (self.isSettling ? self.cachedViews.overview : nil)
        for topic in views.omitted ?? [] where self.cachedViews.omitted?.contains(topic) != true {
            self.logger.warning(
                "some data for the configuration of proxies is too large to save: it would be missing after a restart without servers",
                metadata: ["data": "\(topic)"])
        }
        // Some proxies may not have connected again since the start.
        if self.isSettling { views.keepOthers(from: self.cachedViews) }
        do {
            try await self.store.save(try views.bytes)
            self.cachedViews = views
        } catch {
            if Task.isCancelled { return }
            self.logger.warning(
                "the data for the configuration of proxies could not be saved: it would be missing after a restart without servers",
                metadata: ["reason": "\(error)"])
        }
    }
}
