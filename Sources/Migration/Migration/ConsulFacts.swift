import ConsulGossip
import ConsulImport
import ConsulRecords
import JSON
import MeshPolicy
import Registry
import Units

/// A member of Consul's gossip.
public struct ConsulMember: Sendable, Equatable {
    public let name: String
    let address: String
    let id: String
    public let isServer: Bool
    let isAlive: Bool
    /// True if Serai's agent stands in for Consul's.
    let hasMoved: Bool

    public init(name: String, address: String, id: String, isServer: Bool, isAlive: Bool, hasMoved: Bool) {
        (self.name, self.address, self.id) = (name, address, id)
        (self.isServer, self.isAlive, self.hasMoved) = (isServer, isAlive, hasMoved)
    }
}

extension ConsulClient {
    func datacenters() async throws(ConsulFailure) -> [String] {
        try await self.json("/v1/catalog/datacenters").elements.compactMap(\.text)
    }

    /// The members, by `ConsulNode.key` of their names.
    /// - Parameter withLeft: adds those that have left, and that the gossip still remembers.
    public func members(withLeft: Bool = false) async throws(ConsulFailure) -> [ByteKey: ConsulMember] {
        var members: [ByteKey: ConsulMember] = [:]
        let (alive, left): (UInt64, UInt64) = (1, 3)
        for row in try await self.json("/v1/agent/members").elements where withLeft || row.number("Status") != left {
            let tags: JSONValue = row[field: "Tags"]
            members[ConsulNode.key(row.text("Name"))] = ConsulMember(
                name: row.text("Name"), address: row.text("Addr"), id: tags.text("id"),
                isServer: tags.text("role") == "consul", isAlive: row.number("Status") == alive,
                hasMoved: !tags.text(GossipState.movedTag).isEmpty)
        }
        guard members.values.contains(where: \.isServer) else { throw ConsulFailure("Consul's members have no server") }
        return members
    }
}

/// How a Consul cluster is set up.
public struct ConsulFacts: Sendable {
    public private(set) var version: String = ""
    public private(set) var datacenter: String = ""
    public private(set) var settings: ConsulSettings = .init()
    public private(set) var members: [ByteKey: ConsulMember] = [:]
    /// The node names of the servers that were asked.
    private(set) var servers: [String] = []
    /// The nodes that a migration has registered in Consul.
    private(set) var nodesOfSerai: [String] = []
    /// A migration can't begin with these.
    public private(set) var obstacles: [String] = []
    public private(set) var remarks: [String] = []
    private(set) var otherDatacenters: Set<String> = []
    private var primary: String = ""
    /// These count only in a federation.
    private var flaws: Set<String> = []

    /// A new migration can't begin with these. One that runs may still get other addresses.
    public var refusals: [String] {
        if self.otherDatacenters.isEmpty { return [] }
        return self.flaws.sorted().map { "Consul is federated with \(listing(self.otherDatacenters)), but \($0)" }
    }

    /// Nil for a single datacenter, and for a federation that can't move.
    var federation: ConsulFederation? {
        guard !self.otherDatacenters.isEmpty, self.flaws.isEmpty else { return nil }
        return ConsulFederation(own: self.datacenter, primary: self.primary, others: self.otherDatacenters.sorted())
    }

    /// Below this, the blocking queries of a few dozen machines use up the connections.
    private static let enoughConnections: UInt64 = 2000

    public init(of client: ConsulClient) async throws(ConsulFailure) {
        let hasAccessControl: Bool = try await client.demandAllRights()
        for address in client.addresses {
            let own: JSONValue = try await ConsulClient(addresses: [address], access: client.access).json(
                "/v1/agent/self")
            self.inspect(own, at: address, hasAccessControl: hasAccessControl)
        }
        if hasAccessControl, let end = try await client.json("/v1/acl/token/self")[field: "ExpirationTime"].text {
            self.remarks.append("The token for Consul expires at \(end), and the copy stops then")
        }
        self.members = try await client.members()
        self.nodesOfSerai = try await client.json("/v1/health/state/any?filter=CheckID%3D%3D\(CatalogPlan.leaseCheck)")
            .elements.filter { $0.text("CheckID") == CatalogPlan.leaseCheck }.map { $0.text("Node") }
        let servers: Int = self.members.values.count(where: \.isServer)
        if client.addresses.count == 1, servers > 2 {
            self.remarks.append(
                "Moved machines depend on this one address. Repeat -consul for each of the \(servers) servers")
        }
        let others: [String] = try await client.datacenters()
        self.otherDatacenters = self.otherDatacenters.union(others).subtracting([self.datacenter, ""])
        // This names no step, because a migration that began alone may stay alone.
        if self.federation != nil {
            self.remarks.append(
                "Consul is federated with \(listing(self.otherDatacenters)), and its primary is \(self.primary): "
                    + "see \"Migrating a federation\" in the manual")
        }
        self.remarks += self.settings.remarks
    }

    private mutating func inspectFederation(_ details: JSONValue, hasAccessControl: Bool) {
        self.primary = details.text("PrimaryDatacenter")
        // A secondary does not list a primary that it has not reached.
        self.otherDatacenters.insert(self.primary)
        if self.primary.isEmpty {
            self.flaws.insert("it has no primary. Give all its servers the same primary_datacenter")
        } else if hasAccessControl, self.primary != self.datacenter, !details.flag("ACLTokenReplication") {
            self.flaws.insert("only its primary has the global tokens. Set acl.enable_token_replication here")
        }
        if details.flag("ConnectMeshGatewayWANFederationEnabled") {
            self.flaws.insert("its servers connect through mesh gateways, and Serai's can't. Connect them directly")
        }
    }

    private mutating func inspect(_ own: JSONValue, at address: String, hasAccessControl: Bool) {
        let (config, details): (JSONValue, JSONValue) = (own[field: "Config"], own[field: "DebugConfig"])
        if config.text("Revision") == "serai" {
            self.obstacles.append("\(address) is Serai. Name a server of Consul")
        } else if !config.flag("Server") {
            self.obstacles.append("\(address) is a client agent, which will move. Name a server of Consul")
        } else if !self.datacenter.isEmpty, config.text("Datacenter") != self.datacenter {
            self.obstacles.append("\(address) is in another datacenter than \(self.datacenter)")
        }
        (self.version, self.datacenter) = (config.text("Version"), config.text("Datacenter"))
        self.servers.append(config.text("NodeName"))
        self.settings.add(own, hasAccessControl: hasAccessControl)
        self.inspectFederation(details, hasAccessControl: hasAccessControl)
        let connections: UInt64 = details.number("HTTPMaxConnsPerClient")
        if (1..<Self.enoughConnections).contains(connections) {
            self.remarks.append(
                "\(address) has started with a limit of \(connections) connections from one address, and each blocking query of a moved machine "
                    + "needs one. Raise limits.http_max_conns_per_client there to 10000, and run consul reload. "
                    + "Consul shows the old number until its next start")
        }
    }
}

extension Translation {
    /// Proxies that get their configuration from Consul's servers. Nil if there are none.
    public var dataplaneObstacle: String? {
        var names: [String] = []
        for node in self.state.catalog.nodes.values
        where node.gossipCheck == nil && node.checks[ConsulNode.key(ConsulNode.leaseCheckID)] == nil {
            names += node.services.values.filter { !$0.kind.isEmpty }.map { "\($0.id) on \(node.row.name)" }
        }
        if names.isEmpty { return nil }
        return
            "These proxies have no agent, as with consul-dataplane, and Serai can't configure them: \(listing(names)). "
            + "Register them with a client agent, or deregister them"
    }

    /// An extension may refuse calls, as `ext-authz` does. Nil if all extensions of the config entries come along.
    public var extensionObstacle: String? {
        let entries: [JSONValue] = (self.state.records[.entry] ?? []).filter { self.losesExtension($0) }
        if entries.isEmpty { return nil }
        let names: [String] = entries.map { "\($0.text("Kind"))/\($0.text("Name"))" }
        return "A sidecar would lose EnvoyExtensions that Serai does not support when its machine moves. "
            + "Change or remove them in: \(listing(names))"
    }

    private func losesExtension(_ record: JSONValue) -> Bool {
        let count: Int = record[field: "EnvoyExtensions"].elements.count
        if count == 0 { return false }
        guard record.isInDefaultScope(), let kind = ConfigEntry.Kind(rawValue: record.text("Kind")),
            let entry = self.rows.configEntry(kind, record.text("Name")).value,
            let taken = try? JSONValue.parse(entry.body)
        else { return true }
        return taken[field: "EnvoyExtensions"].elements.count < count
    }

    /// The programs that use a server of Consul as their agent. They stop the finish until that machine has moved.
    public var usersOfServers: [String] {
        let nodes: [ByteKey: ConsulNode] = self.state.catalog.nodes
        let services: [String] = nodes.values.filter(\.isServer).flatMap { node in
            node.services.values.map { "\($0.id) on \(node.row.name)" }
        }
        let sessions: [String] = self.sessions.filter { nodes[ConsulNode.key($0.node)]?.isServer == true }
            .map { "\($0.name.isEmpty ? $0.id : $0.name) on \($0.node)" }
        var found: [String] = []
        if !services.isEmpty {
            found.append(
                "Services are registered with Consul's servers: \(listing(services)). Move these machines, too, with interim servers"
            )
        }
        if !sessions.isEmpty {
            found.append(
                "Clients of Consul's servers hold sessions: \(listing(sessions)). Move these machines, too, with interim servers"
            )
        }
        return found
    }

    /// Nil if the proxies of both sides will accept each other, or if there are none.
    public var meshObstacle: String? {
        let hasProxies: Bool = self.state.catalog.nodes.values.contains { node in
            node.services.values.contains { !$0.kind.isEmpty || !$0.connectJSON.isEmpty }
        }
        guard self.replacesAuthority, hasProxies else { return nil }
        return
            "Serai can't sign with the key of Consul's CA, so proxies of both sides would refuse each other. Change to the "
            + "provider consul first: consul connect ca set-config"
    }
}
