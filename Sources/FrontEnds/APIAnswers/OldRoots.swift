/// `/v1/connect/ca/old-roots`
public struct OldRoots: Codable, Sendable {
    public struct Proxy: Codable, Sendable, Hashable {
        public var Service: String
        public var Node: String

        public init(service: String, node: String) { (self.Service, self.Node) = (service, node) }
    }

    /// The id of the active root. Empty without a CA.
    public var ActiveRoot: String = ""
    /// The ids of the roots that are trusted beside the active one.
    public var Roots: [String] = []
    /// The proxies of this datacenter that may still have a certificate under one of them.
    public var Proxies: [Proxy] = []
    /// The number of further ones, which the token may not see.
    public var HiddenProxies: Int = 0
    /// The secondary datacenters that may still sign under one of them. Only the primary knows these.
    public var Datacenters: [String] = []
    public var OtherDatacenters: [String] = []
    /// The number of peers that don't respond. They keep the roots that they have last heard of.
    public var SilentPeers: Int = 0

    public init() {}
}
