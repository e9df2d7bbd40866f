import CatalogFilters
import Filter
import Registry
import Units

/// Whether a target of a discovery chain can take calls. Calls go to the first healthy target. Without one, they go to the last
/// known instances of the first unknown target.
public enum TargetHealth: String, Sendable {
    case healthy, unhealthy, unknown

    /// - Parameters:
    ///   - hasInstance: true if the last known rows have an instance that gets calls.
    ///   - isSilent: true if the target's datacenter or peer does not respond, or nothing passes its gateways.
    public init(hasInstance: Bool, isSilent: Bool = false) {
        self = isSilent ? .unknown : hasInstance ? .healthy : .unhealthy
    }
}

/// The rows that decide whether a target has an instance.
public struct TargetRows: Sendable {
    /// Sidecars, native instances and terminating gateways.
    public var endpoints: [ServiceHealth]
    /// The service's own instances. They count behind a terminating gateway.
    public var plain: [ServiceHealth] = []
    /// True if `service-defaults` has the addresses of the service.
    public var hasDestination: Bool = false

    public init(endpoints: [ServiceHealth]) { self.endpoints = endpoints }

    public var hasTerminatingGateway: Bool { self.endpoints.contains { Self.isGateway($0) && $0.getsCalls() } }

    public func hasInstance(of target: DiscoveryChain.Target) -> Bool {
        Self.fit(self.endpoints.filter { !Self.isGateway($0) }, target)
            || self.hasTerminatingGateway && self.hasPlainInstance(of: target)
    }

    public func hasPlainInstance(of target: DiscoveryChain.Target) -> Bool {
        self.hasDestination || Self.fit(self.plain, target)
    }

    private static func isGateway(_ row: ServiceHealth) -> Bool {
        row.service.kind == ConfigEntry.Kind.terminatingGateway.rawValue
    }

    private static func fit(_ rows: [ServiceHealth], _ target: DiscoveryChain.Target) -> Bool {
        var group: InstanceGroup = .all
        (group.filter, group.takesOnlyPassing) = (target.filter, target.takesOnlyPassing)
        return !group.select(rows.filter { $0.getsCalls(onlyPassing: group.takesOnlyPassing) }, row: { $0 }).isEmpty
    }
}

extension InstanceGroup {
    /// As for proxies, a filter that can't be read or is too costly takes no instance.
    public func select<Element>(_ elements: [Element], row: (Element) -> ServiceHealth) -> [Element] {
        if self.filter.isEmpty || elements.isEmpty { return elements }
        return (try? FilterSchema.health.select(elements, by: FilterExpression(self.filter), row: row)) ?? []
    }
}

extension DiscoveryChain.Target {
    /// All instances of a service, without its resolver. It serves only to ask for their health.
    public init(allOf service: String, in place: String) {
        self.init(
            id: "\(service).default.\(place)", service: service, subset: "", datacenter: place, filter: "",
            takesOnlyPassing: false, name: "", serverName: "", isExternal: false, meshGatewayMode: "",
            connectTimeout: .zero, localityMode: "")
    }
}
