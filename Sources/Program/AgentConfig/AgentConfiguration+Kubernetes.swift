extension AgentConfiguration {
    public struct Kubernetes: Sendable, Equatable {
        /// Empty on a node outside of Kubernetes.
        public var nodeName: String = ""
        /// Empty for none.
        public var namesFile: String = ""
        /// `NAMESPACE/NAME`, or empty.
        public var namesConfigMap: String = ""
        public init() {}
    }
}

extension ConfigurationKeys {
    static let kubernetes: [ConfigurationKey] = [
        .used(
            "kubernetes.node_name", .text(\.kubernetes.nodeName),
            "the node of [Kubernetes](kubernetes.md) whose pods this agent follows; only in Serai"),
        .used(
            "kubernetes.names_file", .text(\.kubernetes.namesFile),
            "a JSON file with the service names that each namespace may use; it is read every 2 s"),
        .used(
            "kubernetes.names_config_map", .text(\.kubernetes.namesConfigMap),
            "`NAMESPACE/NAME` of a ConfigMap with that JSON under `names`; it is watched, and replaces the file"),
    ]
}
