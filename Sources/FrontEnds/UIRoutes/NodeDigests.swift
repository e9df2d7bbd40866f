import Registry
import Synchronization
import Units

/// The parts of a node that the summaries of all services and nodes show.
struct NodeDigest: Sendable {
    struct Instance: Sendable {
        var service: String
        var kind: String
        var tags: [String]

        init(_ service: ServiceInstance) {
            self.service = service.name
            self.kind = service.kind
            self.tags = service.tags
        }
    }

    var node: Node
    /// The instances that have a line of their own. Empty if a check fails.
    var instances: [Instance] = []
    var sidecars: [ServiceInstance]
    /// The node, if one of its checks does not pass.
    var failing: WholeNode?

    init(_ node: WholeNode) {
        self.node = node.node
        self.sidecars = node.services.filter { $0.kind == ServiceInstance.sidecarKind }
        if node.checks.allSatisfy({ $0.status == .passing }) {
            self.instances = zip(node.services, node.places).filter { $0.id == $1 }.map { Instance($0.0) }
        } else {
            self.failing = node
        }
    }
}

/// The digests of all nodes whose checks pass. With 170,000 instances, reading them all takes a third of a second. So after a
/// change only the nodes that it concerns are read.
final class NodeDigests: Sendable {
    private struct State {
        /// The state from which the digests were made.
        var registry: Registry?
        /// By the nodes' names in lower case.
        var digests: [String: NodeDigest] = [:]
    }

    private let state = Mutex(State())
    /// True if they were needed since the timer last looked.
    private let wasUsed = Atomic(false)
    /// Unused digests are deleted after one to two of these times, because they and the old state need memory.
    private static let timeLimit = Duration.seconds(300)

    /// Calls `body` for each node, in order of the names.
    func forEachNode(of registry: Registry, _ body: (NodeDigest) -> Void) {
        self.wasUsed.store(true, ordering: .relaxed)
        let digests = self.digests(of: registry)
        for node in registry.allNodes().value {
            body(digests[node.name.asciiLowercased] ?? NodeDigest(registry.whole(node)))
        }
    }

    private func digests(of registry: Registry) -> [String: NodeDigest] {
        self.state.withLock { state in
            if let before = state.registry {
                for name in registry.changedNodes(since: before) {
                    state.digests[name] = registry.nodeServices(name).value.flatMap { self.digest($0.node, registry) }
                }
            } else {
                // Almost all checks pass, so it is faster to look for the others first.
                var failing: Set<String> = []
                for status in [CheckStatus.warning, .critical] {
                    for check in registry.checks(inState: status).value { failing.insert(check.node) }
                }
                for node in registry.allNodes().value where !failing.contains(node.name) {
                    let whole = WholeNode(node: node, services: registry.services(onNode: node.name), checks: [])
                    state.digests[node.name.asciiLowercased] = NodeDigest(whole)
                }
            }
            if state.registry == nil { self.deleteWhenUnused() }
            state.registry = registry
            return state.digests
        }
    }

    /// Nil for a node with a failing check: outputs change without a new index, so it is always read anew.
    private func digest(_ node: Node, _ registry: Registry) -> NodeDigest? {
        let digest = NodeDigest(registry.whole(node))
        return digest.failing == nil ? digest : nil
    }

    private func deleteWhenUnused() {
        Task.detached { [weak self] in
            while self?.resetUse() == true { try? await Task.sleep(for: NodeDigests.timeLimit) }
            self?.removeAll()
        }
    }

    private func resetUse() -> Bool { self.wasUsed.exchange(false, ordering: .relaxed) }

    private func removeAll() {
        let old = self.state.withLock { state in
            defer { state = State() }
            return state
        }
        // Freeing a large catalog takes many milliseconds, so it happens outside the lock.
        withExtendedLifetime(old) {}
    }
}
