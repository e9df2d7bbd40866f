import Certificates

/// The identity of this process, which never changes.
public struct LocalIdentity: Sendable, Equatable {
    public var nodeName: String
    /// A UUID with 36 characters.
    public var nodeUUID: String
    public var datacenter: String
    /// The role is only for display. No code may decide by it.
    public var role: NodeRole
    /// The address that other nodes use to reach this node.
    public var advertiseAddress: String
    public var serverPort: Int
    public var httpPort: Int
    public var dnsPort: Int

    /// The services that the cluster itself registers on this node, in addition to the node's own registrations.
    public var clusterServices: [String] { self.role == .server ? ["consul"] : [] }

    public init(
        nodeName: String, nodeUUID: String, datacenter: String, role: NodeRole, advertiseAddress: String,
        serverPort: Int,
        httpPort: Int, dnsPort: Int
    ) {
        self.nodeName = nodeName
        self.nodeUUID = nodeUUID
        self.datacenter = datacenter
        self.role = role
        self.advertiseAddress = advertiseAddress
        self.serverPort = serverPort
        self.httpPort = httpPort
        self.dnsPort = dnsPort
    }
}
