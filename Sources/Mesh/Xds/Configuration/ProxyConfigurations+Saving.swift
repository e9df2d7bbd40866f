import ClusterAPI
import LocalAgent
import Logging
import MeshPolicy
import Registry
import Units

// The saved state: when it is written, and how long it stands in for the catalog after a start.

extension ProxyConfigurations {
    /// Settling ends after this time in any case. If there is no server, the saved state is used anyway.
    private static let settlingTime: Duration = .seconds(30)

    /// Returns when the catalog has this node's services and the results of their checks, and this process knows it.
    func settle() async {
        let deadline = ContinuousClock.now + Self.settlingTime
        while !Task.isCancelled, .now < deadline, await !self.world.isSettled() {
            try? await Task.sleep(for: .milliseconds(100))
        }
        // The server that is asked here may be a little behind.
        try? await Task.sleep(for: .seconds(1))
        while !Task.isCancelled, .now < deadline, await self.isBehind() {
            try? await Task.sleep(for: .milliseconds(100))
        }
        if Task.isCancelled { return }
        self.core.endSettling()
        for name in self.core.catalogNames {
            guard let state = try? await self.follower(.service(named: name)).state() else { continue }
            self.pass { $0.update(state, instancesOf: name) }
        }
        if let state = try? await self.follower(.meshNames).state() { self.pass { $0.update(directory: state) } }
    }

    /// Returns whether an instance is healthy here, but not yet in the known part of the catalog.
    private func isBehind() async -> Bool {
        guard let failing: Set<String> = ProxyCore.failingServices(await self.world.agent.state()) else { return false }
        for name in self.core.catalogNames {
            guard let state = try? await self.follower(.service(named: name)).state() else { return true }
            if self.core.awaited(name, in: state).contains(where: { !failing.contains($0.service.id) }) { return true }
        }
        return false
    }

    /// Saves soon after a change, so that little is lost if the process is killed. Encoding takes at most a twentieth of
    /// the time, so many changes are written together. Waits for the disk and for servers don't count: a gate that a kill finds
    /// unsaved can end the streams of allowed callers.
    func keepSaving() async {
        let shortest = Duration.milliseconds(500)
        var pause = shortest
        for await _ in self.unsaved.stream {
            // Without a server, this takes several attempts.
            while self.isUnsaved {
                do { try await Task.sleep(for: pause) } catch { return }
                pause = max(shortest, await self.save(within: .seconds(2)) * 20)
            }
        }
    }

    /// Saves what has changed.
    /// - Parameter time: how long to wait for each topic that is not known yet.
    /// - Returns: the time that the encoding took.
    @discardableResult
    func save(within time: Nanoseconds) async -> Duration {
        // Without servers, nothing is newer than the saved state, and parts of that may still be needed.
        guard self.isUnsaved, let policy = try? await self.follower(.meshPolicy).state(within: time) else {
            return .zero
        }
        self.isUnsaved = false
        // `stop` cancels a save that is under way, and must then save by itself.
        defer { if Task.isCancelled { self.isUnsaved = true } }
        var (views, work): (CachedViews, Duration) = (CachedViews(), .zero)
        let clock: ContinuousClock = .init()
        work += clock.measure { views.keep(policy, of: .meshPolicy) }
        for name in self.core.catalogNames {
            let state: Registry? = try? await self.follower(.service(named: name)).state(within: time)
            work += clock.measure { self.core.keep(state, of: name, in: &views) }
        }
        self.obey(self.core.complete(&views))
        do {
            var bytes: [UInt8] = []
            work += try clock.measure { bytes = try views.bytes }
            try await self.world.store.save(bytes)
            self.core.stored(views)
            self.hasFailedToSave = false
        } catch {
            self.isUnsaved = true
            if Task.isCancelled || exchange(&self.hasFailedToSave, with: true) { return work }
            self.world.logger.warning(
                "the data for the configuration of proxies could not be saved: it would be missing after a restart without servers",
                metadata: ["reason": "\(error)"])
        }
        return work
    }
}
