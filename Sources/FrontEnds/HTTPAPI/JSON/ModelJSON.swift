import APIModel
import Registry
import Units

// Encodes the rows of responses with Go's field names and order (see Consul's API documentation, "Catalog", "Health",
// "KV" and "Session").
extension JSONWriter {
    mutating func kvEntry(_ entry: KVEntry) {
        self.kvEntry(
            key: entry.key.bytes, value: entry.value, flags: entry.flags, lockIndex: entry.lockIndex,
            session: entry.session, createIndex: entry.createIndex, modifyIndex: entry.modifyIndex)
    }

    mutating func kvEntry(
        key: [UInt8], value: some Collection<UInt8>, flags: UInt64, lockIndex: UInt64, session: String,
        createIndex: UInt64, modifyIndex: UInt64
    ) {
        self.object { writer in
            writer.field("LockIndex", lockIndex)
            writer.field("Key") { $0.string(bytes: key) }
            writer.field("Flags", flags)
            writer.field("Value") { $0.base64(value) }
            writer.optionalField("Session", session)
            writer.indexes(createIndex, modifyIndex)
        }
    }

    public mutating func indexes(_ create: UInt64, _ modify: UInt64) {
        self.field("CreateIndex", create)
        self.field("ModifyIndex", modify)
    }

    public mutating func session(_ session: Session) {
        self.object { writer in
            writer.field("ID", session.id)
            writer.field("Name", session.name)
            writer.field("Node", session.node)
            writer.field("LockDelay", session.lockDelay.rawValue)
            writer.field("Behavior", session.behavior == .delete ? "delete" : "release")
            writer.field("TTL", session.ttlText)
            writer.field("NodeChecks", session.nodeChecks)
            writer.key("ServiceChecks")
            if session.serviceChecks.isEmpty {
                writer.null()
            } else {
                writer.array(session.serviceChecks) { writer, id in
                    writer.object {
                        $0.field("ID", id)
                        $0.field("Namespace", "")
                    }
                }
            }
            writer.indexes(session.createIndex, session.modifyIndex)
        }
    }

    /// Writes `null` for an empty map, like Go for a nil map.
    public mutating func map(_ map: StringMap) {
        if map.isEmpty { self.null() } else { self.mapOrEmpty(map) }
    }

    public mutating func mapOrEmpty(_ map: StringMap) {
        self.object { writer in
            for pair in map.pairs {
                writer.key(text: pair.key)
                writer.string(pair.value)
            }
        }
    }

    public mutating func node(_ node: Node, in named: NamedDefaults = .init(), peer: String = "") {
        self.object { writer in
            writer.nodeFields(node, metaName: "Meta")
            if named.partition { writer.field("Partition", "default") }
            if !peer.isEmpty { writer.field("PeerName", peer) }
            writer.indexes(node.createIndex, node.modifyIndex)
        }
    }

    mutating func nodeFields(_ node: Node, metaName: StaticString) {
        self.field("ID", node.shownID)
        self.field("Node", node.name)
        self.field("Address", node.address)
        self.field("Datacenter", node.datacenter)
        self.field("TaggedAddresses") { $0.map(node.taggedAddresses) }
        self.field(metaName) { $0.map(node.meta) }
    }

    /// Writes `null` for an empty list, like Go for a nil slice.
    public mutating func stringsOrNull(_ texts: [String]) {
        if texts.isEmpty { self.null() } else { self.strings(texts) }
    }

    /// Writes a service in the response for a node or for health.
    /// - Parameter noTagsAreNull: true to write `null` for no tags, false for an empty list.
    public mutating func service(_ service: ServiceInstance, noTagsAreNull: Bool = false, peer: String = "") {
        self.object { writer in
            writer.optionalField("Kind", service.kind)
            writer.field("ID", service.id)
            writer.field("Service", service.name)
            writer.key("Tags")
            if noTagsAreNull { writer.stringsOrNull(service.tags) } else { writer.strings(service.tags) }
            writer.field("Address", service.address)
            if !service.taggedAddresses.isEmpty {
                writer.field("TaggedAddresses") { $0.taggedAddresses(service.taggedAddresses) }
            }
            writer.field("Meta") { $0.map(service.meta) }
            writer.field("Port", UInt64(service.port))
            writer.ports(of: service, name: "Ports")
            writer.optionalField("SocketPath", service.socketPath)
            writer.field("Weights") { $0.weights(service.weightPassing, service.weightWarning) }
            writer.field("EnableTagOverride", service.enableTagOverride)
            writer.field("Proxy") { $0.proxy(service.proxyJSON) }
            writer.connect(of: service, name: "Connect", localityName: "Locality")
            if !peer.isEmpty { writer.field("PeerName", peer) }
            writer.indexes(service.createIndex, service.modifyIndex)
        }
    }

    public mutating func weights(_ passing: UInt32, _ warning: UInt32) {
        self.object { writer in
            writer.field("Passing", UInt64(passing))
            writer.field("Warning", UInt64(warning))
        }
    }

    public mutating func proxy(_ json: [UInt8]) {
        self.raw(json: json.isEmpty ? emptyProxy : json)
    }

    public mutating func ports(of service: ServiceInstance, name: StaticString) {
        if service.portsJSON.isEmpty { return }
        self.field(name) { $0.raw(json: service.portsJSON) }
    }

    mutating func connect(of service: ServiceInstance, name: StaticString, localityName: StaticString) {
        self.field(name) { $0.raw(json: service.connectJSON.isEmpty ? noFields : service.connectJSON) }
        if service.localityJSON.isEmpty { return }
        self.field(localityName) { $0.raw(json: service.localityJSON) }
    }

    public mutating func taggedAddresses(_ addresses: [TaggedServiceAddress]) {
        self.object { writer in
            for address in addresses {
                writer.key(text: address.tag)
                writer.object {
                    $0.field("Address", address.address)
                    $0.field("Port", UInt64(address.port))
                }
            }
        }
    }

    /// Writes an instance for `/v1/catalog/service/:name`, with all fields in one object.
    mutating func catalogInstance(_ instance: CatalogInstance, in named: NamedDefaults = .init(), peer: String = "") {
        let service = instance.service
        self.object { writer in
            writer.nodeFields(instance.node, metaName: "NodeMeta")
            writer.field("ServiceKind", service.kind)
            writer.field("ServiceID", service.id)
            writer.field("ServiceName", service.name)
            writer.field("ServiceTags", service.tags)
            writer.field("ServiceAddress", service.address)
            if !service.taggedAddresses.isEmpty {
                writer.field("ServiceTaggedAddresses") { $0.taggedAddresses(service.taggedAddresses) }
            }
            writer.field("ServiceWeights") { $0.weights(service.weightPassing, service.weightWarning) }
            writer.field("ServiceMeta") { $0.mapOrEmpty(service.meta) }
            writer.field("ServicePort", UInt64(service.port))
            writer.ports(of: service, name: "ServicePorts")
            writer.optionalField("ServiceSocketPath", service.socketPath)
            writer.field("ServiceEnableTagOverride", service.enableTagOverride)
            writer.field("ServiceProxy") { $0.proxy(service.proxyJSON) }
            writer.connect(of: service, name: "ServiceConnect", localityName: "ServiceLocality")
            if !peer.isEmpty { writer.field("PeerName", peer) }
            writer.defaults(named)
            writer.indexes(service.createIndex, service.modifyIndex)
        }
    }

    /// Writes an instance for `/v1/health/service/:name`, with its node and the checks of both.
    /// - Parameter noneAreNull: true to write `null` for missing tags and checks, false for empty lists.
    public mutating func instance(_ instance: ServiceHealth, noneAreNull: Bool = false, peer: String = "") {
        self.object { writer in
            writer.field("Node") { $0.node(instance.node, peer: peer) }
            writer.field("Service") { $0.service(instance.service, noTagsAreNull: noneAreNull, peer: peer) }
            writer.key("Checks")
            if noneAreNull && instance.checks.isEmpty { return writer.null() }
            writer.array(instance.checks) { $0.check($1, noTagsAreNull: noneAreNull, peer: peer) }
        }
    }

    public mutating func check(
        _ check: HealthCheck, noTagsAreNull: Bool = false, peer: String = "", exposedPort: Int = 0
    ) {
        self.object { writer in
            writer.field("Node", check.node)
            writer.field("CheckID", check.id)
            writer.field("Name", check.name)
            writer.field("Status", check.status.rawValue)
            writer.field("Notes", check.notes)
            writer.field("Output", check.output)
            writer.field("ServiceID", check.serviceID)
            writer.field("ServiceName", check.serviceName)
            writer.key("ServiceTags")
            if noTagsAreNull { writer.stringsOrNull(check.serviceTags) } else { writer.strings(check.serviceTags) }
            writer.field("Type", check.type)
            writer.field("Interval", check.interval)
            writer.field("Timeout", check.timeout)
            writer.field("ExposedPort", exposedPort)
            if !peer.isEmpty { writer.field("PeerName", peer) }
            writer.key("Definition")
            writer.raw(json: check.definitionJSON.isEmpty ? noFields : check.definitionJSON)
            writer.indexes(check.createIndex, check.modifyIndex)
        }
    }

    public mutating func checks(_ checks: [HealthCheck], peer: String = "") {
        self.array(checks) { $0.check($1, peer: peer) }
    }
}

private let noFields = Array("{}".utf8)
private let emptyProxy = ProxyBlock().json.encoded()
