/// The rules of nftables that lead a machine's connections through the proxy of its service.
public struct RedirectionRules: Sendable, Equatable {
    public static let table = "serai_redirect"

    /// The users whose connections are left alone: the proxy's own, the agent's, and others on demand.
    public var users: [UInt32]
    /// Where the proxy expects the connections of its service.
    public var outboundPort: Int
    /// Where it expects connections from outside.
    public var inboundPort: Int
    public var openInboundPorts: [Int] = []
    public var openOutboundPorts: [Int] = []
    /// Addresses or networks.
    public var openNetworks: [String] = []
    /// Where questions for names go, as address and port. Nil leaves them alone.
    public var names: (address: String, port: Int)?
    /// False: the questions to every name server go to `names`, except those of `users`. True: only the questions to
    /// the address of `names` go to its port, and those of `users` too, because it is their name server as well.
    public var redirectsOnlyNameServer = false

    /// Only a proxy on a node with an IPv6 address has a listener for such connections.
    public var redirectsIPv6: Bool = false

    public init(users: [UInt32], outboundPort: Int, inboundPort: Int) {
        self.users = users
        self.outboundPort = outboundPort
        self.inboundPort = inboundPort
    }

    public static func == (left: RedirectionRules, right: RedirectionRules) -> Bool { left.text == right.text }

    /// Removes the rules. It also works if there are none.
    public static let removal = "add table inet \(table)\ndelete table inet \(table)\n"

    /// Replaces the rules in one step.
    public var text: String {
        let exempt = ["meta skuid \(Self.set(self.users)) return"]
        var outbound = ["type nat hook output priority -100; policy accept;"]
        outbound += self.redirectsOnlyNameServer ? self.nameRules + exempt : exempt + self.nameRules
        outbound.append("ip daddr 127.0.0.0/8 return")
        if !self.openOutboundPorts.isEmpty { outbound.append("tcp dport \(Self.set(self.openOutboundPorts)) return") }
        for network in self.openNetworks {
            outbound.append("\(network.contains(":") ? "ip6" : "ip") daddr \(network) return")
        }
        if self.redirectsIPv6 { outbound.append("ip6 daddr ::1 return") }
        // Instances refuse connections that bypass the proxy.
        outbound.append(
            (self.redirectsIPv6 ? "" : "meta nfproto ipv4 ") + "meta l4proto tcp redirect to :\(self.outboundPort)")
        var inbound = ["type nat hook prerouting priority -100; policy accept;", "iifname \"lo\" return"]
        if !self.openInboundPorts.isEmpty { inbound.append("tcp dport \(Self.set(self.openInboundPorts)) return") }
        inbound.append("meta l4proto tcp redirect to :\(self.inboundPort)")
        return Self.removal
            + "table inet \(Self.table) {\n" + Self.chain("outbound", outbound) + Self.chain("inbound", inbound) + "}\n"
    }

    private var nameRules: [String] {
        guard let names else { return [] }
        let asked = self.redirectsOnlyNameServer ? "ip daddr \(names.address)" : "meta nfproto ipv4"
        return ["udp", "tcp"].map { "\(asked) \($0) dport 53 dnat ip to \(names.address):\(names.port)" }
    }

    private static func chain(_ name: String, _ rules: [String]) -> String {
        "  chain \(name) {\n" + rules.map { "    \($0)\n" }.joined() + "  }\n"
    }

    private static func set(_ numbers: [some BinaryInteger]) -> String {
        "{ " + Set(numbers.map { Int($0) }).sorted().map { "\($0)" }.joined(separator: ", ") + " }"
    }
}
