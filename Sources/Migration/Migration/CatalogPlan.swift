import ClusterAPI
import ConsulImport
import ConsulRecords
import JSON
import Protocol
import Registry
import Units

/// Says for each node which side has its agent, and what the other side must write to show the same.
public struct CatalogPlan: Sendable {
    enum Owner: Sendable, Equatable {
        /// Consul has the agent, or the node has none.
        case consul
        case serai
        /// A machine is moving, and the two sides don't agree yet. Nothing is copied.
        case undecided
    }

    /// A request that changes Consul's catalog.
    public struct Push: Sendable {
        public var path: String
        public var body: JSONValue
        /// The node and the row.
        var subject: String
        /// The indexes of the row on both sides. Consul may drop a field; then the same push would follow forever.
        var version: [UInt64]

        var node: ByteKey? { self.body.fields["Node"]?.text.map(ConsulNode.key) }
    }

    /// The past that both catalogs no longer show. It passes from one plan to the next, and a new leader begins without it.
    public struct Memory: Sendable {
        /// The nodes that Serai has had. If one of them is missing, it has left.
        var owned: Set<ByteKey> = []
        /// The last tags that both sides had, for services with `EnableTagOverride`.
        var tags: [ByteKey: [String]] = [:]

        public init() {}
    }

    public private(set) var memory: Memory = .init()
    public private(set) var copies: [LogCopy] = []
    /// The pushes: one list for each node, in order.
    public private(set) var pushes: [[Push]] = []
    private(set) var owners: [ByteKey: Owner] = [:]
    /// The nodes that have a living agent on both sides, by their keys.
    private(set) var contested: Set<ByteKey> = []

    let consul: ConsulCatalog
    let serai: Registry

    static let leaseCheck: String = ConsulNode.leaseCheckID
    static let gossipCheck: String = Registry.gossipCheckID

    /// - Parameters:
    ///   - returned: the contested nodes that have been so for a while. Serai's agent is gone there, though its lease lasts.
    ///   - datacenter: Consul's list of nodes does not have it.
    public init(
        consul: ConsulCatalog, members: [ByteKey: ConsulMember], serai: Registry, returned: Set<ByteKey>,
        datacenter: String, after before: Memory = Memory()
    ) {
        (self.consul, self.serai) = (consul, serai)
        let own: [ByteKey: Node] = Dictionary(serai.allNodes().value.map { (ConsulNode.key($0.name), $0) }) { $1 }
        for key in Set(own.keys).union(consul.nodes.keys).sorted() {
            let (node, theirs, member) = (own[key], consul.nodes[key], members[key])
            let hasLease: Bool =
                node.map { NodeID(uuid: $0.id) != nil && serai.check(Registry.agentCheckID, onNode: $0.name) != nil }
                ?? false
            let wasPushed: Bool = theirs?.checks[ConsulNode.key(Self.leaseCheck)] != nil
            let owner: Owner
            if let node, serai.instance("consul", onNode: node.name) != nil {
                owner = member == nil || member?.hasMoved == true ? .serai : .undecided
            } else if let member, member.isAlive, !member.hasMoved {
                if hasLease { self.contested.insert(key) }
                owner = hasLease && !returned.contains(key) ? .undecided : .consul
            } else if hasLease || (wasPushed && node == nil && (member?.isAlive != true || before.owned.contains(key)))
            {
                owner = .serai
                self.memory.owned.insert(key)
            } else {
                owner = member?.hasMoved == true && member?.isAlive == true ? .undecided : .consul
            }
            self.owners[key] = owner
            switch owner {
            case .consul: self.mirror(theirs, over: node, datacenter: datacenter)
            case .serai: self.push(node, over: theirs, id: theirs?.row.id ?? member?.id, tags: before.tags)
            case .undecided: if let node { self.keepClaimable(node) }
            }
        }
    }

    // MARK: - From Consul to Serai

    private mutating func mirror(_ theirs: ConsulNode?, over node: Node?, datacenter: String) {
        // Consul's servers will be switched off.
        guard let theirs, !theirs.isServer || !theirs.services.isEmpty else {
            if let node { self.copy([Self.removal(node.name) { _ in }], to: node.name, node) }
            return
        }
        let name: String = theirs.row.name
        var checks: [HealthCheck] = theirs.usableChecks.filter { $0.id != Self.leaseCheck }
        if let place = checks.firstIndex(where: { $0.id == Registry.agentCheckID }) {
            checks[place].id = Self.gossipCheck
        }
        let checkIDs: Set<ByteKey> = Set(checks.map { ConsulNode.key($0.id) })
        var commands: [LogCommand] = []
        for check in self.serai.checks(onNode: name).value where !checkIDs.contains(ConsulNode.key(check.id)) {
            commands.append(Self.removal(name) { $0.checkID = check.id })
        }
        for service in self.serai.services(onNode: name) where theirs.services[ConsulNode.key(service.id)] == nil {
            commands.append(Self.removal(name) { $0.serviceID = service.id })
        }
        var register: LogCommand = .init()
        register.register.node = theirs.markedRow.message
        register.register.node.datacenter = datacenter
        if theirs.row.id.isEmpty { register.register.node.id = node?.id ?? "" }
        if node?.message != register.register.node { commands.append(register) }
        register.register.skipNodeUpdate = true
        for (_, service) in theirs.services.sorted(by: { $0.key < $1.key })
        where self.serai.instance(service.id, onNode: name)?.message != service.message {
            commands.append(register)
            commands[commands.count - 1].register.service = service.message
        }
        for check in checks where self.serai.check(check.id, onNode: name)?.message != check.message {
            commands.append(register)
            commands[commands.count - 1].register.checks = [check.message]
        }
        self.copy(commands, to: name, node)
        guard theirs.gossipCheck != nil, let lease = theirs.checks[ConsulNode.key(Self.leaseCheck)] else { return }
        self.pushes.append([Self.deregistration(name, "CheckID", lease.id, lease.modifyIndex)])
    }

    /// A moving agent's lease may arrive before its registration. The leader then adds an agent's check to the mirrored node,
    /// and with that check no agent could take the node over.
    private mutating func keepClaimable(_ node: Node) {
        let checks: [String] = [Self.gossipCheck, Registry.agentCheckID]
        guard NodeID(uuid: node.id) == nil, checks.allSatisfy({ self.serai.check($0, onNode: node.name) != nil }) else {
            return
        }
        self.copy([Self.removal(node.name) { $0.checkID = Registry.agentCheckID }], to: node.name, node)
    }

    private static func removal(_ node: String, _ fill: (inout LogDeregister) -> Void) -> LogCommand {
        var command: LogCommand = .init()
        command.deregister.node = node
        fill(&command.deregister)
        return command
    }

    /// An agent that takes over the node changes its row. The copy is dropped then.
    private mutating func copy(_ commands: [LogCommand], to name: String, _ node: Node?) {
        if commands.isEmpty { return }
        var unchanged: LogUnchanged = .init()
        (unchanged.name, unchanged.index) = (name, node?.modifyIndex ?? 0)
        if self.copies.last?.commands.count ?? .max >= 128 { self.copies.append(LogCopy()) }
        self.copies[self.copies.count - 1].conditions.append(unchanged)
        self.copies[self.copies.count - 1].commands += commands
    }

    // MARK: - From Serai to Consul

    /// The checks of a moved node as Consul should have them.
    private func pushedChecks(of node: String) -> [HealthCheck] {
        self.serai.checks(onNode: node).value.filter { $0.id != Self.gossipCheck }.map { check in
            var check: HealthCheck = check
            if check.id == Registry.agentCheckID { (check.id, check.name) = (Self.leaseCheck, "Serai Agent Status") }
            return check
        }
    }

    /// Moved machines probe nobody, so Consul's gossip finds a dead one ever later. Its sessions must end with its lease.
    /// - Returns: `serfHealth` if it must change, or if it has been changed.
    private func failure(of node: String, _ gossip: HealthCheck?) -> [HealthCheck] {
        let notes: String = "Serai has lost this agent"
        guard var check = gossip, let lease = self.serai.check(Registry.agentCheckID, onNode: node),
            check.notes == notes || (lease.status == .critical && check.status == .passing)
        else { return [] }
        (check.status, check.output, check.modifyIndex) = (lease.status, lease.output, lease.modifyIndex)
        check.notes = lease.status == .critical ? notes : ""
        return [check]
    }

    /// - Parameter id: the node's in Consul, which must stay for the way back.
    private mutating func push(_ node: Node?, over theirs: ConsulNode?, id: String?, tags: [ByteKey: [String]]) {
        guard let node else {
            if let row = theirs?.row { self.pushes.append([Self.deregistration(row.name, "Address", "", 0)]) }
            return
        }
        var commands: [LogCommand] = []
        if self.serai.check(Self.gossipCheck, onNode: node.name) != nil {
            commands.append(Self.removal(node.name) { $0.checkID = Self.gossipCheck })
        }
        var services: [ServiceInstance] = self.serai.services(onNode: node.name).filter { $0.id != "consul" }
        for (place, service) in services.enumerated() where service.enableTagOverride {
            guard let found = theirs?.services[ConsulNode.key(service.id)], found.enableTagOverride else { continue }
            let key: ByteKey = .init("\(node.name)/\(service.id)")
            self.memory.tags[key] = found.tags == service.tags ? found.tags : tags[key]
            // Serai's tags are the old ones, so somebody has overridden them in Consul.
            guard found.tags != service.tags, tags[key] ?? service.tags == service.tags else { continue }
            services[place].tags = found.tags
            var command: LogCommand = .init()
            (command.register.node.name, command.register.skipNodeUpdate) = (node.name, true)
            command.register.service = services[place].message
            commands.append(command)
        }
        self.copy(commands, to: node.name, node)
        let base: [String: JSONValue] = [
            "Node": .string(node.name), "ID": .string(id ?? node.id), "Address": .string(node.address),
            "TaggedAddresses": Self.json(node.taggedAddresses), "NodeMeta": Self.json(node.meta),
        ]
        var pushes: [Push] = []
        func register(_ row: String, _ version: [UInt64], _ more: [String: JSONValue]) {
            let body: JSONValue = .init(base.merging(more) { $1 })
            pushes.append(Push(path: "register", body: body, subject: "\(node.name)/\(row)", version: version))
        }
        let checks: [HealthCheck] = self.pushedChecks(of: node.name) + self.failure(of: node.name, theirs?.gossipCheck)
        var due: [HealthCheck] = checks.filter { check in
            let found: HealthCheck? = theirs?.checks[ConsulNode.key(check.id)]
            return found?.shown != check.shown || found?.output != check.output
        }
        // A service without its checks would count as healthy. So each comes with them, and after those of its node.
        let ofNode: [HealthCheck] = due.filter(\.serviceID.isEmpty)
        let isChanged: Bool = theirs?.row.address != node.address || theirs?.row.meta != node.meta
        let versions = { (checks: [HealthCheck]) -> [UInt64] in
            checks.flatMap { [$0.modifyIndex, theirs?.checks[ConsulNode.key($0.id)]?.modifyIndex ?? 0] }
        }
        if isChanged || !ofNode.isEmpty {
            register("", [node.modifyIndex] + versions(ofNode), ["Checks": .array(ofNode.map(Self.json))])
        }
        due.removeAll(where: \.serviceID.isEmpty)
        let byService: [ByteKey: [HealthCheck]] = Dictionary(grouping: due) { ConsulNode.key($0.serviceID) }
        for service in services {
            let key: ByteKey = ConsulNode.key(service.id)
            guard theirs?.services[key]?.message != service.message.written(byAgent: false) || byService[key] != nil
            else { continue }
            register(
                service.id,
                [service.modifyIndex, theirs?.services[key]?.modifyIndex ?? 0] + versions(byService[key] ?? []),
                ["Service": Self.json(service), "Checks": .array((byService[key] ?? []).map(Self.json))])
        }
        let serviceIDs: Set<ByteKey> = Set(services.map { ConsulNode.key($0.id) })
        let checkIDs: Set<ByteKey> = Set((checks.map(\.id) + [Registry.agentCheckID]).map(ConsulNode.key))
        for (key, service) in theirs?.services ?? [:] where !serviceIDs.contains(key) {
            pushes.append(Self.deregistration(node.name, "ServiceID", service.id, service.modifyIndex))
        }
        // Consul keeps this service of a server that has become a client agent.
        if theirs?.isServer == true { pushes.append(Self.deregistration(node.name, "ServiceID", "consul", 0)) }
        for (key, check) in theirs?.checks ?? [:] where !checkIDs.contains(key) {
            pushes.append(Self.deregistration(node.name, "CheckID", check.id, check.modifyIndex))
        }
        if !pushes.isEmpty { self.pushes.append(pushes) }
    }

    private static func deregistration(_ node: String, _ field: String, _ id: String, _ index: UInt64) -> Push {
        Push(
            path: "deregister", body: JSONValue(["Node": .string(node), field: .string(id)]),
            subject: "\(node)/\(field) \(id)", version: [index])
    }

    private static func json(_ map: StringMap) -> JSONValue { JSONValue(map.dictionary.mapValues { .string($0) }) }

    private static func json(_ service: ServiceInstance) -> JSONValue {
        var fields: [String: JSONValue] = [
            "ID": .string(service.id), "Service": .string(service.name), "Kind": .string(service.kind),
            "Tags": .array(service.tags.map { .string($0) }), "Address": .string(service.address),
            "Port": .number("\(service.port)"), "Meta": self.json(service.meta),
            "EnableTagOverride": .bool(service.enableTagOverride),
            "Weights": JSONValue([
                "Passing": .number("\(service.weightPassing)"), "Warning": .number("\(service.weightWarning)"),
            ]),
            "TaggedAddresses": .object(
                service.taggedAddresses.map {
                    .init(
                        name: $0.tag, value: JSONValue(["Address": .string($0.address), "Port": .number("\($0.port)")]))
                }),
        ]
        if !service.socketPath.isEmpty { fields["SocketPath"] = .string(service.socketPath) }
        fields["Proxy"] = try? JSONValue.parse(service.proxyJSON).withoutEmptyFields
        fields["Connect"] = try? JSONValue.parse(service.connectJSON).withoutEmptyFields
        fields["Locality"] = try? JSONValue.parse(service.localityJSON)
        if let ports = try? JSONValue.parse(service.portsJSON) { (fields["Ports"], fields["Port"]) = (ports, nil) }
        return JSONValue(fields)
    }

    /// Encodes a check without its definition: nobody in Consul should run it.
    private static func json(_ check: HealthCheck) -> JSONValue {
        let texts: [String: String] = [
            "Node": check.node, "CheckID": check.id, "Name": check.name, "Status": check.status.rawValue,
            "Notes": check.notes, "Output": check.output, "ServiceID": check.serviceID, "Type": check.type,
        ]
        return JSONValue(texts.mapValues { .string($0) })
    }

    // MARK: - Both sides

    /// - Parameter owners: whose nodes count.
    func comparisons(of owners: [Owner]) -> [Comparison] {
        typealias Rows = [(ByteKey, [[UInt8]])]
        var (services, checks): ([Rows], [Rows]) = ([[], []], [[], []])
        for (key, owner) in self.owners where owners.contains(owner) {
            let (theirs, name): (ConsulNode?, String) = (self.consul.nodes[key], key.description)
            if theirs?.isServer == true, theirs?.services.isEmpty == true { continue }
            let sides: [([ServiceInstance], [HealthCheck])] = [
                (theirs.map { Array($0.services.values) } ?? [], theirs?.usableChecks ?? []),
                (self.serai.services(onNode: name), self.serai.checks(onNode: name).value),
            ]
            for (side, rows) in sides.enumerated() {
                services[side] += rows.0.filter { $0.id != "consul" }.map {
                    (
                        ByteKey("\(name)/\($0.id)"),
                        Comparison.fields($0.name, $0.kind, $0.tags, $0.address, $0.port, $0.meta.pairs)
                    )
                }
                checks[side] += rows.1.filter {
                    ![Registry.agentCheckID, Self.leaseCheck, Self.gossipCheck].contains($0.id)
                }
                .map { (ByteKey("\(name)/\($0.id)"), Comparison.fields($0.shown)) }
            }
        }
        return [
            Comparison("service instances", consul: services[0], serai: services[1]),
            Comparison("checks", consul: checks[0], serai: checks[1]),
        ]
    }
}

extension HealthCheck {
    /// Discovery depends on these fields.
    fileprivate var shown: [String] { [self.name, self.status.rawValue, self.notes, self.serviceID] }
}
