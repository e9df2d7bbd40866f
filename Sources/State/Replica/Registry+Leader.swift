import Protocol
import Registry
import Units

// The questions about the registry that a leader's duties need.
extension Registry {
    func hasCheck(_ id: String, onNode node: String) -> Bool { self.check(id, onNode: node) != nil }

    func hasCriticalCheck(_ id: String, onNode node: String) -> Bool {
        self.check(id, onNode: node)?.status == .critical
    }

    /// True for a node that is alive although its check is not passing: the check is critical or missing. A node
    /// with neither an id nor the check was registered by hand. An agent that has the same name says nothing about it.
    func isMisjudged(_ id: String, aliveNode node: String) -> Bool {
        if let check = self.check(id, onNode: node) { return check.status != .passing }
        guard let row = self.node(named: node).value else { return false }
        // The agent's lease may arrive before it takes over its node from Consul. The check would then lock it out.
        let awaitsAgent: Bool =
            NodeID(uuid: row.id) == nil && row.meta[Self.markOfAgents] != nil && self.indexOffset > 0
        return !row.id.isEmpty && !awaitsAgent
    }

    func hasSession(_ id: String) -> Bool { self.session(id).value != nil }

    func nodesWithCheck(_ id: String) -> [String] {
        self.allNodes().value.map(\.name).filter { self.hasCheck(id, onNode: $0) }
    }

    func nodesWithService(_ name: String) -> [String] {
        self.instances(ofService: name).value.map(\.node.name)
    }

    /// True when the registration of this server would change the catalog.
    func lacks(_ register: LogRegister) -> Bool {
        guard let present = self.nodeServices(register.node.name).value else { return true }
        var node = Node(register.node)
        node.createIndex = present.node.createIndex
        node.modifyIndex = present.node.modifyIndex
        guard register.skipNodeUpdate || node == present.node,
            let service = present.services.first(where: { $0.id == register.service.id })
        else {
            return true
        }
        var wanted = ServiceInstance(register.service, node: register.node.name)
        wanted.createIndex = service.createIndex
        wanted.modifyIndex = service.modifyIndex
        return wanted != service || !register.checks.isEmpty
    }
}
