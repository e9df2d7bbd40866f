import Protocol
import Raft
import Registry
import Units

/// Measures how long the nodes of agents have been critical without interruption. Every server measures this, so that a new
/// leader does not start from zero; only the leader acts on it. Time counts only while this server is running and knows a
/// leader. Clock jumps, suspended processes and periods without a quorum, in which no agent can be heard, add nothing.
public struct SilentAgents: Sendable {
    private struct Silence {
        /// The index at which the check became critical. A sign of life since then would have changed it.
        var since: UInt64
        var time: Nanoseconds
    }

    /// With this key of its node's metadata, an agent asks for a shorter limit.
    public static let metaKey: String = "serai-reconnect-timeout"

    /// The longest time that a node may be critical.
    private let limit: Nanoseconds
    /// The shortest limit among the silent nodes.
    private var shortest: Nanoseconds
    private var silences: [String: Silence] = [:]
    private var lookedAt: Instant
    private var knewLeader = false
    /// The checks that had reached the limit at the last measurement.
    private(set) var overdue: [HealthCheck] = []

    public init(limit: Nanoseconds, at now: Instant) {
        self.limit = limit
        self.shortest = limit
        self.lookedAt = now
    }

    /// The time between two measurements.
    private var interval: Nanoseconds { max(.seconds(1), min(.seconds(60), Nanoseconds(self.shortest.rawValue / 8))) }

    func isDue(at now: Instant) -> Bool { now.since(self.lookedAt) >= self.interval }

    mutating func look(_ registry: Registry, knowsLeader: Bool, at now: Instant) {
        let pause = now.since(self.lookedAt)
        let counts = knowsLeader && self.knewLeader && pause < self.interval + self.interval
        self.lookedAt = now
        self.knewLeader = knowsLeader
        self.overdue = []
        self.shortest = self.limit
        var seen: [String: Silence] = [:]
        for check in registry.checks(inState: .critical).value where check.id == Registry.agentCheckID {
            var silence = Silence(since: check.modifyIndex, time: .zero)
            if let known = self.silences[check.node], known.since == silence.since {
                silence.time = counts ? known.time + pause : known.time
            }
            let limit: Nanoseconds = self.allowedSilence(of: check.node, in: registry)
            if silence.time >= limit { self.overdue.append(check) } else { self.shortest = min(self.shortest, limit) }
            seen[check.node] = silence
        }
        self.silences = seen
    }

    private func allowedSilence(of node: String, in registry: Registry) -> Nanoseconds {
        guard let text = registry.node(named: node).value?.meta[Self.metaKey], let own = GoDuration.parse(text),
            own > .zero
        else { return self.limit }
        return min(own, self.limit)
    }

    mutating func takeOverdue() -> [HealthCheck] {
        defer { self.overdue = [] }
        return self.overdue
    }
}

extension Replica {
    mutating func countSilence(at now: Instant) {
        guard self.silentAgents.isDue(at: now) else { return }
        self.silentAgents.look(self.registry, knowsLeader: self.raft.leader != nil, at: now)
    }

    /// Removes the node of an agent that has been silent for `reconnectTimeout`, with its services, checks and
    /// sessions. An agent that comes back registers them again. Servers stay, because only a membership change removes
    /// them. Nodes that never had an agent stay, too, because they do not have the check.
    mutating func removeSilentAgents(at now: Instant, wallTime: UInt64, into directives: inout [ReplicaDirective]) {
        // By then, all living agents have reported to a new leader.
        guard let since = self.duties?.since, now.since(since) >= self.settings.nodeLease else { return }
        for check in self.silentAgents.takeOverdue() {
            let isServer =
                self.raft.configuration.allMembers.contains { Self.folded($0.name) == Self.folded(check.node) }
                || self.registry.nodeServices(check.node).value?.services.contains { $0.id == "consul" } ?? false
            guard !isServer, let node = self.registry.node(named: check.node).value, !node.id.isEmpty else { continue }
            // Delete both or nothing: if the agent has reported in the meantime, its check has changed.
            var unchanged = LogTxnOp()
            unchanged.check.verb = .rowDeleteCas
            unchanged.check.check = check.message
            unchanged.check.index = check.modifyIndex
            var removal = LogTxnOp()
            removal.node.verb = .rowDelete
            removal.node.node.name = node.name
            var command = LogCommand()
            command.txn.ops = [unchanged, removal]
            self.decide(command, at: now, wallTime: wallTime, into: &directives)
        }
    }
}
