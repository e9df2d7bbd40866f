import Registry
import Units

/// Describes nodes as members, with the tags of Consul's gossip.
public struct MemberList: Sendable {
    private let hasACLs: Bool
    private let bootstrapExpect: Int
    private let serverPort: Int
    private let gossipPort: Int

    private static let build: String = "\(SeraiVersion.ofConsul):serai"

    public init(hasACLs: Bool, bootstrapExpect: Int, serverPort: Int, gossipPort: Int) {
        self.hasACLs = hasACLs
        self.bootstrapExpect = bootstrapExpect
        self.serverPort = serverPort
        self.gossipPort = gossipPort
    }

    /// Returns the nodes with a lease, which are servers and agents. Nodes that were registered over the API are not members.
    /// During a migration, Consul's client agents are.
    /// - Parameter lost: the ids of nodes that have failed, though the catalog does not show it.
    public func members(in registry: Registry, lost: Set<String>, wide: Bool) -> [Member] {
        var members: [Member] = []
        for (node, isAlive, runsConsul) in registry.members() {
            if runsConsul {
                if !wide {
                    members.append(
                        Member(
                            name: node.name, address: node.address, port: self.gossipPort,
                            tags: [
                                ("build", "consul"), ("dc", node.datacenter), ("id", node.id), ("role", "node"),
                                ("segment", ""), ("vsn", "2"),
                            ],
                            status: isAlive ? .alive : .failed))
                }
                continue
            }
            let service = registry.instance("consul", onNode: node.name).flatMap { $0.id == "consul" ? $0 : nil }
            if wide, service == nil { continue }
            members.append(
                self.member(
                    (node.name, node.address, node.datacenter, node.shownID), version: node.meta[SeraiVersion.metaKey],
                    isAlive: isAlive && !lost.contains(node.id),
                    serverPort: service?.port, wide: wide))
        }
        return members.sorted { $0.name < $1.name }
    }

    public func member(
        _ node: (name: String, address: String, datacenter: String, id: String), version: String?, isAlive: Bool,
        serverPort: UInt32?, wide: Bool
    ) -> Member {
        var tags: [(name: String, value: String)] = [
            ("acls", self.hasACLs ? "1" : "0"), ("build", Self.build),
            ("dc", node.datacenter), ("id", node.id),
        ]
        tags.reserveCapacity(14)
        if let serverPort {
            if self.bootstrapExpect == 1 { tags.append(("bootstrap", "1")) }
            tags += [
                ("expect", "\(self.bootstrapExpect)"), ("port", "\(serverPort)"), ("raft_vsn", "3"),
                ("role", "consul"),
            ]
        } else {
            tags.append(("role", "node"))
        }
        tags.append(("segment", ""))
        if let version { tags.append((SeraiVersion.memberTag, version)) }
        tags += [("vsn", "2"), ("vsn_max", "3"), ("vsn_min", "2")]
        let name = wide ? "\(node.name).\(node.datacenter)" : node.name
        let port = serverPort.map(Int.init) ?? self.serverPort
        return Member(
            name: name, address: node.address, port: port, tags: tags, status: isAlive ? .alive : .failed)
    }
}
