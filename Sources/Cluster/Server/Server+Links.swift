import ClusterAPI
import Protocol
import Raft
import Registry
import Synchronization
import Transport
import Units

// The server's part in the links to other datacenters.
extension Server {
    /// Nil unless the server runs.
    public var datacenters: (any DatacenterAPI)? { self.life.withLock { $0.datacenters } }

    public var peerings: (any PeeringAPI)? { self.life.withLock { $0.peerings } }

    public var peerNames: [String] { self.peerings?.viewAges.keys.compactMap(Place.peer).sorted() ?? [] }

    public var otherDatacenters: [String] { self.datacenters?.names ?? [] }

    public var primaryDatacenter: String? { self.currentView?.reading { $0.primaryDatacenter } }

    public func isLinked(to datacenter: String) -> Bool {
        Place.peer(of: datacenter) == nil && (try? self.catalog(of: datacenter)) != nil
    }

    public func catalog(of datacenter: String) throws(ClusterError) -> any FarCatalog {
        if Place.peer(of: datacenter) != nil, let peerings { return try peerings.catalog(of: datacenter) }
        guard let datacenters else { throw .noLeader }
        return try datacenters.catalog(of: datacenter)
    }

    public func answer(view request: PeerViewRequest, from datacenter: String) async -> PeerResponse {
        await self.agentService.answer(request, from: "datacenter:\(datacenter)")
    }

    public var rpcAddress: String { self.settings.address }

    public func pool(for trust: LinkTrust) -> PeerPool { self.pool.linking(trust) }

    public var ownServers: [DatacenterStatus.Server] {
        let registry: Registry = self.registry
        return self.currentConfiguration.allMembers.sorted { $0.name < $1.name }.map { member in
            var server: DatacenterStatus.Server = .init(
                name: member.name, id: member.id.uuid,
                address: member.id == self.nodeID ? self.rpcAddress : member.address,
                isAlive: registry.check(Registry.agentCheckID, onNode: member.name)?.status != .critical)
            if let node = registry.node(named: member.name).value, let wan = node.taggedAddresses["wan"],
                wan != node.address, let own = try? PeerAddress(server.address), wan != own.host
            {
                let host: String = wan.contains(":") ? "[\(wan)]" : wan
                server.wanAddress = try? PeerAddress("\(host):\(own.port)").description
            }
            return server
        }
    }
}
