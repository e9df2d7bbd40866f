import APIModel
import FoundationEssentials
import HealthChecks
import Protocol
import Registry
import Units

// Converts registrations into rows of the catalog.

extension ServiceDefinition {
    /// The service's row in the catalog, with defaults filled in. If the service's address is an IP address, it is also
    /// added to the tagged addresses for LAN and WAN, unless the service has its own.
    /// - Parameter locality: the agent's locality.
    func catalogForm(locality: Locality? = nil) -> LogService {
        var service = LogService()
        service.id = self.effectiveID
        service.name = self.name
        service.kind = self.kind
        service.tags = self.tags
        service.address = self.address
        service.port = self.port
        service.socketPath = self.socketPath
        service.meta = self.meta
        service.weightPassing = self.weightPassing
        service.weightWarning = self.weightWarning
        service.enableTagOverride = self.enableTagOverride
        service.proxyJson = .init(self.proxyJSON)
        let block = ConnectBlock(
            connect: self.connectJSON, locality: (self.locality ?? locality)?.json ?? [],
            ports: ServicePort.json(self.ports))
        service.connectJson = .init(block.bytes)
        for (name, value) in self.taggedAddresses {
            service.taggedAddresses[name] = ServiceDefinition.row(address: value.address, port: value.port)
        }
        if let family = AddressFamily(of: self.address) {
            for area in ["lan", "wan"] where service.taggedAddresses["\(area)_\(family.rawValue)"] == nil {
                service.taggedAddresses["\(area)_\(family.rawValue)"] =
                    ServiceDefinition.row(address: self.address, port: self.port)
            }
        }
        return service
    }

    private static func row(address: String, port: UInt32) -> LogServiceAddress {
        var row = LogServiceAddress()
        row.address = address
        row.port = port
        return row
    }
}

extension Locality {
    /// The JSON that the catalog shows. Empty fields are left out. Empty if all of them are.
    public var json: [UInt8] {
        var fields: [String: String] = [:]
        if !self.region.isEmpty { fields["Region"] = self.region }
        if !self.zone.isEmpty { fields["Zone"] = self.zone }
        if fields.isEmpty { return [] }
        let encoder = JSONEncoder()
        encoder.outputFormatting = [.sortedKeys, .withoutEscapingSlashes]
        return (try? encoder.encode(fields)).map { [UInt8]($0) } ?? []
    }
}

extension CheckDefinition {
    /// The check's row in the catalog, with the status that a new check starts with.
    func catalogForm(node: String, serviceName: String) -> LogCheck {
        var check = LogCheck()
        check.node = node
        check.id = self.effectiveID
        check.name = self.name
        check.status = self.status.isEmpty ? HealthStatus.critical.rawValue : self.status
        check.notes = self.notes
        check.serviceID = self.serviceID
        check.serviceName = serviceName
        check.type = self.type
        check.interval = GoDuration.format(self.interval)
        check.timeout = GoDuration.format(self.timeout)
        return check
    }

    /// This definition with its values raised to the agent's minimums: the check interval, and the time after which a
    /// critical service is deregistered.
    func inRange(_ settings: LocalAgentSettings) -> CheckDefinition {
        var definition = self
        if definition.interval > .zero { definition.interval = max(definition.interval, settings.minimumCheckInterval) }
        if definition.deregisterCriticalServiceAfter > .zero {
            definition.deregisterCriticalServiceAfter =
                max(definition.deregisterCriticalServiceAfter, settings.minimumDeregisterAfter)
        }
        return definition
    }
}

/// The family of an address, derived only from its text.
enum AddressFamily: String {
    case ipv4
    case ipv6

    init?(of text: String) {
        if AddressFamily.isIPv4(text) {
            self = .ipv4
        } else if text.contains(":"), text.utf8.allSatisfy(AddressFamily.isIPv6Byte) {
            self = .ipv6
        } else {
            return nil
        }
    }

    private static func isIPv4(_ text: String) -> Bool {
        let parts = text.split(separator: ".", omittingEmptySubsequences: false)
        return parts.count == 4
            && parts.allSatisfy { part in
                part.utf8.allSatisfy { $0 >= UInt8(ascii: "0") && $0 <= UInt8(ascii: "9") } && UInt8(part) != nil
            }
    }

    private static func isIPv6Byte(_ byte: UInt8) -> Bool {
        switch byte {
        case UInt8(ascii: "0")...UInt8(ascii: "9"), UInt8(ascii: "a")...UInt8(ascii: "f"),
            UInt8(ascii: "A")...UInt8(ascii: "F"), UInt8(ascii: ":"), UInt8(ascii: "."):
            true
        default: false
        }
    }
}

extension LocalState {
    /// The health that `/v1/agent/health/service/*` reports for an instance. Maintenance outranks critical, warning and
    /// passing, in this order. The node's own checks count, too. Nil if no such service is registered here.
    public func health(ofService id: String) -> LocalHealth? {
        let key = ByteKey(id)
        guard self.services.contains(where: { ByteKey($0.id) == key }) else { return nil }
        var worst = LocalHealth.passing
        for check in self.checks where check.serviceID.isEmpty || ByteKey(check.serviceID) == key {
            worst = max(worst, LocalHealth(check))
        }
        return worst
    }
}

/// The overall health of an instance, ordered from best to worst.
public enum LocalHealth: Int, Sendable, Comparable {
    case passing
    case warning
    case critical
    case maintenance

    init(_ check: LogCheck) {
        if Maintenance.isMaintenance(checkID: check.id) {
            self = .maintenance
        } else {
            switch HealthStatus(rawValue: check.status) {
            case .passing: self = .passing
            case .warning: self = .warning
            case .critical, nil: self = .critical
            }
        }
    }

    public static func < (left: LocalHealth, right: LocalHealth) -> Bool { left.rawValue < right.rawValue }

    /// `passing`, `warning`, `critical` or `maintenance`.
    public var text: String {
        switch self {
        case .passing: "passing"
        case .warning: "warning"
        case .critical: "critical"
        case .maintenance: "maintenance"
        }
    }
}

extension Maintenance {
    private static func defaultReason(_ what: String) -> String {
        "Maintenance mode is enabled for this \(what), but no reason was provided. This is a default message."
    }

    static func check(service: String?, reason: String) -> CheckDefinition {
        var definition = CheckDefinition()
        definition.status = HealthStatus.critical.rawValue
        if let service {
            definition.id = self.servicePrefix + service
            definition.name = "Service Maintenance Mode"
            definition.serviceID = service
            definition.notes = reason.isEmpty ? self.defaultReason("service") : reason
        } else {
            definition.id = self.nodeCheckID
            definition.name = "Node Maintenance Mode"
            definition.notes = reason.isEmpty ? self.defaultReason("node") : reason
        }
        return definition
    }
}
