import JSON
import Units

/// A service definition, from `PUT /v1/agent/service/register` or a configuration file (Consul's API documentation,
/// "Service - Agent HTTP API"). `validate()` in the module `LocalAgent` contains the rules for both.
public struct ServiceDefinition: APIDefinition {
    /// "" means the same as `name`. See `effectiveID`.
    public var id = ""
    public var name = ""
    public var kind = ""
    public var tags: [String] = []
    /// With several ports, the default one.
    public var port: UInt32 = 0
    /// Empty if the service has at most one port.
    public var ports: [ServicePort] = []
    /// "" means the node's address.
    public var address = ""
    public var socketPath = ""
    public var taggedAddresses: [String: TaggedAddress] = [:]
    public var meta: [String: String] = [:]
    public var enableTagOverride = false
    public var weightPassing: UInt32 = 1
    public var weightWarning: UInt32 = 1
    /// The inline `Check` and `Checks`, in the order of the definition. The registration fills in missing ids and
    /// names: `service:<id>`, or `service:<id>:<n>` counted from 1 if there are several.
    public var checks: [CheckDefinition] = []
    /// Used to sync this service instead of the agent's own token. "" if there is none.
    public var token = ""
    /// The `Proxy` block as canonical JSON. Empty if there is none.
    public var proxyJSON: [UInt8] = []
    /// The `Connect` block without `SidecarService`, as canonical JSON. Empty if there is none.
    public var connectJSON: [UInt8] = []
    /// Nil means the agent's own locality.
    public var locality: Locality?
    /// The decoded `Connect.SidecarService`, without defaults. At most one.
    public var sidecar: [ServiceDefinition] = []

    public struct TaggedAddress: Sendable, Equatable, Codable {
        public var address: String
        public var port: UInt32
        public init(address: String, port: UInt32) {
            self.address = address
            self.port = port
        }
    }

    public init() {}

    public var effectiveID: String { self.id.isEmpty ? self.name : self.id }

    /// `checks` with their default ids and names, and with this service.
    public var inlineChecks: [CheckDefinition] {
        let id = self.effectiveID
        return self.checks.enumerated().map { position, written in
            var check = written
            if check.id.isEmpty {
                check.id = self.checks.count == 1 ? "service:\(id)" : "service:\(id):\(position + 1)"
            }
            if check.name.isEmpty { check.name = "Service '\(self.name)' check" }
            if check.token.isEmpty { check.token = self.token }
            check.serviceID = id
            return check
        }
    }
}

extension ServiceDefinition {
    /// `checks` and `sidecar` are not stored, because they are registrations with rows of their own.
    public static let fields: [DefinitionField<Self>] = [
        .text("ID", "id", \.id, default: "the name", "must be unique on the agent"),
        .text("Name", "name", \.name, "required"),
        .text("Kind", "kind", \.kind, "`connect-proxy` and the like"),
        .texts("Tags", "tags", \.tags, "tags of the instance"),
        .count("Port", "port", \.port, "port of the instance"),
        .init(
            "Ports", "ports", .objects("port"),
            "several ports, instead of `port`: `name`, `port`, and `default` for one of them",
            stored: [.init("ports", \.ports)]
        ) { service, json throws(JSONError) in (service.port, service.ports) = try json.fields.ports },
        .text("Address", "address", \.address, default: "the node's", "address of the instance"),
        .text("SocketPath", "socket_path", \.socketPath, "Unix socket, instead of a port"),
        .init("Meta", "meta", .textMap, "metadata; up to 64 pairs", stored: [.init("meta", \.meta)]) {
            service, json throws(JSONError) in service.meta = try json.fields.stringMap("Meta")
        },
        .flag(
            "EnableTagOverride", "enable_tag_override", \.enableTagOverride,
            "tags that are changed in the catalog stay; the agent does not reset them"),
        .text("Token", "token", \.token, "token for this service's writes to the catalog"),
        .init(
            "TaggedAddresses", "tagged_addresses", .objectMap("address"),
            "further addresses: `address` and `port` by name, such as `lan` and `wan`",
            stored: [.init("tagged_addresses", \.taggedAddresses)], read: readTaggedAddresses),
        .init(
            "Weights", "weights", .object("weights"), default: "1 and 1",
            "`passing` and `warning`: weights in SRV records",
            stored: [.init("weight_passing", \.weightPassing), .init("weight_warning", \.weightWarning)],
            read: readWeights),
        .init("Check", "check", .objects("check"), "checks of the service", stored: [], read: readCheck),
        .init("Checks", "checks", .objects("check"), "the same", stored: [], read: readChecks),
        .init(
            "Locality", "locality", .object("locality"), default: "the agent's", "`region` and `zone`",
            stored: [.init("locality", \.locality)]
        ) { service, json throws(JSONError) in service.locality = try Locality(json.fields) },
        .init(
            "Proxy", "proxy", .object(ProxyBlock.goType), "configuration of a proxy, with its upstreams",
            stored: [.init("proxy", \.proxyJSON)], read: readProxy),
        .init(
            "Connect", "connect", .object("connect"),
            "`sidecar_service`: a sidecar for this service; `native`: the service speaks mutual TLS itself",
            stored: [.init("connect", \.connectJSON)], read: readConnect),
    ]

    private static func readTaggedAddresses(_ service: inout Self, _ json: DefinitionDecoder) throws(JSONError) {
        for entry in try json.fields.entries("TaggedAddresses", type: "map[string]structs.ServiceAddress") {
            let address = try JSONFields(entry.value, type: "structs.ServiceAddress", snake: true)
            service.taggedAddresses[entry.name] = .init(
                address: try address.string("Address"), port: try address.count("Port"))
        }
    }

    private static func readWeights(_ service: inout Self, _ json: DefinitionDecoder) throws(JSONError) {
        guard let weights = try json.fields.object("Weights", type: "structs.Weights") else { return }
        service.weightPassing = try weights.count("Passing", default: json.weight)
        service.weightWarning = try weights.count("Warning", default: json.weight)
    }

    private static func readCheck(_ service: inout Self, _ json: DefinitionDecoder) throws(JSONError) {
        guard let written = try json.fields.object("Check", type: "structs.CheckType") else { return }
        let isBelowZero = [written["TTL"], written["Interval"]].contains { value in
            switch value {
            case .string(let text), .number(let text): text.hasPrefix("-")
            case nil, .null, .bool, .array, .object: false
            }
        }
        let check = try DefinitionDecoder(written).read(CheckDefinition.self)
        // An empty object here means no check. In a list it is a check without any required field.
        if isBelowZero || check != CheckDefinition() { service.checks.append(check) }
    }

    private static func readChecks(_ service: inout Self, _ json: DefinitionDecoder) throws(JSONError) {
        for written in try json.fields.objects("Checks", type: "structs.CheckType") ?? [] {
            service.checks.append(try DefinitionDecoder(written).read(CheckDefinition.self))
        }
    }

    private static func readProxy(_ service: inout Self, _ json: DefinitionDecoder) throws(JSONError) {
        guard let proxy = json.fields["Proxy"] else { return }
        service.proxyJSON = try CanonicalJSON.proxy(proxy, destinationType: "service")
    }

    private static func readConnect(_ service: inout Self, _ json: DefinitionDecoder) throws(JSONError) {
        guard let connect = json.fields["Connect"] else { return }
        service.connectJSON = try CanonicalJSON.connect(connect)
        let block = try JSONFields(connect, type: "structs.ServiceConnect", snake: true)
        guard let sidecar = try block.object("SidecarService", type: "structs.ServiceDefinition") else { return }
        service.sidecar = [try DefinitionDecoder(sidecar, weight: json.weight).read(Self.self)]
    }
}
