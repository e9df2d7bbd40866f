import MeshAddresses
import Units

/// Decides where the addresses of Services and pods lead, for the proxies of one node.
///
/// A Service's endpoints give the destination, and a pod's service account gives the identity. The catalog has no part in it.
/// So no registration can claim a Service's calls, and a pod gets calls while its agent is away.
public struct ClusterAddresses: Sendable {
    /// The sidecars that a frontend had last.
    public struct Memory: Sendable, Equatable, Codable {
        var selector: [String: String]
        var meshPorts: [AddressTable.MeshPort]
    }

    /// One endpoint at one port of a Service.
    private struct Target {
        var endpoint: EndpointSlice.Endpoint
        var backend: AddressTable.Backend
        /// False if its sidecar will never open the port.
        var isOpen: Bool = true
        /// True if the pod also takes calls from outside of the mesh at this port, as an ingress controller does.
        var isPublic: Bool = false
        /// True if its sidecar can't refuse a call in plain text.
        var isExplicit: Bool = false
    }

    /// The work of one `table`.
    private struct Pass {
        var grants: NameGrants
        var table: AddressTable = .init()
        var memories: [String: Memory] = [:]
        /// The uids of the pods that have not ended, by address.
        var owners: [String: String] = [:]
        var accounts: Set<String> = []
        /// The named ports that Services offer, by the uid of their pod.
        var offered: [String: Set<Int>] = [:]
        /// The uids of the pods that a slice has.
        var referenced: Set<String> = []
        var clusterIPs: Set<String> = []
        var nodeAddresses: (all: [String], own: [String]) = ([], [])
        /// Services with pods in explicit mode have a count of their own, because only the caller's sidecar protects them.
        var nodePorts: (explicit: Int, transparent: Int) = (0, 0)
        var beyondLimit: Set<String> = []

        /// Anybody can give a pod the label and the variable of a sidecar. The webhook admits no longer name.
        func admits(_ pod: InjectedPod) -> Bool {
            guard let service: String = pod.sidecar?.service, service.utf8.count <= 128 else { return false }
            return self.grants.allows(service, in: pod.meta.namespace)
        }
    }

    /// Each named port is a filter chain and a cluster of its sidecar.
    private static let mostPorts: Int = 100
    /// Each node port at each address is an entry in the listener of each sidecar. Further ports count only at the own node.
    private static let mostNodePorts: Int = 4096

    /// By key.
    public var services: [String: KubeService] = [:]
    /// By key.
    public var slices: [String: EndpointSlice] = [:]
    /// By key.
    public var nodes: [String: NodePortHost] = [:]
    /// By the name of the frontend. A Service stays in the mesh while its pods come and go, so its callers keep their
    /// connections, and its failover works without any pod.
    public var memories: [String: Memory] = [:]
    /// The Services of the last table whose node ports count only at this node.
    public private(set) var beyondLimit: [String] = []
    private let node: String
    /// By uid.
    private var pods: [String: InjectedPod] = [:]

    /// - Parameter node: the name of this node in Kubernetes.
    public init(node: String) { self.node = node }

    public mutating func list(pods: [InjectedPod]) {
        for uid in self.pods.keys.sorted() { self.pods[uid]?.hasEnded = true }
        for pod in pods { self.set(pod: pod, exists: true) }
    }

    /// A deleted pod is kept while a slice has it. It may still run, and must not count as one without a sidecar.
    public mutating func set(pod: InjectedPod, exists: Bool) {
        guard pod.sidecar != nil else { return }
        self.pods[pod.meta.uid] = pod
        if !exists { self.pods[pod.meta.uid]?.hasEnded = true }
    }

    /// Call this only while the Services, the slices and the pods are all current.
    public mutating func table(grants: NameGrants) -> AddressTable {
        var pass = Pass(grants: grants)
        let living: [InjectedPod] = self.pods.values.filter { !$0.hasEnded }.sorted { $0.meta.uid < $1.meta.uid }
        for pod in living {
            if let sidecar = pod.sidecar, pass.admits(pod) { pass.accounts.insert(sidecar.service) }
            guard let address = pod.address, pass.owners[address] == nil || !pod.meta.isTerminating else { continue }
            pass.owners[address] = pod.meta.uid
        }
        pass.clusterIPs = Set(self.services.values.flatMap(\.clusterIPs))
        func addresses(of nodes: [NodePortHost]) -> [String] {
            Set(nodes.flatMap { $0.internalAddresses + [$0.address ?? ""] }).sorted()
        }
        let nodes: [NodePortHost] = Array(self.nodes.values)
        pass.nodeAddresses = (addresses(of: nodes), addresses(of: nodes.filter { $0.meta.name == self.node }))
        let slices: [String: [EndpointSlice]] = Dictionary(
            grouping: self.slices.sorted { $0.key < $1.key }.map(\.value), by: \.service)
        for (key, service) in self.services.sorted(by: { $0.key < $1.key }) {
            let named: String? = service.meta.annotations["service-name"]?.asciiLowercased
            let granted: String? = named.flatMap { grants.allows($0, in: service.meta.namespace) ? $0 : nil }
            for port in service.ports where port.isTCP {
                let targets: [Target] = self.targets(at: port, in: slices[key] ?? [], &pass)
                for address in service.clusterIPs {
                    let own: [Target] = targets.filter { $0.endpoint.address.contains(":") == address.contains(":") }
                    self.addFrontend(of: service, at: address, port, named: granted, own, &pass)
                }
            }
        }
        for pod in living where pass.admits(pod) { self.addWorkload(pod, &pass) }
        (self.memories, self.beyondLimit) = (pass.memories, pass.beyondLimit.sorted())
        self.pods = self.pods.filter { !$0.value.hasEnded || pass.referenced.contains($0.key) }
        return pass.table
    }

    private func targets(at port: KubeService.Port, in slices: [EndpointSlice], _ pass: inout Pass) -> [Target] {
        var targets: [Target] = []
        for slice in slices {
            guard let number: Int = slice.ports[port.name] else { continue }
            for endpoint in slice.endpoints where IPAddress(endpoint.address) != nil {
                if let target = self.target(endpoint, at: number, of: slice, &pass) { targets.append(target) }
            }
        }
        return targets
    }

    /// Nil for a pod whose sidecar can't have its identity.
    private func target(
        _ endpoint: EndpointSlice.Endpoint, at port: Int, of slice: EndpointSlice, _ pass: inout Pass
    ) -> Target? {
        var target = Target(endpoint: endpoint, backend: .init(address: endpoint.address, port: port, meshPort: nil))
        // A slice that was written by hand may have no uids.
        let hasUID: Bool = endpoint.pod?.contains("/") == false
        guard let uid: String = hasUID ? endpoint.pod : pass.owners[endpoint.address],
            let pod: InjectedPod = self.pods[uid], let sidecar: InjectedPod.Sidecar = pod.sidecar
        else { return target }
        pass.referenced.insert(uid)
        target.isExplicit = !sidecar.isTransparent
        target.isPublic = sidecar.excludedPorts.contains(port)
        guard let name: String = sidecar.name(of: port) else { return target }
        guard pass.admits(pod) else { return nil }
        target.backend = AddressTable.Backend(
            address: pod.address ?? endpoint.address, port: SidecarPlan.inboundPort,
            meshPort: AddressTable.MeshPort(service: sidecar.service, name: name))
        if name.isEmpty { return target }
        // The sidecar connects to 127.0.0.1. So only the pod's own namespace may open a port.
        target.isOpen = !sidecar.reserves(port) && slice.meta.namespace == pod.meta.namespace
        if target.isOpen { pass.offered[uid, default: []].insert(port) }
        return target
    }

    /// - Parameter named: the Service's `service-name`, if that is granted.
    private func addFrontend(
        of service: KubeService, at address: String, _ port: KubeService.Port, named: String?, _ targets: [Target],
        _ pass: inout Pass
    ) {
        let name: String =
            "\(service.meta.namespace)_\(service.meta.name)_\(port.port)" + (address.contains(":") ? "_v6" : "")
        let meshed: [AddressTable.MeshPort] = targets.compactMap(\.backend.meshPort)
        var frontend = AddressTable.Frontend(
            address: address, port: port.port, name: name,
            meshPorts: Self.ordered(meshed, preferring: named ?? service.meta.name))
        frontend.sidecars = meshed.isEmpty ? .absent : (meshed.count == targets.count ? .everywhere : .mixed)
        frontend.hasAffinity = service.hasAffinity
        if !meshed.isEmpty {
            pass.memories[name] = Memory(selector: service.selector, meshPorts: frontend.meshPorts)
        } else if let memory = self.memories[name], memory.selector == service.selector {
            (pass.memories[name], frontend.meshPorts) = (memory, memory.meshPorts)
        }
        if meshed.isEmpty, let named, port == service.chosenPort, frontend.meshPorts.isEmpty || targets.isEmpty {
            frontend.meshPorts = [AddressTable.MeshPort(service: named)]
            // The annotation leads to a service elsewhere in the mesh. It must not lead to pods that the selector leaves out.
            if !pass.accounts.contains(named) || service.selector.isEmpty { frontend.name = nil }
        }
        if frontend.meshPorts.isEmpty { return }
        func add(_ frontend: AddressTable.Frontend, isLocal: Bool) {
            pass.table.frontends.append(frontend)
            if let name = frontend.name { pass.table.backends[name] = self.backends(among: targets, isLocal: isLocal) }
        }
        let aliases: [AddressTable.Alias] =
            (targets.contains(where: \.isPublic) ? [] : Self.aliases(of: service, port, targets, &pass))
            .filter { $0.address.contains(":") == address.contains(":") }
        if service.isLocal {
            add(frontend, isLocal: true)
            if aliases.isEmpty { return }
            // The traffic policy applies only to the cluster IP.
            (frontend.address, frontend.name) = (nil, frontend.name.map { $0 + "_external" })
        }
        frontend.aliases = aliases
        add(frontend, isLocal: false)
    }

    /// The other addresses at which kube-proxy takes the calls of pods.
    private static func aliases(
        of service: KubeService, _ port: KubeService.Port, _ targets: [Target], _ pass: inout Pass
    ) -> [AddressTable.Alias] {
        var aliases: [AddressTable.Alias] = service.balancedIPs.map { .init(address: $0, port: port.port) }
        for address in service.externalIPs where !pass.clusterIPs.contains(address) && pass.owners[address] == nil {
            aliases.append(.init(address: address, port: port.port, isChosen: true))
        }
        if let number: Int = port.nodePort {
            let (count, isExplicit): (Int, Bool) = (pass.nodeAddresses.all.count, targets.contains(where: \.isExplicit))
            if isExplicit { pass.nodePorts.explicit += count } else { pass.nodePorts.transparent += count }
            let fits: Bool = (isExplicit ? pass.nodePorts.explicit : pass.nodePorts.transparent) <= Self.mostNodePorts
            if !fits { pass.beyondLimit.insert(service.meta.key) }
            let addresses: [String] = fits ? pass.nodeAddresses.all : pass.nodeAddresses.own
            aliases += addresses.map { .init(address: $0, port: number) }
        }
        return aliases.filter { IPAddress($0.address) != nil }
    }

    /// Each once. The preferred service comes first, and a default port comes before named ones.
    private static func ordered(_ ports: [AddressTable.MeshPort], preferring service: String) -> [AddressTable.MeshPort]
    {
        func rank(_ port: AddressTable.MeshPort) -> (Int, String, String) {
            (port.service == service ? 0 : 1, port.name, port.service)
        }
        return Set(ports).sorted { rank($0) < rank($1) }
    }

    /// The endpoints that kube-proxy would use. An endpoint can be in two slices.
    private func backends(among targets: [Target], isLocal: Bool) -> [AddressTable.Backend] {
        let near: [Target] = targets.filter { $0.isOpen && (!isLocal || $0.endpoint.node == self.node) }
        let ready: [Target] = near.filter(\.endpoint.getsCalls)
        let chosen: [Target] = ready.isEmpty ? near.filter(\.endpoint.isLastResort) : ready
        var seen: Set<AddressTable.Backend> = []
        return chosen.map(\.backend).filter { seen.insert($0).inserted }
            .sorted { ($0.address, $0.port) < ($1.address, $1.port) }
    }

    private func addWorkload(_ pod: InjectedPod, _ pass: inout Pass) {
        guard let sidecar = pod.sidecar, let address = pod.address, pass.owners[address] == pod.meta.uid else { return }
        var ports: [Int: String] = [:]
        for port in pass.offered[pod.meta.uid, default: []].sorted().prefix(Self.mostPorts) {
            ports[port] = sidecar.name(of: port)
        }
        if pod.node == self.node, !ports.isEmpty {
            pass.table.localPorts[PodInstance.id(service: sidecar.service, uid: pod.meta.uid)] = ports
        }
        if sidecar.port != 0 { ports[sidecar.port] = "" }
        if ports.isEmpty { return }
        pass.table.workloads.append(
            AddressTable.Workload(
                service: sidecar.service, address: address, sidecarPort: SidecarPlan.inboundPort, ports: ports,
                isRedirected: sidecar.isTransparent))
    }
}
