import FoundationEssentials
import Protocol
import Units

// Conversion between log messages and rows. Maps are sorted here, once.

extension Session {
    init(_ message: LogSessionCreate, at index: UInt64) throws(CommandFailure) {
        let behavior: SessionBehavior
        switch message.behavior {
        case .sessionRelease: behavior = .release
        case .sessionDelete: behavior = .delete
        case .UNRECOGNIZED(let value): throw .stop(.unknownCommand("session behavior \(value)", LogIndex(index)))
        }
        self.init(
            id: message.id, name: message.name, node: message.node, nodeChecks: message.nodeChecks,
            serviceChecks: message.serviceChecks, lockDelay: Nanoseconds(message.lockDelayNs), behavior: behavior,
            ttl: Nanoseconds(message.ttlNs), ttlText: message.ttlText, createIndex: index, modifyIndex: index)
    }
}

extension StringMap {
    /// The form that log messages use.
    public var dictionary: [String: String] {
        Dictionary(self.pairs.map { ($0.key, $0.value) }, uniquingKeysWith: { $1 })
    }
}

extension Node {
    /// Indexes are left at 0.
    public init(_ message: LogNode) {
        self.init(
            id: message.id, name: message.name, address: message.address, datacenter: message.datacenter,
            taggedAddresses: StringMap(message.taggedAddresses), meta: StringMap(message.meta))
    }

    public var message: LogNode {
        var message = LogNode()
        message.id = self.id
        message.name = self.name
        message.address = self.address
        message.datacenter = self.datacenter
        message.taggedAddresses = self.taggedAddresses.dictionary
        message.meta = self.meta.dictionary
        return message
    }
}

extension ServiceInstance {
    /// Indexes are left at 0.
    public init(_ message: LogService, node: String) {
        self.init(
            node: node, id: message.id, name: message.name, kind: message.kind, tags: message.tags,
            address: message.address, port: message.port,
            taggedAddresses: message.taggedAddresses
                .map { TaggedServiceAddress(tag: $0.key, address: $0.value.address, port: $0.value.port) }
                .sorted { utf8Precedes($0.tag, $1.tag) },
            meta: StringMap(message.meta), weightPassing: message.weightPassing, weightWarning: message.weightWarning,
            enableTagOverride: message.enableTagOverride, socketPath: message.socketPath,
            proxyJSON: message.proxyJson.array, connect: ConnectBlock(message.connectJson.array))
    }

    public var message: LogService {
        var message = LogService()
        message.id = self.id
        message.name = self.name
        message.kind = self.kind
        message.tags = self.tags
        message.address = self.address
        message.port = self.port
        for tagged in self.taggedAddresses {
            var address = LogServiceAddress()
            address.address = tagged.address
            address.port = tagged.port
            message.taggedAddresses[tagged.tag] = address
        }
        message.meta = self.meta.dictionary
        message.weightPassing = self.weightPassing
        message.weightWarning = self.weightWarning
        message.enableTagOverride = self.enableTagOverride
        message.socketPath = self.socketPath
        message.proxyJson = self.proxyJSON.withUnsafeBytes { Data(copying: $0) }
        message.connectJson = self.connect.bytes.withUnsafeBytes { Data(copying: $0) }
        return message
    }
}

extension HealthCheck {
    /// Leaves the indexes at 0. A check without a status is critical. A check without an id uses its name as id.
    init(_ message: LogCheck, at index: UInt64) throws(CommandFailure) {
        var status = CheckStatus.critical
        if !message.status.isEmpty {
            guard let known = CheckStatus(rawValue: message.status) else {
                throw .invalid("Bad check status: \(quoted(message.status))")
            }
            status = known
        }
        self.init(
            node: message.node, id: message.id.isEmpty ? message.name : message.id, name: message.name, status: status,
            notes: message.notes, output: message.output, serviceID: message.serviceID,
            serviceName: message.serviceName, type: message.type, interval: message.interval,
            timeout: message.timeout, definitionJSON: message.definitionJson.array)
    }

    public var message: LogCheck {
        var message = LogCheck()
        message.node = self.node
        message.id = self.id
        message.name = self.name
        message.status = self.status.rawValue
        message.notes = self.notes
        message.output = self.output
        message.serviceID = self.serviceID
        message.serviceName = self.serviceName
        message.type = self.type
        message.interval = self.interval
        message.timeout = self.timeout
        message.definitionJson = self.storedDefinition.withUnsafeBytes { Data(copying: $0) }
        return message
    }
}

extension LogService {
    /// See `ServiceInstance.isByAgent`.
    public var isByAgent: Bool { ConnectBlock(self.connectJson.array).isByAgent }

    public func written(byAgent: Bool) -> LogService {
        var (row, block): (LogService, ConnectBlock) = (self, ConnectBlock(self.connectJson.array))
        block.isByAgent = byAgent
        row.connectJson = Data(block.bytes)
        return row
    }
}

extension LogCheck {
    /// See `ServiceInstance.isByAgent`.
    public var isByAgent: Bool { self.definitionJson.elementsEqual(ConnectBlock.agentOnly) }

    public func written(byAgent: Bool) -> LogCheck {
        var row: LogCheck = self
        if byAgent != self.isByAgent { row.definitionJson = byAgent ? Data(ConnectBlock.agentOnly) : Data() }
        return row
    }
}

extension KVEntry {
    /// Results of writes leave out the value.
    func message(withValue: Bool) -> LogKVPair {
        var message = LogKVPair()
        message.key = self.key.bytes.withUnsafeBytes { Data(copying: $0) }
        if withValue { message.value = self.value.withUnsafeBytes { Data(copying: $0) } }
        message.flags = self.flags
        message.lockIndex = self.lockIndex
        message.session = self.session
        message.createIndex = self.createIndex
        message.modifyIndex = self.modifyIndex
        return message
    }
}

private func indexes(_ create: UInt64, _ modify: UInt64) -> LogIndexes {
    var indexes = LogIndexes()
    indexes.create = create
    indexes.modify = modify
    return indexes
}

extension LogTxnRow {
    init(_ entry: KVEntry, withValue: Bool) {
        self.init()
        self.kind = .kv(entry.message(withValue: withValue))
    }

    init(_ node: Node) {
        self.init()
        var row = LogNodeRow()
        row.node = node.message
        row.indexes = indexes(node.createIndex, node.modifyIndex)
        self.kind = .node(row)
    }

    init(_ service: ServiceInstance) {
        self.init()
        var row = LogServiceRow()
        row.node = service.node
        row.service = service.message
        row.indexes = indexes(service.createIndex, service.modifyIndex)
        self.kind = .service(row)
    }

    init(_ check: HealthCheck) {
        self.init()
        var row = LogCheckRow()
        row.check = check.message
        row.indexes = indexes(check.createIndex, check.modifyIndex)
        self.kind = .check(row)
    }
}
