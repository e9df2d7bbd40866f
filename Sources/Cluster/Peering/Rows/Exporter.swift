import JSON
import MeshPolicy
import Registry
import Units

/// Decides what one peer gets. The result depends only on the last state. It does no I/O.
public struct Exporter: Sendable {
    private struct Made {
        /// The line stays valid while this is unchanged.
        var mark: [UInt128]
        var line: ExportSet.Line?
        var isTooLarge: Bool
        var isInMesh: Bool
    }

    public private(set) var set = ExportSet()
    /// The services that exceed a limit. The others still cross, and so do withdrawals.
    public private(set) var leftOut: [String] = []
    /// The ids of the gateways whose Proxy block can't be read. Their listeners are unknown, so they are not announced.
    public private(set) var unreadableGateways: [String] = []
    private let peer: String
    private var applied: LogIndex?
    private var isLinked: Bool = false
    private var names: (mark: [UInt128], all: [String]) = ([], [])
    private var gateways: [ExportedService.Endpoint] = []
    private var made: [ByteKey: Made] = [:]

    private static let entries: ViewTopic = .documents(
        kinds: [
            ConfigEntry.Kind.exportedServices, .serviceDefaults, .proxyDefaults, .serviceResolver, .terminatingGateway,
        ].map(\.rawValue))
    static let watch: [WatchKey] = [.all(.services)] + Self.entries.watch

    public init(to peer: String) { self.peer = peer }

    /// An older state changes nothing.
    /// - Parameter isLinked: true in a federation.
    public mutating func update(from registry: Registry, isLinked: Bool) {
        if let applied, applied > registry.appliedIndex { return }
        if self.applied == registry.appliedIndex, self.isLinked == isLinked { return }
        (self.applied, self.isLinked) = (registry.appliedIndex, isLinked)
        let entries: [UInt128] = registry.mark(of: Self.entries)
        if case let mark = entries + [UInt128(registry.servicesIndex)], mark != self.names.mark {
            self.names = (mark, registry.exportedServices.names(for: self.peer, in: registry))
        }
        let gateways: [ExportedService.Endpoint] = self.readGateways(in: registry, isLinked: isLinked)
        let before: [ByteKey: Made] = exchange(&self.gateways, with: gateways) == gateways ? self.made : [:]
        let proxies: [String: Set<String>] =
            gateways.isEmpty || self.names.all.isEmpty ? [:] : registry.meshNames().value
        let shared: [UInt128] =
            entries
            + registry.documents(ConfigEntry.Kind.terminatingGateway.rawValue).value.flatMap {
                registry.mark(of: .service(named: $0.name))
            }
        self.made = [:]
        for name in self.names.all {
            let sources: [String] = [name] + (proxies[name] ?? []).sorted()
            let mark: [UInt128] = shared + sources.flatMap { registry.mark(of: .service(named: $0)) }
            let known: Made? = before[ByteKey(name)].flatMap { $0.mark == mark ? $0 : nil }
            self.made[ByteKey(name)] = known ?? Self.make(self.service(name, in: registry), mark: mark)
        }
        if self.made.values.contains(where: \.isInMesh) {
            self.made[ByteKey("")] = Self.make(ExportedService(name: "", gateways: gateways), mark: [])
        }
        self.publish()
    }

    private mutating func publish() {
        var lines: [ByteKey: ExportSet.Line?] = self.set.lines.mapValues { _ in nil }
        var size = ExportSet.Size()
        self.leftOut = []
        for name in [""] + self.names.all {
            guard let made = self.made[ByteKey(name)] else { continue }
            if made.isTooLarge || !size.adding(made.line).fits {
                self.leftOut.append(name)
            } else {
                size = size.adding(made.line)
                lines.updateValue(made.line, forKey: ByteKey(name))
            }
        }
        self.set.change(lines)
    }

    private static func make(_ service: ExportedService, mark: [UInt128]) -> Made {
        let bytes: [UInt8]? = service.line
        return Made(
            mark: mark, line: bytes.flatMap { ExportSet.Line($0, rows: service.rowCount) }, isTooLarge: bytes == nil,
            isInMesh: !service.gateways.isEmpty)
    }

    /// The order tells nothing about the names of their nodes.
    private mutating func readGateways(in registry: Registry, isLinked: Bool) -> [ExportedService.Endpoint] {
        var all: [ExportedService.Endpoint] = []
        self.unreadableGateways = []
        for row in registry.meshGateways() {
            guard let entrance = registry.peerEntrance(of: row.service, isLinked: isLinked) else {
                self.unreadableGateways.append(row.service.id)
                continue
            }
            if case .closed = entrance { continue }
            let far: ServiceHealth = row.translated(if: true)
            let own: TaggedServiceAddress? = row.service.taggedAddresses.first { $0.tag == PeerEntrance.tag }
            let hosts: [String] = [own?.address ?? "", far.service.address]
            all.append(
                ExportedService.Endpoint(
                    address: hosts.first { !$0.isEmpty } ?? far.node.address,
                    port: UInt16(clamping: own?.port ?? far.service.port), label: row.status.rawValue))
        }
        // Critical ones sort first, so they are the first to be left out.
        return all.sorted { ($0.label, $0.address, $0.port) < ($1.label, $1.address, $1.port) }.suffix(
            ExportedService.gatewaysMax)
    }

    private func service(_ name: String, in registry: Registry) -> ExportedService {
        var service = ExportedService(name: name)
        let instances: [ServiceHealth] = registry.health(ofService: name).value
            .filter { $0.service.kind.isEmpty && $0.node.name.asciiLowercased != Importer.gatewayNode }
        service.instances = instances.map(ExportedService.Instance.init)
        if self.gateways.isEmpty { return service }
        // A native instance knows no peer's roots.
        let proxies: [ServiceHealth] = registry.meshEndpoints(of: name).value.filter { !$0.service.kind.isEmpty }
        if proxies.isEmpty { return service }
        let group: InstanceGroup = registry.instanceGroup(forPeersOf: name)
        func hasHealthy(_ rows: [ServiceHealth]) -> Bool {
            group.select(rows, row: { $0 }).contains {
                group.takesOnlyPassing ? $0.status == .passing : $0.status != .critical
            }
        }
        let hasGateway: Bool = proxies.contains {
            $0.status != .critical && $0.service.kind != ServiceInstance.sidecarKind
        }
        let isUp: Bool =
            hasHealthy(proxies.filter { $0.service.kind == ServiceInstance.sidecarKind })
            || hasGateway && hasHealthy(instances)
        service.protocol = registry.serviceSettings(name).value.protocol.rawValue
        service.gateways = self.gateways.map {
            ExportedService.Endpoint(
                address: $0.address, port: $0.port, label: isUp ? $0.label : CheckStatus.critical.rawValue)
        }
        return service
    }
}

extension ExportedService.Instance {
    fileprivate init(_ row: ServiceHealth) {
        func texts(_ map: StringMap) -> [String: String] {
            Dictionary(map.pairs.map { ($0.key, $0.value) }) { first, _ in first }
        }
        let (node, service): (Node, ServiceInstance) = (row.node, row.service)
        let ports: [[String: JSONValue]] =
            service.portsJSON.isEmpty ? [] : (try? JSONValue.parse(service.portsJSON))?.elements.map(\.fields) ?? []
        self.init(
            node: node.name, nodeAddress: node.address, datacenter: node.datacenter,
            nodeAddresses: texts(node.taggedAddresses), nodeMeta: texts(node.meta), id: service.id, name: service.name,
            endpoint: ExportedService.Endpoint(
                address: service.address, port: UInt16(clamping: service.port), label: row.status.rawValue),
            tags: service.tags, meta: texts(service.meta),
            addresses: service.taggedAddresses.map {
                ExportedService.Endpoint(address: $0.address, port: UInt16(clamping: $0.port), label: $0.tag)
            }, weightPassing: UInt16(clamping: service.weightPassing),
            weightWarning: UInt16(clamping: service.weightWarning),
            ports: ports.map {
                ExportedService.Endpoint(
                    address: "", port: UInt16(clamping: $0["Port"]?.integer ?? 0), label: $0["Name"]?.text ?? "")
            },
            defaultPort: ports.first { $0["Default"] == .bool(true) }?["Name"]?.text ?? "")
    }
}
