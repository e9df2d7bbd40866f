import JSON
import KubeMapping

/// The permissions that the service accounts of one Kubernetes get by a login.
public struct AccessPlan: Sendable {
    public struct Rule: Sendable, Equatable {
        public let method: String
        public let selector: String
        public let bindType: String
        public let bindName: String
    }

    /// Servers add a dash and 8 digits. The name comes from signed claims, whereas a login's meta is the pod's own word.
    static let tokenNameFormat: String = "${value.namespace}/${value.account}"
    static let claims: [String: String] = [
        "/kubernetes.io/namespace": "namespace", "/kubernetes.io/serviceaccount/name": "account",
    ]
    private static let controller: String = "serai-controller"

    let clusterName: String
    let namespace: String
    let grants: NameGrants
    let syncs: Bool
    let hasResources: Bool
    let hasGateway: Bool
    /// Linked datacenters share policies and tokens, and their clusters may have one name. Empty if it is unknown.
    public var datacenter: String = ""

    /// - Parameter namespace: that of the controller.
    public init(
        clusterName: String, namespace: String, grants: NameGrants, syncs: Bool, hasResources: Bool = false,
        hasGateway: Bool = false
    ) {
        self.clusterName = clusterName
        self.namespace = namespace
        self.grants = grants
        self.syncs = syncs
        self.hasResources = hasResources
        self.hasGateway = hasGateway
    }

    /// The chart's pods have their own auth method, so others can't use up its tokens. No cluster's name has an underscore.
    public static func syncMethod(of clusterName: String) -> String { clusterName + "_sync" }

    var methods: [String] { [self.clusterName, Self.syncMethod(of: self.clusterName)] }

    /// The name of the controller's policy, and of its node.
    var syncName: String { "k8s-sync-\(self.clusterName)" }

    var dnsName: String { "k8s-dns-\(self.clusterName)" }

    var metricsName: String { "k8s-metrics-\(self.clusterName)" }
    static let metricsPolicy: String = #"agent_prefix "" { policy = "read" }"#

    var resourcesName: String { "k8s-resources-\(self.clusterName)" }

    /// A login's token is local, and so can't write config entries from a secondary datacenter. This is for a shared one.
    var resourcesPolicy: String {
        guard self.hasResources else { return "# Custom resources are off." }
        return """
            service_prefix "" { policy = "write", intentions = "write" }
            mesh = "write"
            """
    }

    var syncPolicy: String {
        """
        node "\(self.syncName)" { policy = "write" }
        session "\(self.syncName)" { policy = "write" }
        node_prefix "" { policy = "read" }
        service_prefix "" { policy = "write" }
        """
    }

    static let dnsPolicy: String = """
        node_prefix "" { policy = "read" }
        service_prefix "" { policy = "read" }
        """

    /// They give a service identity to exactly the accounts that `NameGrants.allows`.
    public var rules: [Rule] {
        var rules: [Rule] = []
        if self.hasGateway {
            rules.append(
                Rule(
                    method: Self.syncMethod(of: self.clusterName),
                    selector: Self.selector(GatewayEntrance.name, in: self.namespace), bindType: "service",
                    bindName: GatewayEntrance.name))
        }
        if self.syncs {
            let selector: String = Self.selector(Self.controller, in: self.namespace)
            rules.append(
                Rule(
                    method: Self.syncMethod(of: self.clusterName), selector: selector, bindType: "policy",
                    bindName: self.syncName))
        }
        for namespace in self.grants.namespaces {
            let patterns = Set<String>(self.grants.patterns[namespace] ?? [])
            for pattern in patterns.sorted() where !NameGrants.isReserved(pattern) {
                let selector: String = Self.selector(pattern, in: namespace)
                rules.append(
                    Rule(
                        method: self.clusterName, selector: selector, bindType: "service", bindName: "${value.account}")
                )
            }
        }
        return rules
    }

    /// The identity of `web` covers `web-sidecar-proxy`, so no account may have that name.
    private static func selector(_ pattern: String, in namespace: String) -> String {
        let start: String = #"value.namespace == "\#(namespace)" and value.account"#
        guard pattern.hasSuffix("*") else { return #"\#(start) == "\#(pattern)""# }
        let reserved: String = "^consul$|-sidecar-proxy$"
        return #"\#(start) matches "^\#(pattern.dropLast()).*" and value.account not matches "\#(reserved)""#
    }

    /// True if a token of the auth method has something that `rules` no longer give.
    public func revokes(_ token: JSONValue) -> Bool {
        let owner: [Substring] = (token["Name"].text ?? "").dropLast(9).split(separator: "/")
        guard owner.count == 2 else { return true }
        let (namespace, account): (String, String) = (String(owner[0]), String(owner[1]))
        let isService: Bool = token["ServiceIdentities"].elements.contains { $0["ServiceName"].text == account }
        let isGateway: Bool = self.hasGateway && namespace == self.namespace && account == GatewayEntrance.name
        if isService, !isGateway, !self.grants.allows(account, in: namespace) { return true }
        let maySync: Bool = self.syncs && namespace == self.namespace && account == Self.controller
        return !maySync && token["Policies"].elements.contains { $0["Name"].text == self.syncName }
    }
}
