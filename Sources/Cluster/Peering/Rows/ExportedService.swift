import JSON
import Units

/// All that a peer learns about one service. Nothing crosses that has no field here. Readers ignore unknown fields.
public struct ExportedService: Sendable, Equatable {
    struct Endpoint: Sendable, Equatable {
        var address: String
        var port: UInt16
        /// A status for instances and gateways, the tag for tagged addresses, and the name for ports.
        var label: String
    }

    struct Instance: Sendable, Equatable {
        var node: String
        var nodeAddress: String
        var datacenter: String
        var nodeAddresses: [String: String]
        var nodeMeta: [String: String]
        var id: String
        /// The service's name in the case of the registration.
        var name: String
        var endpoint: Endpoint
        var tags: [String]
        var meta: [String: String]
        var addresses: [Endpoint]
        var weightPassing: UInt16
        var weightWarning: UInt16
        var ports: [Endpoint]
        /// The name of one of `ports`.
        var defaultPort: String
    }

    /// In lower case. The name "" has only the mesh gateways.
    public var name: String
    var instances: [Instance] = []
    /// The ways to the service's sidecars.
    var gateways: [Endpoint] = []
    var `protocol`: String = ""

    static let nameBytesMax: Int = 256
    static let gatewaysMax: Int = 64
    static let bytesMax: Int = 2 << 20

    var rowCount: Int { self.instances.count + self.gateways.count }
}

// One line of JSON. Equal values have equal bytes.
extension ExportedService {
    public init(line: [UInt8]) throws(JSONError) {
        let fields: JSONFields = try Self.fields(line)
        let name: String = try fields.string("Name")
        self.init(name: name, gateways: try fields.endpoints("Gateways"), protocol: try fields.string("Protocol"))
        self.instances = try (fields.objects("Instances", type: "Instance") ?? []).map(Instance.init)
        guard self.gateways.count <= Self.gatewaysMax else {
            throw JSONError("there are more than \(Self.gatewaysMax) mesh gateways")
        }
        guard name.utf8.count <= Self.nameBytesMax, name == name.asciiLowercased, self.protocol.utf8.count <= 16,
            self.instances.allSatisfy({
                !name.isEmpty && !$0.node.isEmpty && !$0.id.isEmpty
                    && $0.name.asciiLowercased.utf8.elementsEqual(name.utf8)
            })
        else { throw JSONError("a service or an instance has an invalid name") }
    }

    static func fields(_ line: [UInt8]) throws(JSONError) -> JSONFields {
        guard line.count <= Self.bytesMax else { throw JSONError("a service has more than 2 MiB") }
        let value: JSONValue = try JSONValue.parseWhole(line, maximumDepth: 8)
        guard value.objectCount <= JSONLimit.objects else { throw JSONError("a service has too many objects") }
        return try JSONFields(value, type: "Export")
    }

    /// Nil if a reader would refuse it for its size.
    public var line: [UInt8]? {
        let value: JSONValue = .sparse([
            "Name": .string(self.name), "Protocol": .string(self.protocol),
            "Instances": .array(self.instances.map(\.json)), "Gateways": .array(self.gateways.map(\.json)),
        ])
        guard self.name.utf8.count <= Self.nameBytesMax, value.objectCount <= JSONLimit.objects else { return nil }
        let line: [UInt8] = value.encoded()
        return line.count <= Self.bytesMax ? line : nil
    }
}

extension ExportedService.Endpoint {
    fileprivate init(_ fields: JSONFields) throws(JSONError) {
        self.init(
            address: try fields.string("Address"), port: UInt16(clamping: try fields.count("Port")),
            label: try fields.string("Label"))
    }

    fileprivate var json: JSONValue {
        .sparse(["Address": .string(self.address), "Port": .number(String(self.port)), "Label": .string(self.label)])
    }
}

extension ExportedService.Instance {
    fileprivate init(_ fields: JSONFields) throws(JSONError) {
        self.init(
            node: try fields.string("Node"), nodeAddress: try fields.string("NodeAddress"),
            datacenter: try fields.string("Datacenter"), nodeAddresses: try fields.stringMap("NodeAddresses"),
            nodeMeta: try fields.stringMap("NodeMeta"), id: try fields.string("ID"), name: try fields.string("Name"),
            endpoint: try ExportedService.Endpoint(fields.object("At", type: "Endpoint") ?? JSONFields([])),
            tags: try fields.strings("Tags"), meta: try fields.stringMap("Meta"),
            addresses: try fields.endpoints("Addresses"), weightPassing: UInt16(clamping: try fields.count("Passing")),
            weightWarning: UInt16(clamping: try fields.count("Warning")), ports: try fields.endpoints("Ports"),
            defaultPort: try fields.string("DefaultPort"))
    }

    fileprivate var json: JSONValue {
        .sparse([
            "Node": .string(self.node), "NodeAddress": .string(self.nodeAddress),
            "Datacenter": .string(self.datacenter),
            "NodeAddresses": .texts(self.nodeAddresses), "NodeMeta": .texts(self.nodeMeta), "ID": .string(self.id),
            "Name": .string(self.name), "At": self.endpoint.json, "Tags": .array(self.tags.map(JSONValue.string)),
            "Meta": .texts(self.meta), "Addresses": .array(self.addresses.map(\.json)),
            "Passing": .number(String(self.weightPassing)), "Warning": .number(String(self.weightWarning)),
            "Ports": .array(self.ports.map(\.json)), "DefaultPort": .string(self.defaultPort),
        ])
    }
}

extension JSONFields {
    fileprivate func endpoints(_ name: String) throws(JSONError) -> [ExportedService.Endpoint] {
        try (self.objects(name, type: "Endpoint") ?? []).map(ExportedService.Endpoint.init)
    }
}

extension JSONValue {
    fileprivate static func texts(_ texts: [String: String]) -> JSONValue {
        JSONValue(texts.mapValues(JSONValue.string))
    }

    /// An object without its empty fields.
    static func sparse(_ fields: KeyValuePairs<String, JSONValue>) -> JSONValue {
        let empty: [JSONValue] = [.string(""), .array([]), .object([])]
        return .object(fields.filter { !empty.contains($0.value) }.map { Field(name: $0.key, value: $0.value) })
    }
}
