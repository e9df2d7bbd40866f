import AccessPolicy
import MeshPolicy
import Registry
import Units

/// All nodes with their services and those checks that don't pass, for summaries. The rows are read when the summary is
/// written. So a request that waits for a change, or whose answer is kept, reads none.
struct WholeCatalog: AccessFiltered {
    private let registry: Registry
    /// The nodes that a caller with limited rights may see. Nil for all nodes.
    private var visible: [WholeNode]?
    /// The caller with limited rights.
    private var reader: Caller?

    init(_ registry: Registry) { self.registry = registry }

    mutating func removeHidden(from caller: Caller) -> Bool {
        var nodes = self.registry.wholeNodes.value
        let isReduced = nodes.removeHidden(from: caller)
        self.visible = nodes
        self.reader = caller
        return isReduced
    }

    /// The services and gateways with routing that the caller may see, by their names in lower case.
    var routed: [String: RoutingMarks] {
        self.registry.routingMarks.filter { self.reader?.permits(.read(.service, $0.value.name)) ?? true }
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

    /// The same for a summary that shows `WholeCatalog.routed`, too.
    var catalogWithRouting: Answer<WholeCatalog> {
        let entries = RoutingMarks.kinds.flatMap { self.changes(ofDocuments: $0.rawValue).watch }
        return Answer(value: WholeCatalog(self), index: self.indexWithRouting, watch: Self.catalogWatch + entries)
    }

    var indexWithRouting: UInt64 {
        RoutingMarks.kinds.reduce(self.catalogIndex) { max($0, self.documentIndex($1.rawValue)) }
    }

    /// Every change of a node, a service or a check, except of outputs.
    static var catalogWatch: [WatchKey] { [.all(.nodes), .all(.services), .all(.checks)] }
}
