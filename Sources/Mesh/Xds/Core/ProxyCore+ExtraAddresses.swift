import MeshAddresses
import MeshPolicy
import Units

// The addresses of a platform. `ProxySnapshot.addExtraAddresses` decides where they lead.

extension ProxyCore {
    /// Replaces the addresses that the catalog does not know. Sidecars keep what they have while these are nil.
    public mutating func update(extraAddresses table: AddressTable?) -> [ProxyDirective] {
        let before: AddressTable? = self.extraAddresses
        (self.extraAddresses, self.hasPlatform) = (table, true)
        guard let table else { return self.finish() }
        let hasMoved: Bool = table.frontends != before?.frontends || table.workloads != before?.workloads
        let outdated: [String: Proxy] = self.proxies.filter { (_, proxy) in
            let id: String = proxy.registration.serviceID
            return before == nil || (hasMoved && proxy.needsOverview) || table.localPorts[id] != before?.localPorts[id]
        }
        self.build(outdated.keys)
        for (cluster, destination) in self.catalog.destinations.sorted(by: { $0.key < $1.key }) {
            guard case .backends(let chosen)? = destination.targets.first?.selection else { continue }
            if table.backends[chosen.name] != before?.backends[chosen.name] { self.refreshEndpoints(cluster) }
        }
        return self.finish()
    }

    /// The ports that the platform offers at a sidecar's instance, without those that the registration has.
    func extraPorts(of registration: ProxyRegistration) -> [ProxyRegistration.LocalPort] {
        let ports: [Int: String] = self.extraAddresses?.localPorts[registration.serviceID] ?? [:]
        return ports.sorted { $0.key < $1.key }
            .filter { port in !registration.localPorts.contains { $0.name == port.value } }
            .map { (number, name) in
                var port = ProxyRegistration.LocalPort(name: name, port: number)
                port.isExtra = true
                return port
            }
    }

    /// The platform says which backends are ready, so they outlast the agent of their node. The catalog only adds their locality.
    func endpoints(of chosen: Selection.Backends, among instances: [CatalogService.Instance]) -> [MeshInstance] {
        var localities: [MeshInstance.Place: [UInt8]] = [:]
        for one in instances { localities[one.instance.place] = one.instance.localityJSON }
        let backends: [AddressTable.Backend] = self.extraAddresses?.backends[chosen.name] ?? []
        return backends.filter { $0.meshPort != nil || chosen.takesPlain }.map { backend in
            var instance = MeshInstance(address: backend.address, port: backend.port, weight: 1)
            instance.localityJSON = localities[instance.place] ?? []
            instance.socket = MeshName.socket(to: backend.meshPort)
            return instance
        }
    }
}
