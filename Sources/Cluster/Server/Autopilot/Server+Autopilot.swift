import ClusterAPI
import Logging
import Protocol
import Registry
import Replica
import Synchronization
import Units

// How a leader manages the other servers (see Consul's API documentation, "Operator" and "Autopilot").

extension Server {
    /// Stores the settings, and removes dead servers after others have replaced them. Runs until cancelled.
    func runAutopilot() async {
        while !Task.isCancelled {
            let isStored = self.autopilot.document != nil
            do {
                if isStored {
                    try await EverySecond.shared.next()
                } else {
                    try await Task.sleep(nanoseconds: 100_000_000)
                }
            } catch {
                return
            }
            guard self.isLeader else {
                self.stability.withLock { $0 = ServerStability() }
                continue
            }
            if !isStored { await self.storeAutopilotSettings() }
            let servers = await self.examine(at: SystemClock.now())
            if let dead = DeadServers.toRemove(from: servers, self.autopilot.settings) { await self.remove(dead: dead) }
        }
    }

    private var autopilot: (settings: AutopilotSettings, document: Document?) {
        AutopilotSettings.stored(in: self.loop.published.withLock { $0.registry })
    }

    /// Stores the settings from the first leader's configuration. Existing settings are never replaced.
    private func storeAutopilotSettings() async {
        guard self.loop.published.withLock({ $0.registry.hasDocuments }) else { return }
        do throws(ClusterError) {
            _ = try await DocumentStore(self, writeTimeout: .seconds(5))
                .put(self.settings.autopilot.document, ifModifiedAt: 0)
        } catch {
            self.logger.debug("autopilot's settings were not stored", metadata: ["reason": "\(error)"])
        }
    }

    /// Empty during a change of the configuration, or if this server is not the leader.
    private func examine(at now: Instant) async -> [DeadServers.Candidate] {
        let status = await self.statusHere()
        guard status.leader == self.nodeID.rawValue, !status.configuration.joint else { return [] }
        let registry = self.loop.published.withLock { $0.registry }
        let settings = AutopilotSettings.stored(in: registry).settings
        let found = ServerHealth.all(status)
        // A server that has not answered this leader yet has no contact time.
        for server in found where server.isVoter && !server.isLeader && server.lastContact < .seconds(86_400) {
            self.contactTimes.add(server.lastContact, at: now)
        }
        let stability = self.stability.withLock { stability in
            stability.note(
                found.map { ($0.member.id, $0.isHealthy(settings)) }, at: now, wallTime: SystemClock.wallTime())
            return stability
        }
        return found.map { server in
            var candidate = DeadServers.Candidate(
                id: server.member.id, name: server.member.name, isVoter: server.isVoter,
                joined: registry.node(named: server.member.name).value?.createIndex ?? 0, state: .unwell)
            if let time = stability.healthyTime(of: server.member.id, at: now) {
                candidate.state = .healthy(time)
            } else if server.lastContact >= self.settings.replica.nodeLease,
                let check = registry.checks(onNode: server.member.name).value.first(where: {
                    $0.id == Registry.agentCheckID && $0.status == .critical
                })
            {
                candidate.state = .dead(since: check.modifyIndex)
            }
            return candidate
        }
    }

    private func remove(dead server: DeadServers.Candidate) async {
        var request = PeerRaftAdmin()
        request.kind = .remove
        request.nodeID = server.id
        let response = await self.remove(request, by: "autopilot")
        if response.error.isEmpty {
            self.logger.notice(
                "removed a dead server because another has replaced it", metadata: ["name": "\(server.name)"])
        } else {
            self.logger.warning(
                "a dead server could not be removed",
                metadata: ["name": "\(server.name)", "reason": "\(response.error)"])
        }
    }
}
