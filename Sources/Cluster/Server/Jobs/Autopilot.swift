import ClusterAPI
import Logging
import Protocol
import Registry
import Replica
import Synchronization
import Units

/// The leader's observations of the other servers, for the status and the metrics.
public final class PeerObservations: Sendable {
    let stability: Mutex<ServerStability> = Mutex(ServerStability())
    let contactTimes = TimeSamples()

    public init() {}
}

/// The leader stores the settings of autopilot, and removes dead servers after others have replaced them. See Consul's API
/// documentation, "Operator" and "Autopilot".
struct Autopilot<Ports: MemberPorts>: RepeatedJob {
    let server: Ports
    let configured: AutopilotSettings
    let nodeLease: Nanoseconds
    var pause: Nanoseconds? { self.stored.document == nil ? .milliseconds(100) : nil }

    private var registry: Registry { self.server.view(mustBeReady: false)?.registry ?? Registry() }

    private var stored: (settings: AutopilotSettings, document: Document?) {
        AutopilotSettings.stored(in: self.registry)
    }

    func work() async {
        guard self.server.isLeader else {
            return self.server.observations.stability.withLock { $0 = ServerStability() }
        }
        if self.stored.document == nil { await self.storeSettings() }
        let servers: [DeadServers.Candidate] = await self.examine(at: self.server.surroundings.now())
        if let dead = DeadServers.toRemove(from: servers, self.stored.settings) { await self.remove(dead: dead) }
    }

    /// Stores the settings from the first leader's configuration. Existing settings are never replaced.
    private func storeSettings() async {
        guard self.registry.hasDocuments else { return }
        do throws(ClusterError) {
            _ = try await DocumentStore(self.server, writeTimeout: .seconds(5))
                .put(self.configured.document, ifModifiedAt: 0)
        } catch {
            self.server.logger.debug("autopilot's settings were not stored", metadata: ["reason": "\(error)"])
        }
    }

    /// Empty during a change of the configuration, or if this server is not the leader.
    private func examine(at now: Instant) async -> [DeadServers.Candidate] {
        let status = await self.server.statusHere()
        guard status.leader == self.server.nodeID.rawValue, !status.configuration.joint else { return [] }
        let registry = self.registry
        let settings = AutopilotSettings.stored(in: registry).settings
        let found = ServerHealth.all(status)
        // A server that has not answered this leader yet has no contact time.
        for server in found where server.isVoter && !server.isLeader && server.lastContact < .seconds(86_400) {
            self.server.observations.contactTimes.add(server.lastContact, at: now)
        }
        let stability = self.server.observations.stability.withLock { stability in
            stability.note(
                found.map { ($0.member.id, $0.isHealthy(settings)) }, at: now, wallTime: self.server.wallTime)
            return stability
        }
        return found.map { server in
            var candidate = DeadServers.Candidate(
                id: server.member.id, name: server.member.name, isVoter: server.isVoter,
                joined: registry.node(named: server.member.name).value?.createIndex ?? 0, state: .unwell)
            if let time = stability.healthyTime(of: server.member.id, at: now) {
                candidate.state = .healthy(time)
            } else if server.lastContact >= self.nodeLease,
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
        let response = await self.server.remove(request, by: "autopilot")
        if response.error.isEmpty {
            self.server.logger.notice(
                "removed a dead server because another has replaced it", metadata: ["name": "\(server.name)"])
        } else {
            self.server.logger.warning(
                "a dead server could not be removed",
                metadata: ["name": "\(server.name)", "reason": "\(response.error)"])
        }
    }
}
