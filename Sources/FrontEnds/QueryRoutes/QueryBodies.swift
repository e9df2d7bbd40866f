import AccessPolicy
import Authentication
import ClusterAPI
import HTTPAPI
import JSON
import LocalAgent
import PreparedQueries
import Registry
import Units

// Decodes and encodes prepared queries (see Consul's API documentation, "Prepared Queries").

extension PreparedQuery {
    /// Like Consul, this refuses unknown fields.
    public init(_ json: JSONValue) throws(JSONError) {
        self.init()
        let fields = try JSONFields(json, type: "structs.PreparedQuery")
        try json.refuseSetFields(besides: [
            "ID", "Name", "Session", "Token", "Template", "Service", "DNS", "CreateIndex", "ModifyIndex",
        ])
        self.id = try fields.string("ID")
        self.name = try fields.string("Name")
        self.session = try fields.string("Session")
        self.token = try fields.string("Token")
        if let template = try fields.object("Template", type: "structs.QueryTemplateOptions") {
            try fields["Template"]?.refuseSetFields(besides: ["Type", "Regexp", "RemoveEmptyTags"])
            self.template.type = try template.string("Type")
            self.template.pattern = try template.string("Regexp")
            self.template.removesEmptyTags = try template.bool("RemoveEmptyTags")
        }
        if let service = try fields.object("Service", type: "structs.ServiceQuery") {
            try fields["Service"]?.refuseSetFields(besides: [
                "Service", "SamenessGroup", "Failover", "OnlyPassing", "IgnoreCheckIDs", "Near", "Tags", "NodeMeta",
                "ServiceMeta", "Connect", "Peer", "Namespace", "Partition",
            ])
            self.service = try Service(service)
        }
        if let dns = try fields.object("DNS", type: "structs.QueryDNSOptions") {
            try fields["DNS"]?.refuseSetFields(besides: ["TTL"])
            self.timeToLiveText = try dns.string("TTL")
        }
    }

    /// The reason why the query is invalid in any state of the cluster, or nil. The texts are Consul's.
    var problem: String? {
        if self.name.isEmpty && !self.isTemplate && self.session.isEmpty { return "Must be bound to a session" }
        if self.token == Self.hiddenToken {
            return "Bad Token '<hidden>', it looks like a query definition with a redacted token was submitted"
        }
        if self.service.name.isEmpty { return "Must provide a Service name to query" }
        let failover = self.service.failover
        if failover.nearest < 0 { return "Bad NearestN '\(failover.nearest)', must be >= 0" }
        if failover.nearest > 0 || failover.datacenters?.isEmpty == false, failover.targets?.isEmpty == false {
            return "Targets cannot be populated with NearestN or Datacenters"
        }
        return MetadataLimits.problem(in: self.service.nodeMeta ?? [:]) { _ in true } ?? self.timeToLiveProblem
    }

    private var timeToLiveProblem: String? {
        let text = self.timeToLiveText
        if text.isEmpty || GoDuration.parse(text) != nil { return nil }
        if text.hasPrefix("-"), let below = GoDuration.parse(String(text.dropFirst())) {
            return "DNS TTL '-\(below.rawValue)', must be >=0"
        }
        return "Bad DNS TTL '\(text)': \(durationFault(text))"
    }
}

extension PreparedQuery.Service {
    fileprivate init(_ fields: JSONFields) throws(JSONError) {
        self.init()
        try fields.refuseEnterpriseFields()
        self.name = try fields.string("Service")
        self.samenessGroup = try fields.string("SamenessGroup")
        self.peer = try fields.string("Peer")
        if let failover = try fields.object("Failover", type: "structs.QueryFailoverOptions") {
            try fields["Failover"]?.refuseSetFields(besides: ["NearestN", "Datacenters", "Targets"])
            self.failover = try PreparedQuery.Failover(failover)
        }
        self.onlyPassing = try fields.bool("OnlyPassing")
        self.ignoredChecks = try fields.stringsOrNil("IgnoreCheckIDs")
        self.near = try fields.string("Near")
        self.tags = try fields.stringsOrNil("Tags")
        self.nodeMeta = fields["NodeMeta"] == nil ? nil : try fields.stringMap("NodeMeta")
        self.serviceMeta = fields["ServiceMeta"] == nil ? nil : try fields.stringMap("ServiceMeta")
        self.connect = try fields.bool("Connect")
    }
}

extension PreparedQuery.Failover {
    fileprivate init(_ fields: JSONFields) throws(JSONError) {
        self.init()
        if let value = fields["NearestN"] {
            guard case .number(let text) = value, let number = Int(text) else {
                throw fields.mismatch(value, "NearestN", "int")
            }
            self.nearest = number
        }
        self.datacenters = try fields.stringsOrNil("Datacenters")
        guard let targets = try fields.objects("Targets", type: "structs.QueryFailoverTarget") else { return }
        try fields["Targets"]?.refuseSetFields(besides: ["Peer", "Datacenter", "Namespace", "Partition"])
        var read: [Target] = []
        for target in targets {
            try target.refuseEnterpriseFields()
            var one = Target()
            one.peer = try target.string("Peer")
            one.datacenter = try target.string("Datacenter")
            read.append(one)
        }
        self.targets = read
    }
}

extension JSONFields {
    fileprivate func stringsOrNil(_ name: String) throws(JSONError) -> [String]? {
        self[name] == nil ? nil : try self.strings(name)
    }
}

// MARK: - Responses

extension JSONWriter {
    /// - Parameter caller: sees the query's token only with the right to write access lists.
    public mutating func preparedQuery(_ query: PreparedQuery, for caller: Caller, _ secrets: TokenSecrets) {
        self.object { writer in
            writer.field("ID", query.id)
            writer.field("Name", query.name)
            writer.field("Session", query.session)
            let isShown = query.token.isEmpty || caller.permits(.write(.acl))
            writer.field("Token", isShown ? query.opened(secrets).token : PreparedQuery.hiddenToken)
            writer.object("Template") { writer in
                writer.field("Type", query.template.type)
                writer.field("Regexp", query.template.pattern)
                writer.field("RemoveEmptyTags", query.template.removesEmptyTags)
            }
            writer.field("Service") { $0.queriedService(query.service) }
            writer.dnsOptions(of: query)
            writer.indexes(query.createIndex, query.modifyIndex)
        }
    }

    mutating func dnsOptions(of query: PreparedQuery) {
        self.object("DNS") { $0.field("TTL", query.timeToLiveText) }
    }

    private mutating func queriedService(_ service: PreparedQuery.Service) {
        self.object { writer in
            writer.field("Service", service.name)
            writer.field("SamenessGroup", service.samenessGroup)
            writer.field("Failover") { $0.failover(service.failover) }
            writer.field("OnlyPassing", service.onlyPassing)
            writer.field("IgnoreCheckIDs") { $0.strings(orNull: service.ignoredChecks) }
            writer.field("Near", service.near)
            writer.field("Tags") { $0.strings(orNull: service.tags) }
            writer.field("NodeMeta") { $0.map(orNull: service.nodeMeta) }
            writer.field("ServiceMeta") { $0.map(orNull: service.serviceMeta) }
            writer.field("Connect", service.connect)
            writer.field("Peer", service.peer)
        }
    }

    private mutating func failover(_ failover: PreparedQuery.Failover) {
        self.object { writer in
            writer.field("NearestN", failover.nearest)
            writer.field("Datacenters") { $0.strings(orNull: failover.datacenters) }
            writer.key("Targets")
            guard let targets = failover.targets else { return writer.null() }
            writer.array(targets) { writer, target in
                writer.object {
                    $0.field("Peer", target.peer)
                    $0.field("Datacenter", target.datacenter)
                }
            }
        }
    }

    private mutating func strings(orNull texts: [String]?) {
        if let texts { self.strings(texts) } else { self.null() }
    }

    private mutating func map(orNull map: [String: String]?) {
        if let map { self.mapOrEmpty(StringMap(map)) } else { self.null() }
    }
}
