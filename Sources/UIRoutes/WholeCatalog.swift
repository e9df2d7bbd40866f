import AccessPolicy
import Registry
import Units

/// All nodes with their services and those checks that don't pass, for summaries. The rows are read when the summary is
/// written. So a request that waits for a change, or whose answer is kept, reads none.
struct WholeCatalog: AccessFiltered {
    private let registry: Registry
    /// The nodes that a caller with limited rights may see. Nil for all nodes.
    private var visible: [WholeNode]?

    init(_ registry: Registry) { self.registry = registry }

    mutating func removeHidden(from caller: Caller) -> Bool {
        var nodes = self.registry.wholeNodes.value
        let isReduced = nodes.removeHidden(from: caller)
        self.visible = nodes
        return isReduced
    }

    /// In order of the names.
    func forEachNode(_ digests: NodeDigests, _ body: (NodeDigest) -> Void) {
        if let nodes = self.visible {
            for node in nodes { body(NodeDigest(node)) }
        } else {
            digests.forEachNode(of: self.registry, body)
        }
    }
}

extension Registry {
    var wholeCatalog: Answer<WholeCatalog> {
        Answer(value: WholeCatalog(self), index: self.catalogIndex, watch: Self.catalogWatch)
    }

    /// Every change of a node, a service or a check, except of outputs.
    static var catalogWatch: [WatchKey] { [.all(.nodes), .all(.services), .all(.checks)] }
}
