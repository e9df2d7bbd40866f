import APIModel
import LocalAgent
import Registry
import Units

/// Decodes the definitions of services and checks in the agent's routes and in configuration files. Field names may be in
/// CamelCase or snake_case, and their case does not matter (see Consul's API documentation, "Agent/Service" and "Agent/Check").
public enum DefinitionDecoder {
    /// - Parameter weight: the default for one of the two weights when only the other is given. It differs between
    ///   files and requests.
    public static func service(_ json: JSONValue, weight: UInt32 = 0) throws(JSONError) -> ServiceDefinition {
        try self.service(JSONFields(json, type: "structs.ServiceDefinition", snake: true), weight)
    }

    public static func check(_ json: JSONValue) throws(JSONError) -> CheckDefinition {
        try self.check(JSONFields(json, type: "structs.CheckDefinition", snake: true))
    }

    /// Returns the type of a check that was registered in the catalog with this `Definition`. Empty if the check could not run.
    static func type(ofCatalogDefinition json: JSONValue) throws(JSONError) -> String {
        let check = try self.check(JSONFields(json, type: "structs.HealthCheckDefinition"))
        return check.interval > .zero || check.isTTL || check.isAlias ? check.type : ""
    }

    private static func service(_ fields: JSONFields, _ weight: UInt32) throws(JSONError) -> ServiceDefinition {
        var service = ServiceDefinition()
        try fields.refuseEnterpriseFields()
        service.id = try fields.string("ID")
        service.name = try fields.string("Name")
        service.kind = try fields.string("Kind")
        service.tags = try fields.strings("Tags")
        (service.port, service.ports) = try fields.ports
        service.address = try fields.string("Address")
        service.socketPath = try fields.string("SocketPath")
        service.meta = try fields.stringMap("Meta")
        service.enableTagOverride = try fields.bool("EnableTagOverride")
        service.token = try fields.string("Token")
        for entry in try fields.entries("TaggedAddresses", type: "map[string]structs.ServiceAddress") {
            let address = try JSONFields(entry.value, type: "structs.ServiceAddress", snake: true)
            service.taggedAddresses[entry.name] = .init(
                address: try address.string("Address"), port: try address.count("Port"))
        }
        if let weights = try fields.object("Weights", type: "structs.Weights") {
            service.weightPassing = try weights.count("Passing", default: weight)
            service.weightWarning = try weights.count("Warning", default: weight)
        }
        if let check = try fields.object("Check", type: "structs.CheckType") {
            let isBelowZero = [check["TTL"], check["Interval"]].contains { value in
                switch value {
                case .string(let text), .number(let text): text.hasPrefix("-")
                case nil, .null, .bool, .array, .object: false
                }
            }
            let check = try self.check(check)
            // An empty object here means no check. In a list it is a check without any required field.
            if isBelowZero || check != CheckDefinition() { service.checks.append(check) }
        }
        for check in try fields.objects("Checks", type: "structs.CheckType") ?? [] {
            service.checks.append(try self.check(check))
        }
        service.locality = try Locality(fields)
        if let proxy = fields["Proxy"] {
            service.proxyJSON = try CanonicalJSON.proxy(proxy, destinationType: "service")
        }
        if let connect = fields["Connect"] {
            service.connectJSON = try CanonicalJSON.connect(connect)
            let block = try JSONFields(connect, type: "structs.ServiceConnect", snake: true)
            if let sidecar = try block.object("SidecarService", type: "structs.ServiceDefinition") {
                service.sidecar = [try self.service(sidecar, weight)]
            }
        }
        return service
    }

    private static func check(_ fields: JSONFields) throws(JSONError) -> CheckDefinition {
        var check = CheckDefinition()
        try fields.refuseEnterpriseFields()
        check.id = try fields.string("CheckID")
        if check.id.isEmpty { check.id = try fields.string("ID") }
        check.name = try fields.string("Name")
        check.notes = try fields.string("Notes")
        check.serviceID = try fields.string("ServiceID")
        check.status = try fields.string("Status")
        check.token = try fields.string("Token")
        try self.readKind(fields, into: &check)
        check.tlsServerName = try fields.string("TLSServerName")
        check.tlsSkipVerify = try fields.bool("TLSSkipVerify")
        check.ttl = try self.duration("TTL", of: fields)
        check.interval = try self.duration("Interval", of: fields)
        check.timeout = try self.duration("Timeout", of: fields)
        check.deregisterCriticalServiceAfter = try self.duration("DeregisterCriticalServiceAfter", of: fields)
        check.successBeforePassing = try fields.count("SuccessBeforePassing")
        check.failuresBeforeCritical = try fields.count("FailuresBeforeCritical")
        check.failuresBeforeWarning = try fields.count("FailuresBeforeWarning", default: check.failuresBeforeCritical)
        check.outputMaxSize = try self.outputMaxSize(fields)
        return check
    }

    /// A negative time counts as zero, as the validation expects.
    private static func duration(_ name: String, of fields: JSONFields) throws(JSONError) -> Nanoseconds {
        switch fields[name] {
        case .string(let text) where text.hasPrefix("-") && GoDuration.parse(String(text.dropFirst())) != nil: .zero
        case .number(let text) where text.hasPrefix("-") && Double(text) != nil: .zero
        default: try fields.duration(name) ?? .zero
        }
    }

    /// Keeps negative values, so that the validation can refuse them.
    private static func outputMaxSize(_ fields: JSONFields) throws(JSONError) -> Int32 {
        if case .number(let text) = fields["OutputMaxSize"], let size = Int32(text), size < 0 { return size }
        return Int32(clamping: try fields.count("OutputMaxSize"))
    }

    private static func readKind(_ fields: JSONFields, into check: inout CheckDefinition) throws(JSONError) {
        check.args = try fields.strings("Args")
        if check.args.isEmpty { check.args = try fields.strings("ScriptArgs") }
        check.dockerContainerID = try fields.string("DockerContainerID")
        check.shell = try fields.string("Shell")
        check.http = try fields.string("HTTP")
        check.method = try fields.string("Method")
        check.body = try fields.string("Body")
        check.disableRedirects = try fields.bool("DisableRedirects")
        for entry in try fields.entries("Header", type: "map[string][]string") {
            let list = JSONFields([.init(name: "Header", value: entry.value)])
            check.header.append(.init(name: entry.name, values: try list.strings("Header")))
        }
        check.tcp = try fields.string("TCP")
        check.tcpUseTLS = try fields.bool("TCPUseTLS")
        check.udp = try fields.string("UDP")
        check.grpc = try fields.string("GRPC")
        check.grpcUseTLS = try fields.bool("GRPCUseTLS")
        check.h2ping = try fields.string("H2PING")
        check.h2pingUseTLS = try fields.bool("H2PingUseTLS", default: true)
        check.aliasNode = try fields.string("AliasNode")
        check.aliasService = try fields.string("AliasService")
        check.osService = try fields.string("OSService")
    }
}

extension JSONFields {
    /// The fields `Port` and `Ports` of a service. If several ports are given, the first result is the default one.
    var ports: (UInt32, [ServicePort]) {
        get throws(JSONError) {
            let port = try self.count("Port")
            let written = try self.objects("Ports", type: "structs.ServicePort") ?? []
            let ports = try written.map { fields throws(JSONError) in
                ServicePort(
                    name: try fields.string("Name"), port: try fields.count("Port"),
                    isDefault: try fields.bool("Default"))
            }
            let settled = ServicePort.settled(ports)
            return (port == 0 ? settled.first(where: \.isDefault)?.port ?? 0 : port, settled)
        }
    }
}

extension Locality {
    /// The field `Locality` of a service. Nil when it is missing.
    init?(_ fields: JSONFields) throws(JSONError) {
        guard let locality = try fields.object("Locality", type: "structs.Locality") else { return nil }
        self.init(region: try locality.string("Region"), zone: try locality.string("Zone"))
    }
}
