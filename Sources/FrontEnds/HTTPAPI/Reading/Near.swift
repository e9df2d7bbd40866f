import AccessPolicy
import ClusterAPI
import Registry

/// The parameter `?near=NODE`: sorts a list by the distance from a node, nearest first.
struct Near: Sendable {
    /// Empty to keep the list's order.
    private let node: String
    private let caller: Caller

    init(_ request: APIRequest, _ api: HTTPAPI) {
        self.caller = request.caller
        let node: String = request.readsFarView ? "" : request.query["near"]
        // `_agent` means the agent that received the client's request, not the server that answers it.
        self.node = request.caller.origin(
            near: node == "_agent" ? request.origin ?? api.cluster.identity.nodeName : node)
    }

    /// - Parameter name: returns the name of a row's node.
    func sorted<Row: ProtectedRow>(_ answer: Answer<[Row]>, in registry: Registry, _ name: (Row) -> String) -> Answer<
        [Row]
    > {
        if self.node.isEmpty { return answer }
        var answer = answer
        // Hidden rows stay unsorted, for `read` to remove them.
        let hidden: [Row] = self.caller.seesCatalog ? [] : answer.value.filter { !$0.isVisible(to: self.caller) }
        if !hidden.isEmpty { answer.value.removeAll { !$0.isVisible(to: self.caller) } }
        registry.sortByDistance(&answer.value, from: self.node, name)
        answer.value += hidden
        return answer
    }
}
