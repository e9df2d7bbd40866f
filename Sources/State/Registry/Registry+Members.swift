import Units

extension Registry {
    /// The check that has the status of Consul's `serfHealth` in Serai. Serai would let a check with that name expire.
    public static let gossipCheckID: String = "consulSerfHealth"
    /// Consul gives this key to the metadata of each node that has an agent.
    public static let markOfAgents: String = "consul-network-segment"

    /// The nodes with an agent of Serai or, during a migration, of Consul. Nodes without an agent cost no time.
    public func members() -> [(node: Node, isAlive: Bool, runsConsul: Bool)] {
        var members: [(node: Node, isAlive: Bool, runsConsul: Bool)] = []
        self.memberChecks.forEach { key in
            guard let check = self.checks.indexed(key), let node = self.nodes.get(foldedKey(check.node)) else { return }
            let runsConsul: Bool = !sameFolded(check.id, Self.agentCheckID)
            if runsConsul, self.check(Self.agentCheckID, onNode: node.name) != nil { return }
            members.append((node, check.status != .critical, runsConsul))
        }
        return members
    }
}

extension HealthCheck {
    var isOfMember: Bool { sameFolded(self.id, Registry.agentCheckID) || sameFolded(self.id, Registry.gossipCheckID) }
}
