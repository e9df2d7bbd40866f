import APIModel
import Filter
import HTTPAPI
import JSON
import LocalAgent
import Protocol
import Registry
import Units

// The JSON of the agent's own services and checks (see Consul's API documentation, "Agent").
extension JSONWriter {
    /// An empty `contentHash` is omitted.
    mutating func agentService(_ row: ServiceInstance, datacenter: String, contentHash: String = "") {
        self.object { writer in
            writer.optionalField("Kind", row.kind)
            writer.field("ID", row.id)
            writer.field("Service", row.name)
            writer.field("Tags", row.tags)
            writer.field("Meta") { $0.mapOrEmpty(row.meta) }
            writer.field("Port", UInt64(row.port))
            writer.ports(of: row, name: "Ports")
            writer.field("Address", row.address)
            writer.optionalField("SocketPath", row.socketPath)
            if !row.taggedAddresses.isEmpty {
                writer.field("TaggedAddresses") { $0.taggedAddresses(row.taggedAddresses) }
            }
            writer.field("Weights") { $0.weights(row.weightPassing, row.weightWarning) }
            writer.field("EnableTagOverride", row.enableTagOverride)
            if !row.proxyJSON.isEmpty {
                writer.field("Proxy") { $0.agentProxy(row.proxyJSON) }
            } else if !row.kind.isEmpty {
                // Without this field, Consul's command treats the service as an ordinary one.
                writer.field("Proxy") { $0.value(ProxyBlock.shape.inAgentAPI(ProxyBlock().json)) }
            }
            if !row.connectJSON.isEmpty { writer.field("Connect") { $0.raw(json: row.connectJSON) } }
            writer.field("Datacenter", datacenter)
            if !row.localityJSON.isEmpty { writer.field("Locality") { $0.raw(json: row.localityJSON) } }
            writer.optionalField("ContentHash", contentHash)
        }
    }

    /// The agent's API omits the fields that an upstream does not set, while the catalog shows their defaults.
    private mutating func agentProxy(_ json: [UInt8]) {
        guard let block = try? JSONValue.parse(json) else { return self.raw(json: json) }
        self.value(ProxyBlock.shape.inAgentAPI(block))
    }

    mutating func agentCheck(_ check: LogCheck, in state: LocalState) { self.check(check.row(in: state)) }
}

extension LogService {
    /// The service in the catalog's type.
    var row: ServiceInstance { ServiceInstance(self, node: "") }
}

extension LogCheck {
    /// The check in the catalog's type, with the missing details of its service.
    func row(in state: LocalState) -> HealthCheck {
        let service = self.serviceID.isEmpty ? nil : state.service(self.serviceID)
        var shown = HealthCheck(shown: self, tags: service?.tags ?? [])
        if let service, shown.serviceName.isEmpty { shown.serviceName = service.name }
        return shown
    }
}

/// The combined status of a service's checks. Maintenance has the highest priority, followed by critical, warning and passing.
enum AggregatedStatus: String {
    case maintenance, critical, warning, passing

    init(_ checks: [LogCheck]) {
        var worst = AggregatedStatus.passing
        for check in checks {
            if Maintenance.isMaintenance(checkID: check.id) {
                self = .maintenance
                return
            }
            if check.status == "critical" { worst = .critical }
            if check.status == "warning" && worst == .passing { worst = .warning }
        }
        self = worst
    }

    var httpStatus: Int {
        switch self {
        case .passing: 200
        case .warning: 429
        case .critical, .maintenance: 503
        }
    }

    /// Returns the worst status of several instances.
    static func worst(_ statuses: [AggregatedStatus]) -> AggregatedStatus {
        let order: [AggregatedStatus] = [.maintenance, .critical, .warning]
        return order.first { statuses.contains($0) } ?? .passing
    }
}

extension FilterSchema<Member> {
    static let member = FilterSchema([
        "Name": .string { $0.name },
        "Addr": .string { $0.address },
        "Port": .integer { Int64($0.port) },
        "Status": .integer { Int64($0.status.rawValue) },
        "Tags": .map(
            { member, name in member.tags.first { $0.name.utf8.elementsEqual(name.utf8) }?.value },
            isEmpty: { $0.tags.isEmpty }),
    ])
}
