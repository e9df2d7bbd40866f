import APIModel
import Filter
import JSON
import Registry
import Units

// The fields that a selector may use for each type of row (see Consul's API documentation, "Filtering"). `?filter` and
// the subsets of a `service-resolver` use them.

extension FilterField {
    public static func map(_ value: @escaping @Sendable (Row) -> StringMap) -> Self {
        .map({ value($0)[$1] }, isEmpty: { value($0).isEmpty })
    }

    fileprivate static func taggedAddresses(_ service: @escaping @Sendable (Row) -> ServiceInstance) -> Self {
        let schema = FilterSchema<TaggedServiceAddress>([
            "Address": .string { $0.address },
            "Port": .integer { Int64($0.port) },
        ])
        return .objectMap(
            { row, tag in service(row).taggedAddresses.first { $0.tag.utf8.elementsEqual(tag.utf8) } },
            isEmpty: { service($0).taggedAddresses.isEmpty }, schema)
    }

    fileprivate static func ports(_ service: @escaping @Sendable (Row) -> ServiceInstance) -> Self {
        let schema = FilterSchema<ServicePort>([
            "Name": .string { $0.name },
            "Port": .integer { Int64($0.port) },
            "Default": .boolean { $0.isDefault },
        ])
        return .objects({ service($0).ports }, schema)
    }

    fileprivate static func weights(_ service: @escaping @Sendable (Row) -> ServiceInstance) -> Self {
        .object(
            { service($0) },
            FilterSchema<ServiceInstance>([
                "Passing": .integer { Int64($0.weightPassing) },
                "Warning": .integer { Int64($0.weightWarning) },
            ]))
    }

    fileprivate static func proxy(_ service: @escaping @Sendable (Row) -> ServiceInstance) -> Self {
        .object({ (try? JSONValue.parse(service($0).proxyJSON)) ?? .null }, .proxy)
    }

    fileprivate static func locality(_ service: @escaping @Sendable (Row) -> ServiceInstance) -> Self {
        let schema = FilterSchema<JSONValue>([
            "Region": .string { $0.fields["Region"]?.text ?? "" },
            "Zone": .string { $0.fields["Zone"]?.text ?? "" },
        ])
        return .object({ try? JSONValue.parse(service($0).localityJSON) }, schema)
    }

    fileprivate static func connect(_ service: @escaping @Sendable (Row) -> ServiceInstance) -> Self {
        .object({ service($0) }, FilterSchema<ServiceInstance>(["Native": .boolean { $0.isMeshNative }]))
    }
}

extension FilterSchema<Node> {
    public static let node = FilterSchema([
        "ID": .string { $0.shownID },
        "Node": .string { $0.name },
        "Address": .string { $0.address },
        "Datacenter": .string { $0.datacenter },
        "TaggedAddresses": .map { $0.taggedAddresses },
        "Meta": .map { $0.meta },
    ])
}

extension FilterSchema<ServiceInstance> {
    public static let service = FilterSchema([
        "Kind": .string { $0.kind },
        "ID": .string { $0.id },
        "Service": .string { $0.name },
        "Tags": .strings { $0.tags },
        "Address": .string { $0.address },
        "TaggedAddresses": .taggedAddresses { $0 },
        "Meta": .map { $0.meta },
        "Port": .integer { Int64($0.port) },
        "Ports": .ports { $0 },
        "SocketPath": .string { $0.socketPath },
        "Weights": .weights { $0 },
        "EnableTagOverride": .boolean { $0.enableTagOverride },
        "Proxy": .proxy { $0 },
        "Connect": .connect { $0 },
        "Locality": .locality { $0 },
    ])
}

extension FilterSchema<CatalogInstance> {
    public static let instance = FilterSchema([
        "ID": .string { $0.node.shownID },
        "Node": .string { $0.node.name },
        "Address": .string { $0.node.address },
        "Datacenter": .string { $0.node.datacenter },
        "TaggedAddresses": .map { $0.node.taggedAddresses },
        "NodeMeta": .map { $0.node.meta },
        "ServiceKind": .string { $0.service.kind },
        "ServiceID": .string { $0.service.id },
        "ServiceName": .string { $0.service.name },
        "ServiceTags": .strings { $0.service.tags },
        "ServiceAddress": .string { $0.service.address },
        "ServiceTaggedAddresses": .taggedAddresses { $0.service },
        "ServiceWeights": .weights { $0.service },
        "ServiceMeta": .map { $0.service.meta },
        "ServicePort": .integer { Int64($0.service.port) },
        "ServicePorts": .ports { $0.service },
        "ServiceSocketPath": .string { $0.service.socketPath },
        "ServiceEnableTagOverride": .boolean { $0.service.enableTagOverride },
        "ServiceProxy": .proxy { $0.service },
        "ServiceConnect": .connect { $0.service },
        "ServiceLocality": .locality { $0.service },
    ])
}

extension FilterSchema<HealthCheck> {
    /// In the catalog, no check has an exposed port.
    public static let check: Self = .agentCheck(exposedAt: { _ in 0 })

    /// - Parameter port: gets the id of a check.
    public static func agentCheck(exposedAt port: @escaping @Sendable (String) -> Int) -> Self {
        FilterSchema([
            "Node": .string { $0.node },
            "CheckID": .string { $0.id },
            "Name": .string { $0.name },
            "Status": .string { $0.status.rawValue },
            "Notes": .string { $0.notes },
            "Output": .string { $0.output },
            "ServiceID": .string { $0.serviceID },
            "ServiceName": .string { $0.serviceName },
            "ServiceTags": .strings { $0.serviceTags },
            "Type": .string { $0.type },
            "Interval": .string { $0.interval },
            "Timeout": .string { $0.timeout },
            "ExposedPort": .integer { Int64(port($0.id)) },
        ])
    }
}

extension FilterSchema<ServiceHealth> {
    public static let health = FilterSchema([
        "Node": .object({ $0.node }, .node),
        "Service": .object({ $0.service }, .service),
        "Checks": .objects({ $0.checks }, .check),
    ])
}

extension FilterSchema<Session> {
    public static let session = FilterSchema([
        "ID": .string { $0.id },
        "Name": .string { $0.name },
        "Node": .string { $0.node },
        "Behavior": .string { $0.behavior == .delete ? "delete" : "release" },
        "TTL": .string { $0.ttlText },
        "LockDelay": .integer { Int64(clamping: $0.lockDelay.rawValue) },
        "NodeChecks": .strings { $0.nodeChecks },
        "ServiceChecks": .objects({ $0.serviceChecks }, FilterSchema<String>(["ID": .string { $0 }])),
    ])
}
