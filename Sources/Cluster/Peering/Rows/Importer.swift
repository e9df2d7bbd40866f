import JSON
import MeshPolicy
import Registry
import Units

/// Makes a catalog of what one peer sends. The peer chooses no kind, proxy, check or index. It does no I/O.
public struct Importer: Sendable {
    public private(set) var set = ExportSet()
    private var services = ImportedCatalog()
    /// They are apart, because they are no exported service.
    private var gateways = ImportedCatalog()

    /// The node of the made-up instances.
    static let gatewayNode: String = "mesh-gateways.peer"
    static let gatewayName: String = ServiceInstance.meshGatewayKind

    public init() {}

    static func proxyName(of service: String) -> String { service + "-sidecar-proxy" }

    public func registry(of topic: ViewTopic) -> Registry {
        topic == .meshGateways ? self.gateways.registry : self.services.registry
    }

    /// Nothing changes unless this returns a list.
    /// - Parameter time: becomes the index of the changes, unless that would not rise.
    /// - Returns: the changed services. Nil if the difference starts from other rows.
    public mutating func apply(_ difference: [UInt8], at time: UInt64) throws(JSONError) -> [Touch]? {
        var next: Importer = self
        guard let changed = try next.set.apply(difference) else { return nil }
        let last: LogIndex = self.services.registry.appliedIndex
        if changed.isEmpty, last != .zero { return [] }
        let index: LogIndex = max(LogIndex(time), last.next)
        let groups: [(name: String, rows: [ServiceHealth])] = changed.map {
            ($0.name, $0.instances.map(\.row) + $0.proxies)
        }
        guard let services = next.services.replace(groups.filter { !$0.name.isEmpty }, at: index),
            let gateways = next.gateways.replace(groups.filter(\.name.isEmpty), at: index)
        else { throw JSONError("an instance occurs twice, or a node in two forms") }
        self = next
        return services + gateways
    }
}

extension ExportedService {
    fileprivate var proxies: [ServiceHealth] {
        if self.gateways.isEmpty { return [] }
        let name: String = self.name.isEmpty ? Importer.gatewayName : Importer.proxyName(of: self.name)
        let config = JSONValue(["protocol": .string((ServiceProtocol(rawValue: self.protocol) ?? .tcp).rawValue)])
        let proxy: [UInt8] = JSONValue(["DestinationServiceName": .string(self.name), "Config": config]).encoded()
        return self.gateways.enumerated().map { number, gateway in
            let service = ServiceInstance(
                node: Importer.gatewayNode, id: "\(name)-instance-\(number)", name: name,
                kind: self.name.isEmpty ? ServiceInstance.meshGatewayKind : ServiceInstance.sidecarKind,
                proxyJSON: self.name.isEmpty ? [] : proxy)
            return ServiceHealth(service, on: Node(name: Importer.gatewayNode), at: gateway)
        }
    }
}

extension ExportedService.Instance {
    /// A name that no registration could have is left out.
    private var portsJSON: [UInt8] {
        let valid: [ExportedService.Endpoint] = self.ports.filter { port in
            (1...63).contains(port.label.utf8.count)
                && port.label.allSatisfy { $0.isASCII && ($0.isLetter || $0.isNumber || "-_".contains($0)) }
        }
        let rows: [JSONValue] = valid.map {
            .sparse([
                "Name": .string($0.label), "Port": .number(String($0.port)),
                "Default": .bool($0.label == self.defaultPort),
            ])
        }
        return rows.isEmpty ? [] : JSONValue.array(rows).encoded()
    }

    fileprivate var row: ServiceHealth {
        func map(_ texts: [String: String]) -> StringMap {
            StringMap(texts.map { StringMap.Pair(key: $0.key, value: $0.value) })
        }
        var tags: Set<String> = []
        let addresses: [TaggedServiceAddress] = self.addresses.filter { tags.insert($0.label).inserted }
            .sorted { $0.label.utf8.lexicographicallyPrecedes($1.label.utf8) }
            .map { TaggedServiceAddress(tag: $0.label, address: $0.address, port: UInt32($0.port)) }
        let node = Node(
            name: self.node, address: self.nodeAddress, datacenter: self.datacenter,
            taggedAddresses: map(self.nodeAddresses), meta: map(self.nodeMeta))
        var service = ServiceInstance(
            node: self.node, id: self.id, name: self.name, tags: self.tags, taggedAddresses: addresses,
            meta: map(self.meta), weightPassing: UInt32(max(self.weightPassing, 1)),
            weightWarning: UInt32(self.weightWarning))
        service.portsJSON = self.portsJSON
        return ServiceHealth(service, on: node, at: self.endpoint)
    }
}

extension ServiceHealth {
    /// All indexes are 1. So the rows are equal at all servers, and an agent can change its server while the peer is silent.
    fileprivate init(_ service: ServiceInstance, on node: Node, at endpoint: ExportedService.Endpoint) {
        let check = HealthCheck(
            node: node.name, id: service.id + ":overall-check", name: "overall-check",
            status: CheckStatus(rawValue: endpoint.label) ?? .critical, serviceID: service.id,
            serviceName: service.name,
            serviceTags: service.tags, createIndex: 1, modifyIndex: 1)
        self.init(node: node, service: service, checks: [check])
        (self.service.address, self.service.port) = (endpoint.address, UInt32(endpoint.port))
        (self.node.createIndex, self.node.modifyIndex, self.service.createIndex, self.service.modifyIndex) = (
            1, 1, 1, 1
        )
    }
}
