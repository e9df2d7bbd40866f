import Admission
import ClusterAPI
import Logging
import Protocol
import Raft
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

/// The leader stores the settings of autopilot, and removes dead servers beyond the intended number. See Consul's API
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

    func work() async throws {
        guard self.server.isLeader else {
            self.server.observations.stability.withLock { $0 = ServerStability() }
            return try await self.raiseIntendedVoters()
        }
        if self.stored.document == nil { await self.storeSettings() }
        let servers: [DeadServers.Candidate] = await self.examine(at: self.server.surroundings.now())
        guard !servers.isEmpty, let registry = self.server.currentView?.registry else { return }
        let intended: Int = try await self.recordIntendedVoters(among: servers, in: registry)
        try await self.withdrawPermits(of: servers, in: registry)
        if let dead = DeadServers.toRemove(from: servers, self.stored.settings, intended: intended) {
            try await self.remove(dead: dead, intended: intended)
        }
    }

    private func recordIntendedVoters(among servers: [DeadServers.Candidate], in registry: Registry) async throws -> Int
    {
        let (stored, voters): (IntendedVoters?, Int) = (IntendedVoters(in: registry), servers.count(where: \.isVoter))
        let next: IntendedVoters = (stored ?? IntendedVoters()).lowered(toVoters: voters)
            .raised(bySetting: self.server.expectedVoters, voters: voters)
        if next != stored, registry.hasDocuments, stored != nil || servers.count >= IntendedVoters.minimum {
            try await self.store(next, after: registry)
        }
        return next.count
    }

    /// When a cluster grows, only the new servers may have the higher `bootstrap_expect`.
    private func raiseIntendedVoters() async throws {
        guard self.server.expectedVoters > IntendedVoters.minimum, let view = self.server.currentView, view.knownLeader,
            let stored = IntendedVoters(in: view.registry)
        else { return }
        let next: IntendedVoters = stored.raised(
            bySetting: self.server.expectedVoters, voters: self.server.currentConfiguration.voters.count)
        if next != stored, stored.setting != nil { try await self.store(next, after: view.registry) }
    }

    private func store(_ intended: IntendedVoters, after registry: Registry) async throws {
        try await self.server.write(intended.command(after: registry))
        self.server.logger.info("autopilot keeps this number of voters", metadata: ["voters": "\(intended.count)"])
    }

    /// A permit ends when a healthy server has its name, or when there are too many newer ones.
    private func withdrawPermits(of servers: [DeadServers.Candidate], in registry: Registry) async throws {
        let healthy: [String] = servers.filter { $0.isHealthy(for: .zero) }.map(\.name)
        for (place, permit) in Ledger(registry).returnPermits.enumerated()
        where healthy.contains(permit.name) || place >= ReturnPermit.countMax {
            try await self.server.record(permit, isGranted: false)
        }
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
        // A new leader may not have applied the stored number yet, and a change that is not committed may be lost.
        guard registry.appliedTerm.rawValue == status.term, status.commit >= status.configurationIndex else {
            return []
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

    private func remove(dead server: DeadServers.Candidate, intended: Int) async throws {
        let id = NodeID(server.id)
        try await self.server.record(
            ReturnPermit(id: id, name: server.name, address: self.server.address(of: id) ?? ""), isGranted: true)
        var request = PeerRaftAdmin()
        request.kind = .remove
        request.nodeID = server.id
        let response = await self.server.remove(request, by: "autopilot")
        if response.error.isEmpty {
            self.server.logger.notice(
                "removed a dead server because enough voters remain",
                metadata: ["name": "\(server.name)", "intended_voters": "\(intended)"])
        } else {
            self.server.logger.warning(
                "a dead server could not be removed",
                metadata: ["name": "\(server.name)", "reason": "\(response.error)"])
        }
    }
}
