import APIModel
import FoundationEssentials
import LocalAgent
import NIOCore
import Protocol
import Registry
import Units

// Decodes nodes, services and checks in the bodies of catalog requests and transactions (see Consul's API
// documentation, "Catalog").
extension LogNode {
    /// Decodes a node. In transactions its metadata are in `Meta`, in registrations in `NodeMeta`.
    init(_ fields: JSONFields, metaName: String = "Meta", name: String = "Node", defaultDatacenter: String)
        throws(JSONError)
    {
        self.init()
        self.id = try fields.string("ID")
        self.name = try fields.string(name)
        self.address = try fields.string("Address")
        self.datacenter = try fields.string("Datacenter")
        if self.datacenter.isEmpty { self.datacenter = defaultDatacenter }
        self.taggedAddresses = try fields.stringMap("TaggedAddresses")
        self.meta = try fields.stringMap(metaName)
    }

    /// Programs send a node back as they have read it. With its `node_id` as the id, it would count as another node.
    mutating func takeOwnID(from registry: Registry?) {
        guard !self.id.isEmpty, let stored = registry?.node(named: self.name).value, let chosen = stored.chosenID,
            chosen == self.id.asciiLowercased
        else { return }
        self.id = stored.id
        self.meta[Node.chosenIDKey] = chosen
    }
}

extension LogService {
    public init(_ fields: JSONFields) throws(JSONError) {
        self.init()
        try fields.refuseEnterpriseFields(tellingWhy: true)
        self.id = try fields.string("ID")
        self.name = try fields.string("Service")
        self.kind = try fields.string("Kind")
        self.tags = try fields.strings("Tags")
        self.address = try fields.string("Address")
        let ports: [ServicePort]
        (self.port, ports) = try fields.ports
        if let problem = ServicePort.problem(in: ports, port: self.port) { throw JSONError(problem) }
        self.socketPath = try fields.string("SocketPath")
        self.meta = try fields.stringMap("Meta")
        self.enableTagOverride = try fields.bool("EnableTagOverride")
        for entry in try fields.entries("TaggedAddresses", type: "map[string]structs.ServiceAddress") {
            let address = try JSONFields(entry.value, type: "structs.ServiceAddress")
            var tagged = LogServiceAddress()
            tagged.address = try address.string("Address")
            tagged.port = try address.count("Port")
            self.taggedAddresses[entry.name] = tagged
        }
        (self.weightPassing, self.weightWarning) = try Self.weights(fields)
        if let proxy = fields["Proxy"] { self.proxyJson = .init(try CanonicalJSON.proxy(proxy)) }
        let connect = try fields["Connect"].map { json throws(JSONError) in try CanonicalJSON.connect(json) } ?? []
        let block = ConnectBlock(
            connect: connect, locality: try Locality(fields)?.json ?? [], ports: ServicePort.json(ports))
        self.connectJson = .init(block.bytes)
    }
}

extension LogService {
    /// Invalid weights count as missing ones.
    private static func weights(_ fields: JSONFields) throws(JSONError) -> (passing: UInt32, warning: UInt32) {
        guard let weights = try fields.object("Weights", type: "structs.Weights") else { return (1, 1) }
        for name in ["Passing", "Warning"] {
            if case .number(let text)? = weights[name], text.hasPrefix("-") { return (1, 1) }
        }
        let (passing, warning) = (try weights.count("Passing"), try weights.count("Warning"))
        return (1...65_535).contains(passing) && warning <= 65_535 ? (passing, warning) : (1, 1)
    }
}

extension LogCheck {
    public init(_ fields: JSONFields) throws(JSONError) {
        self.init()
        try fields.refuseEnterpriseFields(tellingWhy: true)
        self.node = try fields.string("Node")
        self.id = try fields.string("CheckID")
        self.name = try fields.string("Name")
        self.status = try fields.string("Status")
        self.notes = try fields.string("Notes")
        self.output = try fields.string("Output")
        self.serviceID = try fields.string("ServiceID")
        self.serviceName = try fields.string("ServiceName")
        self.type = try fields.string("Type")
        self.interval = try fields.string("Interval")
        self.timeout = try fields.string("Timeout")
        if self.id.isEmpty { self.id = self.name }
        if let definition = fields["Definition"] {
            self.definitionJson = .init(try CanonicalJSON.definition(definition))
            if self.type.isEmpty { self.type = try DefinitionDecoder.type(ofCatalogDefinition: definition) }
        }
        self = self.written(byAgent: false)
        // Responses show an empty definition like none. With none, an agent of 0.6.0 would take this check for one of its own.
        if self.definitionJson.isEmpty, !self.type.isEmpty, !self.interval.isEmpty, !self.timeout.isEmpty {
            self.definitionJson = .init(Array("{}".utf8))
        }
    }
}

extension JSONFields {
    /// A row of a peer must not be taken for this cluster's row of the same name.
    func refusePeer() throws(JSONError) {
        if try self.string("PeerName").isEmpty { return }
        throw JSONError("PeerName: only a peer changes its rows. Leave it out to mean those of this cluster")
    }
}
