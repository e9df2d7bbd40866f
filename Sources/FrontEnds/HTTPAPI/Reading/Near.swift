import AccessPolicy
import ClusterAPI
import Registry

/// The parameter `?near=NODE`: sorts a list by the distance from a node, nearest first.
struct Near: Sendable {
    /// Empty to keep the list's order.
    private let node: String

    init(_ request: APIRequest, _ api: HTTPAPI) {
        let node = request.query["near"]
        // `_agent` means the agent that received the client's request, not the server that answers it.
        self.node = request.caller.origin(
            near: node == "_agent" ? request.origin ?? api.cluster.identity.nodeName : node)
    }

    /// - Parameter name: returns the name of a row's node.
    func sorted<Row>(_ answer: Answer<[Row]>, in registry: Registry, _ name: (Row) -> String) -> Answer<[Row]> {
        if self.node.isEmpty { return answer }
        var answer = answer
        registry.sortByDistance(&answer.value, from: self.node, name)
        return answer
    }
}
