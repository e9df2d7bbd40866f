import Certificates
import ClusterAPI
import Registry
import Units

// Which ids and names a node can join with, whatever its proof is.
//
// A certificate with the name of another agent gives no power over that node: `OwnNodeRule` decides each write by the id.
extension Ledger {
    /// Why the agent can't have its id or its name. Nil if it can.
    func conflict(of node: NodeBinding, key: KeyHash, with proof: Proof, isCertified: Bool) -> String? {
        let name: String = node.name.asciiLowercased
        if self.servers.contains(where: { $0.key == node.id || $0.value.asciiLowercased == name }) {
            return
                "a server has the name or the id of node \(node.name): set another node_name, or use an empty data_dir"
        }
        let bound: NodeBinding? = NodeBinding(self.bindingDocument(of: node.id))
        guard bound.map({ $0.key == node.key }) ?? (isCertified || self.mayBind(node.id, to: key)) else {
            return Self.foreignID(node.id)
        }
        // The catalog would rename that node, and remove its services.
        if proof.isForOneName, let other = self.registry.node(withID: node.id.uuid).value,
            other.name.asciiLowercased != name
        {
            return
                "node \(other.name) has this node's id: use an empty data directory. If this machine only has a new name, run "
                + Shell.line("serai force-leave -prune \(other.name)") + " on another node"
        }
        switch NameHolder(of: name, askedBy: node.id, in: self.registry) {
        case .nobody, .failedAgent, .consulAgent: return nil
        case .asker, .livingAgent:
            // A copy of a data directory has the id of its original.
            guard case .jwt = proof, let health = self.registry.check(Registry.agentCheckID, onNode: name),
                health.status != .critical
            else { return nil }
            return "a living node has the name \(node.name): this one can join when that one has left or failed"
        case .byHand: return Self.takenByHand(node.name)
        }
    }

    /// The leader gives a server its name in the catalog, whoever has it. A new server may only replace an old one.
    func conflict(ofServer node: Newcomer) -> String? {
        guard let id = NodeID(uuid: node.id), self.servers[id] == nil,
            self.registry.instance("consul", onNode: node.name) == nil,
            !self.servers.values.contains(where: { $0.asciiLowercased == node.name.asciiLowercased })
        else { return nil }
        return switch NameHolder(of: node.name, askedBy: id, in: self.registry) {
        case .nobody, .asker, .failedAgent, .consulAgent: nil
        case .livingAgent:
            "a living client agent has the name \(node.name): set another node_name, or stop that agent first"
        case .byHand: Self.takenByHand(node.name)
        }
    }

    private static func takenByHand(_ name: String) -> String {
        "the catalog has a node \(name) without an agent, and this node would get its services. Set another node_name, or "
            + "remove that node first: " + Shell.line("serai force-leave -prune \(name)")
    }

    /// Whether an id without a binding may be bound to this key. An agent of an older version gets a binding only when
    /// it connects, and may be away now.
    private func mayBind(_ id: NodeID, to key: KeyHash) -> Bool {
        if id == key.nodeID { return true }
        let uuid: String = id.uuid
        let joins: [Document] = self.registry.documents(Join.kind).value.filter { $0.name.hasSuffix(uuid) }
        if joins.isEmpty { return self.registry.node(withID: uuid).value == nil }
        return joins.contains { Join($0)?.node.key == key.nodeID.description }
    }
}
