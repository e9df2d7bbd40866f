import MeshAddresses
import MeshPolicy
import Units

// A call to an address of the platform reaches what it would reach without the mesh, unless a config entry says otherwise.

extension ProxySnapshot {
    /// Call this after the addresses of the catalog were added. These take precedence, except for aliases.
    /// - Parameter known: the addresses and host names of the catalog.
    mutating func addExtraAddresses(
        to redirected: inout TransparentConnections, _ reader: PolicyReader, _ facts: MeshFacts,
        known: Set<MeshInstance.Place>
    ) {
        var callable: [String: Upstream] = [:]
        for upstream in self.upstreams where upstream.bind == nil && upstream.chainName == upstream.identity.service {
            callable[upstream.identity.service] = upstream
        }
        let portsOfNames: Set<Int> = Set(known.filter { IPAddress($0.address) == nil }.map(\.port))
        var aliases: [(place: MeshInstance.Place, destination: TransparentConnections.Destination)] = []
        for frontend in facts.extraAddresses.frontends {
            guard
                let destination: TransparentConnections.Destination = self.add(
                    frontend, callable: callable, takesPlain: !redirected.closesOthers, reader, facts)
            else { continue }
            if let address = frontend.address {
                redirected.virtualPorts[MeshInstance.Place(address: address, port: frontend.port)] = destination
            }
            aliases += frontend.aliases.filter { !($0.isChosen && portsOfNames.contains($0.port)) }.map {
                (MeshInstance.Place(address: $0.address, port: $0.port), destination)
            }
        }
        self.addWorkloads(callable: callable, to: &redirected, reader, facts)
        for (place, destination) in aliases where redirected.virtualPorts[place] == nil {
            if redirected.virtual[place.address] == nil, !known.contains(place) {
                redirected.virtualPorts[place] = destination
            }
        }
    }

    /// Nil leaves its calls to the platform.
    private mutating func add(
        _ frontend: AddressTable.Frontend, callable: [String: Upstream], takesPlain: Bool, _ reader: PolicyReader,
        _ facts: MeshFacts
    ) -> TransparentConnections.Destination? {
        guard let first: AddressTable.MeshPort = frontend.meshPorts.first else { return nil }
        guard let name: String = frontend.name else {
            // An intention alone must not divert the calls of a service that is still outside of the mesh.
            return facts.meshed.contains(first.service) ? .service(first.service) : nil
        }
        let allowed: AddressTable.MeshPort? = frontend.meshPorts.first { callable[$0.service] != nil }
        // Backends without a sidecar take all callers. The others refuse this one by themselves.
        guard allowed != nil || frontend.sidecars == .mixed else {
            return frontend.sidecars == .everywhere ? .closed : nil
        }
        let chosen = Selection.Backends(
            name: name, meshPorts: frontend.meshPorts, hasAffinity: frontend.hasAffinity, takesPlain: takesPlain)
        let port: AddressTable.MeshPort = allowed ?? first
        let whole: Upstream = callable[port.service] ?? Upstream(toward: port.service, self.settings, reader, facts)
        return self.add(.backends(chosen), of: whole, port: port.name)
    }

    private mutating func addWorkloads(
        callable: [String: Upstream], to redirected: inout TransparentConnections, _ reader: PolicyReader,
        _ facts: MeshFacts
    ) {
        var known: [AddressTable.MeshPort: TransparentConnections.Destination] = [:]
        for workload in facts.extraAddresses.workloads {
            let whole: Upstream? = callable[workload.service]
            // Most sidecars refuse plain text, so the listener need not grow with the instances of the whole platform.
            if whole == nil, workload.isRedirected, !reader.settings(of: workload.service).isPermissive { continue }
            for (port, name) in workload.ports.sorted(by: { $0.key < $1.key }) {
                let meshPort = AddressTable.MeshPort(service: workload.service, name: name)
                if let whole, known[meshPort] == nil {
                    known[meshPort] = self.add(.dialed(sidecarPort: workload.sidecarPort), of: whole, port: name)
                }
                let place = MeshInstance.Place(address: workload.address, port: port)
                redirected.virtualPorts[place] = known[meshPort] ?? .closed
            }
        }
    }

    private mutating func add(
        _ selection: Selection, of whole: Upstream, port: String
    ) -> TransparentConnections.Destination {
        var upstream: Upstream = whole
        upstream.selection = selection
        if !port.isEmpty { upstream.select(port: port) }
        self.upstreams.append(upstream)
        return .selected(chain: upstream.chainName)
    }
}
