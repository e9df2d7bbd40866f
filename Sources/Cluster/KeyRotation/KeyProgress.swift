import Certificates
import ClusterAPI
import Protocol
import Registry
import Units

/// A member of the Raft configuration.
public struct KeyServer: Sendable {
    public var id: NodeID
    public var name: String
    public var isVoter: Bool

    public init(id: NodeID, name: String, isVoter: Bool) { (self.id, self.name, self.isVoter) = (id, name, isVoter) }
}

/// What the leader has heard from a server.
public struct KeyReport: Sendable {
    public enum Outcome: Sendable {
        case answered(PeerKeyAnswer)
        case silent
        case failed(String)
    }

    public var server: KeyServer
    public var outcome: Outcome

    public init(_ server: KeyServer, _ outcome: Outcome) { (self.server, self.outcome) = (server, outcome) }
}

/// Decides whom a step of the replacement waits for. It does no I/O.
public struct KeyProgress: Sendable {
    public let secret: ClusterSecret
    public private(set) var waiting: [KeyStatus.Wait] = []
    /// The client agents that have connected with a certificate of the new CA.
    public private(set) var certified: Set<String>

    /// - Parameters:
    ///   - secret: that of the leader.
    ///   - agents: the client agents in the catalog, and whether each is alive.
    ///   - certified: as in an earlier round. An agent with its new certificate may go off.
    ///   - without: is not obeyed for servers unless most voters have taken the step.
    public init(
        _ secret: ClusterSecret, reports: [KeyReport], agents: [String: Bool], certified: Set<String> = [],
        without: Set<String> = [], links: [KeyStatus.Wait] = []
    ) {
        self.secret = secret
        self.certified = certified
        guard secret.finalNumber > 1 else { return }
        let digest = secret.digest
        var connections: [PeerKeyConnection] = []
        var (waits, voters): ([String: KeyStatus.Wait], Int) = ([:], 0)
        for report in reports {
            if case .answered(let answer) = report.outcome {
                connections += answer.connections
                if Array(answer.digest) == digest {
                    voters += report.server.isVoter ? 1 : 0
                    continue
                }
            }
            // After the last step, a server that is down has its new certificate, and hears of the end when it returns.
            if case .silent = report.outcome, secret.step == nil { continue }
            waits[report.server.name] = Self.wait(for: report)
        }
        let hasMajority = 2 * voters > reports.count { $0.server.isVoter }
        let others =
            secret.step == .issuing ? self.uncertified(agents, connections) : self.oldConnections(among: connections)
        waits.merge((others + links).map { ($0.node, $0) }) { first, _ in first }
        self.waiting = waits.values
            .filter { !without.contains($0.node) || ($0.isServer && !hasMajority) || secret.step == nil }
            .sorted { $0.isServer != $1.isServer ? $0.isServer : $0.node < $1.node }
    }

    public var step: KeyStatus.Step {
        switch self.secret.step {
        case .prepared: .prepared
        case .sharing: .sharing
        case .issuing: .issuing
        case .switching: .switching
        case nil: self.waiting.isEmpty ? .none : .retiring
        }
    }

    public var mayAdvance: Bool { self.waiting.isEmpty && self.secret.step != nil && self.secret.step != .prepared }

    private static func wait(for report: KeyReport) -> KeyStatus.Wait {
        let (reason, isMissing): (String, Bool) =
            switch report.outcome {
            case .answered: ("has not taken this step yet", false)
            case .silent: ("does not respond to the leader: start it", true)
            case .failed(let text): ("can't take this step: \(text)", false)
            }
        return KeyStatus.Wait(report.server.name, isServer: true, reason, isMissing: isMissing)
    }

    private mutating func uncertified(_ agents: [String: Bool], _ all: [PeerKeyConnection]) -> [KeyStatus.Wait] {
        var connected: Set<String> = []
        for connection in all where !connection.ofServer {
            connected.insert(connection.name)
            if connection.peerKey == self.secret.finalNumber { self.certified.insert(connection.name) }
        }
        return Set(agents.keys).union(connected).subtracting(self.certified).map { name in
            let (reason, isMissing): (String, Bool) =
                switch connected.contains(name) {
                case false where agents[name] == false: ("is off, or reaches no server: start it", true)
                case false: ("is not connected to a server", false)
                case true: ("has no certificate of the new CA yet", false)
                }
            return KeyStatus.Wait(name, isServer: false, reason, isMissing: isMissing)
        }
    }

    /// Before `switching`, the key in use is the old one, so there are none.
    private func oldConnections(among all: [PeerKeyConnection]) -> [KeyStatus.Wait] {
        all.filter { min($0.peerKey, $0.ownKey) < self.secret.number }.map {
            KeyStatus.Wait($0.name, isServer: $0.ofServer, "still has a connection under the old CA", isMissing: false)
        }
    }

    /// The nodes with a lease that are no servers and may still connect, and whether each is alive.
    public static func agents(in registry: Registry, servers: [KeyServer]) -> [String: Bool] {
        var agents: [String: Bool] = [:]
        for node in registry.allNodes().value where !servers.contains(where: { $0.name == node.name }) {
            guard let id = NodeID(uuid: node.id), !registry.isRevoked(id),
                let check = registry.check(Registry.agentCheckID, onNode: node.name)
            else { continue }
            agents[node.name] = check.status != .critical
        }
        return agents
    }
}
