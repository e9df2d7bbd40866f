import LocalAgent

/// `/v1/connect/outdated-proxies`
public struct OutdatedProxies: Codable, Sendable {
    public struct Proxy: Codable, Sendable {
        public var Service: String
        /// Each of both is nil if the token may not see it.
        public var ProxyID: String?
        public var Node: String?
        public var Reason: HeldIntentions.Obstacle
        /// True if the intentions may arrive in a moment.
        public var Pending: Bool

        public init(service: String, id: String, node: String, reason: HeldIntentions.Obstacle, isPending: Bool) {
            (self.Service, self.ProxyID, self.Node, self.Reason, self.Pending) = (service, id, node, reason, isPending)
        }
    }

    public var Proxies: [Proxy]
    /// Equal in datacenters that have the same intentions for the destination. Nil without `intention:read`.
    public var Stamp: String?
    public var OtherDatacenters: [String]

    public init(_ proxies: [Proxy], stamp: String?, otherDatacenters: [String]) {
        (self.Proxies, self.Stamp, self.OtherDatacenters) = (proxies, stamp, otherDatacenters)
    }
}
