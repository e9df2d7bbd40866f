import Registry
import Units

/// The holder of a node's name in the catalog, from the view of a client agent that wants it. Admission, writes and the names in
/// certificates all go by this.
public enum NameHolder: Sendable {
    case nobody
    case asker
    case livingAgent
    /// An agent that has failed. Its rows go when the name passes on.
    case failedAgent
    /// An agent from Consul's backup or its mirror. The first agent that comes gets its rows.
    case consulAgent
    /// No agent may have it. The catalog would leave its services to that agent.
    case byHand

    public init(of name: String, askedBy id: NodeID, in registry: Registry) {
        guard let node = registry.node(named: name).value else {
            self = .nobody
            return
        }
        let health: HealthCheck? = registry.check(Registry.agentCheckID, onNode: name)
        self =
            switch (NodeID(uuid: node.id), health) {
            case (id, _): .asker
            case (.some, let health?): health.status == .critical ? .failedAgent : .livingAgent
            case (nil, nil) where Self.hadConsulAgent(node, in: registry): .consulAgent
            default: .byHand
            }
    }

    /// A registration may have copied the mark. So the node must also have come from Consul, which always leaves an offset of
    /// the indexes. The rows of a backup keep their low indexes, and the mirror adds a check.
    private static func hadConsulAgent(_ node: Node, in registry: Registry) -> Bool {
        guard node.meta[Registry.markOfAgents] != nil, registry.indexOffset > 0 else { return false }
        return node.createIndex <= registry.highestImportedIndex
            || registry.check(Registry.gossipCheckID, onNode: node.name) != nil
    }
}
