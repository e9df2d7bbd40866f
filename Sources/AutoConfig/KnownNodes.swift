import Certificates
import Registry
import Units

/// The nodes whose names and ids a new client agent must not take.
public struct KnownNodes: Sendable {
    private let registry: Registry
    private let servers: [NodeID: String]

    /// - Parameter servers: the names of all members of Raft.
    public init(_ registry: Registry, servers: [NodeID: String]) {
        self.registry = registry
        self.servers = servers
    }

    /// Why this node can't join now. Nil if it can.
    ///
    /// A copy of a data directory has the id of its original. So a living node keeps its name also against its own id. The id
    /// of a node with another name is refused, because the catalog would rename that node.
    package func conflict(with node: NodeIdentity) -> String? {
        let name = node.name.asciiLowercased
        if self.servers.contains(where: { $0.key == node.nodeID || $0.value.asciiLowercased == name }) {
            return
                "a server has the name or the id of node \(node.name): set another node_name, or use an empty data_dir"
        }
        if let other = self.registry.node(withID: node.nodeID.uuid).value, other.name.asciiLowercased != name {
            return "node \(other.name) has this node's id: use an empty data_dir, or remove that node from the catalog"
        }
        if let check = self.registry.check(Registry.agentCheckID, onNode: node.name), check.status != .critical {
            return "a living node has the name \(node.name): this one can join when that one has left or failed"
        }
        return nil
    }
}
