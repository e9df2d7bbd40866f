import AccessPolicy
import Authentication
import Certificates
import ClusterAPI
import ConsulRecords
import Cryptography
import JSON
import MeshPolicy
import PreparedQueries
import QueryRoutes
import Registry
import RestorePreview
import Units

/// Turns the records of a `ConsulState` into Serai's rows. A record that does not fit costs a line in the report.
public struct Translation: Sendable {
    /// The cluster that gets the rows.
    public struct Target: Sendable {
        /// The cluster's present state. Its sealed secrets are used again. So a record that has not changed gives the
        /// same row.
        public var present: Registry
        public var sealer: Sealer
        public var datacenter: String
        /// Nanoseconds since 1970.
        public var now: UInt64

        public init(present: Registry, sealer: Sealer, datacenter: String, now: UInt64) {
            (self.present, self.sealer, self.datacenter, self.now) = (present, sealer, datacenter, now)
        }

        /// Makes a target for a report alone.
        public init(now: UInt64) {
            let sealer: Sealer = .init(key: SecretBytes((0..<32).map { _ in UInt8.random(in: .min ... .max) }))
            self.init(present: Registry(), sealer: sealer, datacenter: "", now: now)
        }
    }

    public let state: ConsulState
    let target: Target
    let secrets: TokenSecrets
    /// The keys and the documents. The catalog and the sessions depend on what the rows are for.
    public private(set) var rows: Registry
    /// The sessions, with Consul's checks.
    public private(set) var sessions: [Session] = []
    public internal(set) var report: ImportReport
    /// True if the proxies of Consul and of Serai would refuse each other.
    public internal(set) var replacesAuthority: Bool = false

    /// The kinds of documents that come from Consul, under the names that people read.
    public static let documentKinds: [(name: String, kinds: [String])] = [
        ("queries", [PreparedQuery.kind]), ("config entries", ConfigEntry.Kind.allCases.map(\.rawValue)),
        ("tokens", [AccessToken.kind]), ("policies", [StoredAccessPolicy.kind]), ("roles", [AccessRole.kind]),
        ("auth methods", [AuthMethod.kind]), ("binding rules", [BindingRule.kind]),
        ("mesh CAs", [MeshAuthorityState.kind]),
    ]

    public init(_ state: ConsulState, for target: Target) {
        (self.state, self.target, self.secrets) = (state, target, TokenSecrets(target.sealer))
        (self.rows, self.report) = (state.keys, state.notes)
        self.report.index = state.index
        self.report.leftOut += state.catalog.leftOut
        self.translateSessions()
        self.translateQueries()
        self.translateAccessRecords()
        self.readConfigEntries()
        self.translateAuthority()
        self.remarkOnProxies()
        let nodes: [ConsulNode] = Array(state.catalog.nodes.values)
        self.count(nodes: nodes.count, services: nodes.reduce(0) { $0 + $1.services.count })
    }

    mutating func count(nodes: Int, services: Int) {
        self.report.taken =
            [
                .init("keys", self.state.keyCount), .init("sessions", self.sessions.count), .init("nodes", nodes),
                .init("service instances", services), .init("intentions", self.rows.allIntentions().value.count),
            ]
            + Self.documentKinds.map { name, kinds in
                .init(name, kinds.reduce(0) { $0 + self.rows.documents($1).value.count })
            }
    }

    /// The records in the default namespace, oldest first.
    mutating func records(_ kind: ConsulRecord.Kind, _ what: String, id: String = "Name") -> [JSONValue] {
        var records: [JSONValue] = []
        for record in self.state.records[kind] ?? [] {
            if record.isInDefaultScope() {
                records.append(record)
            } else {
                self.report.leftOut.add("\(what) of other namespaces and partitions", record.text(id))
            }
        }
        return records.sorted { $0.number("CreateIndex") < $1.number("CreateIndex") }
    }

    /// Gives the document the indexes of its record.
    mutating func add(_ document: Document, from record: JSONValue) {
        var document: Document = document
        document.createIndex = max(record.number("CreateIndex"), 1)
        document.modifyIndex = max(record.number("ModifyIndex"), document.createIndex)
        let isTaken: Bool = [document.name, document.alias].contains {
            !$0.isEmpty && self.rows.document(document.kind, $0).value != nil
        }
        if document.name.isEmpty || isTaken {
            self.report.leftOut.add("\(document.kind): no name, or the same name as another one", document.name)
        } else if let why = Document.refusal(ofSize: document.body.count) {
            self.report.leftOut.add("\(document.kind): \(why)", document.name)
        } else {
            self.rows.load(document)
        }
    }

    private mutating func translateSessions() {
        let longest: Nanoseconds = .seconds(365 * 24 * 3600)
        for record in self.records(.session, "Sessions", id: "ID") where !record.text("ID").isEmpty {
            var checks: [String] = record.texts("NodeChecks")
            checks += record.texts("Checks").filter { !checks.contains($0) }
            self.sessions.append(
                Session(
                    id: record.text("ID"), name: record.text("Name"), node: record.text("Node"), nodeChecks: checks,
                    serviceChecks: record[field: "ServiceChecks"].elements.map { $0.text("ID") },
                    lockDelay: Nanoseconds(record.number("LockDelay")),
                    behavior: record.text("Behavior") == "delete" ? .delete : .release,
                    ttl: min(GoDuration.parse(record.text("TTL")) ?? .zero, longest), ttlText: record.text("TTL"),
                    createIndex: record.number("CreateIndex"), modifyIndex: record.number("ModifyIndex")))
        }
    }

    private mutating func remarkOnProxies() {
        for (_, node) in self.state.catalog.nodes.sorted(by: { $0.key < $1.key }) {
            for service in node.services.values.filter({ !$0.kind.isEmpty }).sorted(by: { $0.id < $1.id }) {
                let name: String = "\(node.row.name)/\(service.id)"
                let proxy: JSONValue = (try? JSONValue.parse(service.proxyJSON)) ?? .null
                if service.kind == "mesh-gateway" {
                    self.report.remarks.add(
                        "Mesh gateways, which reach only datacenters that are linked to Serai", name)
                }
                if proxy[field: "Upstreams"].elements.contains(where: { !$0.text("DestinationPeer").isEmpty }) {
                    self.report.remarks.add(
                        "Proxies with an upstream in a peer, which need a new peering before they move", name)
                }
                if proxy.text("MutualTLSMode") == "permissive" {
                    self.report.remarks.add(
                        "Proxies with permissive mTLS in their registration. Serai obeys it only in config entries",
                        name)
                }
            }
        }
    }

    private mutating func translateQueries() {
        for record in self.records(.query, "Queries") {
            let name: String = record.text("Name").isEmpty ? record.text("ID") : record.text("Name")
            do {
                let query: PreparedQuery = try PreparedQuery(record.withoutEmptyFields)
                let stored: Document? = self.target.present.document(PreparedQuery.kind, namedExactly: query.id).value
                let sealed: PreparedQuery? = stored.flatMap { PreparedQuery($0) }
                let isSame: Bool = sealed?.opened(self.secrets).document == query.document
                self.add(try ((isSame ? sealed : nil) ?? query.sealed(self.secrets)).document, from: record)
                if !record[field: "Service"][field: "Failover"].isEmpty {
                    self.report.remarks.add(
                        "Queries whose failover reaches only Serai's linked datacenters and peers", name)
                }
            } catch {
                self.report.leftOut.add("Queries: \((error as? JSONError)?.text ?? "\(error)")", name)
            }
        }
    }
}

extension Translation {
    /// The state for a restore. Consul's agents are gone then, so nothing keeps their `serfHealth` up to date. Without this
    /// check, a node counts as registered by hand, and an agent with its name takes it over with all rows and sessions.
    public mutating func restorable() -> Registry {
        var registry: Registry = self.rows
        let ownServers: Set<ByteKey> = Set(
            self.target.present.instances(ofService: "consul").value.map { ConsulNode.key($0.node.name) })
        let withSessions: Set<ByteKey> = Set(self.sessions.map { ConsulNode.key($0.node) })
        for (key, node) in self.state.catalog.nodes.sorted(by: { $0.key < $1.key }) {
            if node.gossipCheck?.status == .critical {
                self.report.leftOut.add("Nodes whose agent was dead. They come back with their agent", node.row.name)
            } else if !node.isServer || !node.services.isEmpty || withSessions.contains(key) {
                self.load(node, keepsID: !ownServers.contains(key), into: &registry)
            }
        }
        self.loadSessions(into: &registry)
        self.loadSettings(into: &registry)
        let counts = registry.catalogCounts
        self.count(nodes: counts.nodes, services: counts.instances)
        return registry
    }

    /// - Parameter keepsID: false for the name of one of Serai's servers. The leader would remove that node with its sessions.
    private mutating func load(_ node: ConsulNode, keepsID: Bool, into registry: inout Registry) {
        var row: Node = node.markedRow
        // A moved machine has an id of Serai.
        let hasMoved: Bool = node.checks[ConsulNode.key(ConsulNode.leaseCheckID)] != nil
        // With the mark, any agent could take a node that was registered by hand.
        if node.gossipCheck == nil, !hasMoved {
            row.meta = StringMap(row.meta.dictionary.filter { $0.key != Registry.markOfAgents })
        }
        if !keepsID || hasMoved || registry.node(withID: row.id).value != nil { row.id = "" }
        if !self.target.datacenter.isEmpty, row.datacenter != self.target.datacenter {
            if !row.datacenter.isEmpty {
                self.report.remarks.add(
                    "The backup is from datacenter \(row.datacenter), and this is \(self.target.datacenter). DNS names, "
                        + "certificates, node identities and policies with the old name will not work")
            }
            row.datacenter = self.target.datacenter
        }
        try? registry.load(.node(row))
        for var service in node.services.values {
            service.node = row.name
            try? registry.load(.service(service))
        }
        for check in node.usableChecks where ![Registry.agentCheckID, ConsulNode.leaseCheckID].contains(check.id) {
            try? registry.load(.check(check))
        }
        if node.gossipCheck != nil, !hasMoved {
            self.report.remarks.add(
                "Nodes that count as healthy until Serai's agent runs on them. Deregister those that get none", row.name
            )
        }
    }

    private mutating func loadSessions(into registry: inout Registry) {
        for var session in self.sessions where registry.node(named: session.node).value != nil {
            let endsWithAgent: Bool = [Registry.agentCheckID, ConsulNode.leaseCheckID].contains {
                session.nodeChecks.contains($0)
            }
            if session.ttl == .zero, endsWithAgent {
                self.report.remarks.add(
                    "Sessions without a TTL, which can't end with their node until Serai's agent runs there",
                    session.name.isEmpty ? session.id : session.name)
            }
            session.keepChecks(in: registry)
            // The check comes back with the node's agent.
            if endsWithAgent { session.nodeChecks.insert(Registry.agentCheckID, at: 0) }
            try? registry.load(.session(session))
        }
        self.sessions.removeAll { registry.session($0.id).value == nil }
        for var entry in registry.lockedKeys where registry.session(entry.session).value == nil {
            self.report.remarks.add("Locks that are released, because their session is missing", entry.key.description)
            entry.session = ""
            try? registry.load(.kv(entry))
        }
    }

    private func loadSettings(into registry: inout Registry) {
        for record in (self.state.records[.coordinates] ?? []).flatMap(\.elements) {
            let numbers = { (value: JSONValue) -> Double in
                if case .number(let text) = value { Double(text) ?? 0 } else { 0 }
            }
            let found: JSONValue = record[field: "Coord"]
            let coordinate: Coordinate = .init(
                vector: found[field: "Vec"].elements.map(numbers), error: numbers(found[field: "Error"]),
                adjustment: numbers(found[field: "Adjustment"]), height: numbers(found[field: "Height"]))
            guard coordinate.isSensible, var document = registry.writing(coordinate, ofNode: record.text("Node")) else {
                continue
            }
            (document.createIndex, document.modifyIndex) = (self.state.index, self.state.index)
            registry.load(document)
        }
        guard let record = self.state.records[.autopilot]?.last else { return }
        var settings: AutopilotSettings = .init()
        let day: UInt64 = Nanoseconds.seconds(86_400).rawValue
        settings.cleanupDeadServers = record.flag("CleanupDeadServers")
        settings.lastContactThreshold = Nanoseconds(min(record.number("LastContactThreshold"), day))
        settings.serverStabilizationTime = Nanoseconds(min(record.number("ServerStabilizationTime"), day))
        settings.maxTrailingLogs = min(record.number("MaxTrailingLogs"), UInt64(UInt32.max))
        settings.minQuorum = min(record.number("MinQuorum"), UInt64(UInt32.max))
        var document: Document = settings.document
        (document.createIndex, document.modifyIndex) = (
            record.number("CreateIndex"), max(record.number("ModifyIndex"), 1)
        )
        registry.load(document)
    }
}

extension Session {
    /// Forgets the checks that the catalog does not have.
    public mutating func keepChecks(in registry: Registry) {
        let node: String = self.node
        self.nodeChecks.removeAll { registry.check($0, onNode: node) == nil }
        self.serviceChecks.removeAll { registry.check($0, onNode: node) == nil }
    }
}

extension Registry {
    fileprivate var lockedKeys: [KVEntry] {
        var entries: [KVEntry] = []
        self.forEachRow(.restorable) { if case .kv(let entry) = $0, !entry.session.isEmpty { entries.append(entry) } }
        return entries
    }
}
