import JSON
import Units

/// An instance on the sync's node, with its check.
public struct SyncedInstance: Sendable, Equatable {
    public static let namespaceKey: String = "external-k8s-ns"

    /// `SERVICE_NAMESPACE_ADDRESS_PORT` in lower case. Names in Kubernetes have no underscore.
    public var id: String = ""
    public var name: String
    public var address: String = ""
    public var port: Int = 0
    public var tags: [String] = []
    public var meta: [String: String] = [:]
    public var weight: Int = 1
    /// Nil if the check is missing, or has a status that the sync never writes.
    public var isReady: Bool?
    /// The row has fields that the sync never writes, or a write had no answer.
    var isDoubtful: Bool = false

    init(name: String) { self.name = name }

    init(row: JSONValue) {
        let fields: [String: JSONValue] = row.fields
        self.id = fields["ID"]?.text?.asciiLowercased ?? ""
        self.name = fields["Service"]?.text ?? ""
        self.address = fields["Address"]?.text ?? ""
        self.port = Int(fields["Port"]?.integer ?? 0)
        self.tags = fields["Tags"]?.elements.compactMap(\.text) ?? []
        self.meta = fields["Meta"]?.texts ?? [:]
        self.weight = Int(fields["Weights"]?["Passing"].integer ?? 1)
        let isMeshed: Bool = fields["Kind"]?.text?.isEmpty == false || fields["Connect"]?["Native"].flag == true
        self.isDoubtful = isMeshed || fields["TaggedAddresses"]?.fields.isEmpty == false
    }

    /// The key of the Service that has an instance with this id. Empty for an id of another form.
    static func owner(of id: String) -> String {
        let parts: [Substring] = id.split(separator: "_", maxSplits: 2)
        return parts.count == 3 ? "\(parts[1])/\(parts[0])" : ""
    }
}

/// The catalog's rows on the sync's node. It takes one row at a time, because a whole list is large as a `JSONValue`.
public struct SyncedRows: Sendable {
    /// By the key of the Service, and by id.
    var instances: [String: [String: SyncedInstance]] = [:]
    var strayChecks: [String] = []

    public init() {}

    public mutating func add(service row: JSONValue) {
        let instance = SyncedInstance(row: row)
        self.instances[SyncedInstance.owner(of: instance.id), default: [:]][instance.id] = instance
    }

    /// Add the services first.
    public mutating func add(check row: JSONValue) {
        let id: String = row["CheckID"].text?.asciiLowercased ?? ""
        let service: String = row["ServiceID"].text?.asciiLowercased ?? ""
        guard !service.isEmpty, id == PodInstance.checkID(of: service) else { return self.strayChecks.append(id) }
        guard let status = row["Status"].text, status == "passing" || status == "critical" else { return }
        self.instances[SyncedInstance.owner(of: service)]?[service]?.isReady = status == "passing"
    }

    mutating func set(_ instance: SyncedInstance?, id: String) {
        let owner: String = SyncedInstance.owner(of: id)
        self.instances[owner, default: [:]][id] = instance
        if self.instances[owner]?.isEmpty == true { self.instances[owner] = nil }
    }
}

/// One difference between Kubernetes and the catalog.
public enum SyncWrite: Sendable, Equatable {
    case register(SyncedInstance)
    case setCheck(SyncedInstance)
    case remove(SyncedInstance)
    case removeCheck(id: String)

    /// Checks come first, because they are urgent. Removals come last, so that a service is never empty in between.
    static func difference(from stored: [String: SyncedInstance], to wanted: [String: SyncedInstance]) -> [SyncWrite] {
        var (checks, others): ([SyncWrite], [SyncWrite]) = ([], [])
        for (id, instance) in wanted.filter({ stored[$0.key] != $0.value }).sorted(by: { $0.key < $1.key }) {
            var old: SyncedInstance? = stored[id]
            old?.isReady = instance.isReady
            if old == instance { checks.append(.setCheck(instance)) } else { others.append(.register(instance)) }
        }
        for (_, instance) in stored.filter({ wanted[$0.key] == nil }).sorted(by: { $0.key < $1.key }) {
            others.append(.remove(instance))
        }
        return checks + others
    }

    var instance: SyncedInstance? {
        switch self {
        case .register(let instance), .setCheck(let instance), .remove(let instance): instance
        case .removeCheck: nil
        }
    }

    var owner: String { SyncedInstance.owner(of: self.instance?.id ?? "") }

    /// One or two operations of `/v1/txn`.
    public func operations(on node: String) -> [JSONValue] {
        func operation(_ verb: String, _ kind: String, _ row: JSONValue) -> JSONValue {
            var fields: [String: JSONValue] = ["Verb": .string(verb), kind: row]
            if kind == "Service" { fields["Node"] = .string(node) }
            return JSONValue([kind: JSONValue(fields)])
        }
        switch self {
        case .register(let instance):
            let row: [String: JSONValue] = [
                "ID": .string(instance.id), "Service": .string(instance.name), "Address": .string(instance.address),
                "Port": JSONValue(integer: instance.port), "Tags": .array(instance.tags.map(JSONValue.string)),
                "Meta": JSONValue(texts: instance.meta),
                "Weights": JSONValue(["Passing": JSONValue(integer: instance.weight), "Warning": JSONValue(integer: 1)]
                ),
            ]
            return [operation("set", "Service", JSONValue(row))] + Self.setCheck(instance).operations(on: node)
        case .setCheck(let instance):
            let isReady: Bool = instance.isReady == true
            let row: [String: String] = [
                "Node": node, "CheckID": PodInstance.checkID(of: instance.id), "ServiceID": instance.id,
                "Name": "Kubernetes Readiness Check", "Type": "kubernetes-readiness",
                "Status": isReady ? "passing" : "critical", "Output": isReady ? "ready" : "not ready, or terminating",
            ]
            return [operation("set", "Check", JSONValue(texts: row))]
        case .remove(let instance):
            return [operation("delete", "Service", JSONValue(texts: ["ID": instance.id, "Service": instance.name]))]
        case .removeCheck(let id):
            return [operation("delete", "Check", JSONValue(texts: ["Node": node, "CheckID": id]))]
        }
    }
}
