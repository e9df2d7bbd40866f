extension AgentConfiguration {
    public struct Kubernetes: Sendable, Equatable {
        /// Empty on a node outside of Kubernetes.
        public var nodeName: String = ""
        /// JSON, or empty. The agent parses it at its start.
        public var names: String = ""
        public init() {}
    }
}

extension ConfigurationKeys {
    static let kubernetes: [ConfigurationKey] = [
        .used(
            "kubernetes.node_name", .text(\.kubernetes.nodeName),
            "the node of [Kubernetes](kubernetes.md) whose pods this agent follows; only in Serai"),
        .used(
            "kubernetes.names", .text(\.kubernetes.names),
            "JSON with the service names that each namespace may use; their cluster IPs lead into the mesh"),
    ]
}
