import ClusterAPI
import ConsulRecords
import HTTPAPI
import JSON
import Protocol
import Registry
import RestorePreview
import Units

/// A node of Consul's catalog, in Serai's rows.
public struct ConsulNode: Sendable, Equatable {
    public var row: Node
    /// The services, by their ids in lower case. The service `consul` is not among them.
    public var services: [ByteKey: ServiceInstance] = [:]
    /// The checks, by their ids in lower case. `serfHealth` is among them.
    public var checks: [ByteKey: HealthCheck] = [:]
    public var isServer: Bool = false

    /// The status of a moved node's lease. Consul would remove a node with `serfHealth` that is not in its gossip.
    public static let leaseCheckID: String = "seraiHealth"

    public static func key(_ name: String) -> ByteKey { ByteKey(name.asciiLowercased) }

    /// Nil for a node without an agent.
    public var gossipCheck: HealthCheck? { self.checks[Self.key(Registry.agentCheckID)] }

    /// The row for Serai's catalog. An agent without `node:write` can't store its metadata, but Serai's must be let in.
    public var markedRow: Node {
        guard self.gossipCheck != nil, self.row.meta[Registry.markOfAgents] == nil else { return self.row }
        var row: Node = self.row
        row.meta = StringMap(row.meta.dictionary.merging([Registry.markOfAgents: ""]) { $1 })
        return row
    }

    /// The checks whose service is there, with its present name and tags. Sorted by id.
    public var usableChecks: [HealthCheck] {
        self.checks.sorted { $0.key < $1.key }.compactMap { _, check in
            var check: HealthCheck = check
            let service: ServiceInstance? = self.services[Self.key(check.serviceID)]
            (check.node, check.serviceName, check.serviceTags) = (
                self.row.name, service?.name ?? "", service?.tags ?? []
            )
            return check.serviceID.isEmpty || service != nil ? check : nil
        }
    }
}

/// Consul's nodes with their services and checks.
public struct ConsulCatalog: Sendable {
    /// The nodes, by `ConsulNode.key` of their names. Of two spellings, the later one counts.
    public private(set) var nodes: [ByteKey: ConsulNode] = [:]
    public private(set) var leftOut: [ImportReport.Note] = []

    public init() {}

    /// Reads the catalog from the answer of `/v1/internal/ui/nodes`.
    public init(nodes: [JSONValue]) {
        for node in nodes {
            guard let key = self.add(node: node, meta: "Meta") else { continue }
            for service in node[field: "Services"].elements { self.add(service: service, on: key) }
            for check in node[field: "Checks"].elements { self.add(check: check, on: key) }
        }
    }

    /// A record of a backup: the node, with at most one service or check.
    mutating func add(registration record: JSONValue) {
        let (service, check): (JSONValue, JSONValue) = (record[field: "Service"], record[field: "Check"])
        let known: ByteKey = ConsulNode.key(record.text("Node"))
        let isRepeated: Bool = !(service.isNull && check.isNull)
        if isRepeated, !record.text("PeerName").isEmpty || !record.isInDefaultScope(["Partition"]) { return }
        guard let key = isRepeated && self.nodes[known] != nil ? known : self.add(node: record, meta: "NodeMeta")
        else {
            return
        }
        if !service.isNull { self.add(service: service, on: key) }
        if !check.isNull { self.add(check: check, on: key) }
    }

    private mutating func add(node: JSONValue, meta: String) -> ByteKey? {
        let name: String = node.text("Node")
        guard !name.isEmpty, node.text("PeerName").isEmpty, node.isInDefaultScope(["Partition"]) else {
            self.leftOut.add("Nodes of peers and of other partitions, with their services", name)
            return nil
        }
        let row: Node = .init(
            id: node.text("ID"), name: name, address: node.text("Address"), datacenter: node.text("Datacenter"),
            taggedAddresses: StringMap(node.textMap("TaggedAddresses")), meta: StringMap(node.textMap(meta)),
            createIndex: node.number("CreateIndex"), modifyIndex: node.number("ModifyIndex"))
        let key: ByteKey = ConsulNode.key(name)
        self.nodes[key, default: ConsulNode(row: row)].row = row
        return key
    }

    private mutating func add(service json: JSONValue, on key: ByteKey) {
        guard let node = self.nodes[key]?.row.name else { return }
        if json.text("Service") == "consul" {
            self.nodes[key]?.isServer = true
            return
        }
        do throws(JSONError) {
            guard json.isInDefaultScope() else { throw JSONError("it is in another namespace") }
            var row: ServiceInstance = .init(
                try LogService(JSONFields(json.withoutEmptyFields, type: "service")), node: node)
            if row.name.isEmpty { throw JSONError("it has no name") }
            if row.id.isEmpty { row.id = row.name }
            (row.createIndex, row.modifyIndex) = (json.number("CreateIndex"), json.number("ModifyIndex"))
            self.nodes[key]?.services[ConsulNode.key(row.id)] = row
        } catch {
            self.leftOut.add("Services: \(error.text)", "\(node)/\(json.text("ID"))")
        }
    }

    private mutating func add(check json: JSONValue, on key: ByteKey) {
        guard let node = self.nodes[key]?.row.name else { return }
        do throws(JSONError) {
            guard json.isInDefaultScope() else { throw JSONError("it is in another namespace") }
            var fields: [String: JSONValue] = json.withoutEmptyFields.fields
            // The API shows durations as text. It takes the other three as numbers, too.
            if let definition = fields["Definition"], definition.number("TTL") > 0 {
                let life: JSONValue = .string(GoDuration.format(Nanoseconds(definition.number("TTL"))))
                fields["Definition"] = JSONValue(definition.fields.merging(["TTL": life]) { $1 })
            }
            let check: LogCheck = try LogCheck(JSONFields(JSONValue(fields), type: "check"))
            if check.id.isEmpty { throw JSONError("it has no id") }
            self.nodes[key]?.checks[ConsulNode.key(check.id)] = HealthCheck(
                node: node, id: check.id, name: check.name, status: CheckStatus(rawValue: check.status) ?? .critical,
                notes: check.notes, output: check.output, serviceID: check.serviceID, type: check.type,
                interval: check.interval, timeout: check.timeout, definitionJSON: Array(check.definitionJson),
                createIndex: json.number("CreateIndex"), modifyIndex: json.number("ModifyIndex"))
        } catch {
            self.leftOut.add("Checks: \(error.text)", "\(node)/\(json.text("CheckID"))")
        }
    }
}
