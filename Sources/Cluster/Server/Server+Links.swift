import ClusterAPI
import Raft
import Registry
import Synchronization
import Transport
import Units

// The server's part in the links to other datacenters.
extension Server {
    /// Nil unless the server runs.
    public var datacenters: (any DatacenterAPI)? { self.life.withLock { $0.datacenters } }

    public var otherDatacenters: [String] { self.datacenters?.names ?? [] }

    public var rpcAddress: String { self.settings.address }

    public func pool(for trust: LinkTrust) -> PeerPool { self.pool.linking(trust) }

    public var ownServers: [DatacenterStatus.Server] {
        let registry: Registry = self.registry
        return self.currentConfiguration.allMembers.sorted { $0.name < $1.name }.map { member in
            DatacenterStatus.Server(
                name: member.name, id: member.id.uuid,
                address: member.id == self.nodeID ? self.rpcAddress : member.address,
                isAlive: registry.check(Registry.agentCheckID, onNode: member.name)?.status != .critical)
        }
    }
}
