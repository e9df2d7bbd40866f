import MeshAddresses
import MeshPolicy
import Units

// A call to an address of the platform reaches what it would reach without the mesh, unless a config entry says otherwise.
// It never reaches an instance with a sidecar in plain text.

extension ProxySnapshot {
    /// Call this after the addresses of the catalog were added. These take precedence.
    mutating func addExtraAddresses(
        to redirected: inout TransparentConnections, _ reader: PolicyReader, _ facts: MeshFacts
    ) {
        var callable: [String: Upstream] = [:]
        for upstream in self.upstreams where upstream.bind == nil && upstream.chainName == upstream.identity.service {
            callable[upstream.identity.service] = upstream
        }
        for frontend in facts.extraAddresses.frontends {
            let place = MeshInstance.Place(address: frontend.address, port: frontend.port)
            guard let first: AddressTable.MeshPort = frontend.meshPorts.first else { continue }
            guard let name: String = frontend.name else {
                // An intention alone must not divert the calls of a service that is still outside of the mesh.
                if facts.meshed.contains(first.service) { redirected.virtualPorts[place] = .service(first.service) }
                continue
            }
            let allowed: AddressTable.MeshPort? = frontend.meshPorts.first { callable[$0.service] != nil }
            // Backends without a sidecar take all callers. The others refuse this one by themselves.
            guard allowed != nil || frontend.sidecars == .mixed else {
                if frontend.sidecars == .everywhere { redirected.virtualPorts[place] = .closed }
                continue
            }
            let chosen = Selection.Backends(
                name: name, meshPorts: frontend.meshPorts, hasAffinity: frontend.hasAffinity,
                takesPlain: !redirected.closesOthers)
            let port: AddressTable.MeshPort = allowed ?? first
            let whole: Upstream = callable[port.service] ?? Upstream(toward: port.service, self.settings, reader, facts)
            redirected.virtualPorts[place] = self.add(.backends(chosen), of: whole, port: port.name)
        }
        self.addWorkloads(callable: callable, to: &redirected, reader, facts)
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
