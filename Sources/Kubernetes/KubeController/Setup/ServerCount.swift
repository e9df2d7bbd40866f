import JSON
import KubeMapping

/// Says what a smaller StatefulSet would mean for the quorum.
public struct ServerCount: Sendable {
    public struct Member: Sendable {
        let name: String
        let isVoter: Bool
        let isHealthy: Bool

        public init(name: String, isVoter: Bool, isHealthy: Bool) {
            self.name = name
            self.isVoter = isVoter
            self.isHealthy = isHealthy
        }
    }

    static let statefulSet: String = "serai-server"
    static let mostReplicas: Int = 7

    private let members: [Member]

    public init(_ members: [Member]) { self.members = members }

    /// - Parameter health: the response of `/v1/operator/autopilot/health`.
    init(health: JSONValue) {
        self.members = health["Servers"].elements.map {
            Member(
                name: $0["Name"].text ?? "", isVoter: $0["Voter"].flag == true, isHealthy: $0["Healthy"].flag == true)
        }
    }

    /// Nil for a server outside the StatefulSet.
    private static func ordinal(of name: String) -> Int? {
        let prefix: String = Self.statefulSet + "-"
        return name.hasPrefix(prefix) ? Int(name.dropFirst(prefix.count)) : nil
    }

    /// True for a pod that the StatefulSet no longer has. With no replicas, all servers only pause.
    static func isSurplus(_ name: String, replicas: Int) -> Bool {
        replicas > 0 && (Self.ordinal(of: name) ?? -1) >= replicas
    }

    func healthyPods(replicas: Int) -> Int {
        self.members.count { $0.isHealthy && (Self.ordinal(of: $0.name) ?? .max) < replicas }
    }

    /// The numbers of replicas that drop a voter, and leave no healthy majority.
    public var unsafeReplicas: [Int] {
        let voters: [Member] = self.members.filter(\.isVoter)
        return (1...Self.mostReplicas).filter { (replicas: Int) -> Bool in
            let kept: [Member] = voters.filter { !Self.isSurplus($0.name, replicas: replicas) }
            return kept.count < voters.count && kept.count(where: \.isHealthy) * 2 <= kept.count
        }
    }

    /// The surplus servers that can't leave by themselves.
    public func stranded(replicas: Int) -> [String] {
        self.members.filter { !$0.isHealthy && Self.isSurplus($0.name, replicas: replicas) }.map(\.name)
    }
}
