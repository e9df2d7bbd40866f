import MeshPolicy
import PreparedQueries
import Protocol
import Registry
import Units

/// What the sender of a write may do without a token.
public enum WriterRole: Sendable {
    /// Nothing.
    case client
    /// Writes its own node with the node's checks, reports the results of all checks there, and removes everything there.
    case agent
    /// A server does what an agent does, and registers its own services. The token counts only for the rows of others
    /// that these replace.
    case server
}

/// The rights that a command needs: for each row that it writes, and for the stored row that this one replaces or that it removes.
/// Stored rows are found by the keys of `Registry.apply`, so nothing that a request says about them counts.
///
/// All parts of a command are compared with the state before it. That is enough for a part that depends on earlier ones: a row
/// is either still the stored one, or an earlier part has written it and so has needed the right for it.
struct CommandNeeds {
    struct Need {
        var question: AccessQuestion
        /// This right is enough, too. It allows more.
        var otherwise: AccessQuestion?
        /// Set if the command refers to a service that is not there. Whoever registers this id next must not get the check.
        var missingService: String?
    }

    private let registry: Registry
    private let standing: WriterRole
    /// The command will be applied to exactly this state. A row that is missing now can't be reached, and needs no right.
    private var isFinal = false
    private var needs: [Need] = []
    /// The folded questions of the present part.
    private var asked: Set<AccessQuestion> = []
    /// The names of the services that earlier parts have written, by node and id.
    private var brought: [[ByteKey]: String] = [:]

    private init(_ registry: Registry, _ standing: WriterRole) {
        self.registry = registry
        self.standing = standing
    }

    static func of(_ command: LogCommand, in registry: Registry, from standing: WriterRole = .client) -> [Need] {
        var walk = CommandNeeds(registry, standing)
        walk.add(command)
        return walk.needs
    }

    /// The needs that the leader checks when a server has accepted the command already.
    static func finally(of command: LogCommand, in registry: Registry, from standing: WriterRole) -> [Need] {
        var walk = CommandNeeds(registry, standing)
        walk.isFinal = true
        walk.add(command)
        return walk.needs
    }

    /// The needs of a transaction: one list for each operation.
    static func of(_ txn: LogTxn, in registry: Registry) -> [[Need]] {
        var walk = CommandNeeds(registry, .client)
        return txn.ops.map { operation in
            (walk.needs, walk.asked) = ([], [])
            walk.add(operation)
            return walk.needs
        }
    }

    // MARK: - Commands

    private mutating func add(_ command: LogCommand) {
        self.asked = []
        switch command.kind {
        case .kvPut(let put): self.needs.append(Need(question: put.need))
        case .kvDelete(let delete): self.needs.append(Need(question: delete.need))
        case .txn(let txn): for operation in txn.ops { self.add(operation) }
        case .sessionCreate(let create): self.ask(.write(.session, create.node))
        case .sessionDestroy(let destroy): for id in destroy.ids { self.destroy(session: id) }
        case .register(let register): self.add(register)
        case .deregister(let deregister): self.add(deregister)
        case .batch(let batch): for command in batch.commands where !self.isNeedless(command) { self.add(command) }
        case .documentPut(let put) where self.isFinal && put.kind == PreparedQuery.kind: self.change(query: put.name)
        case .documentDelete(let delete) where self.isFinal && delete.kind == PreparedQuery.kind:
            self.change(query: delete.name)
        // These are written by the cluster itself, or by routes that have checked the rights of their kind.
        case .documentPut, .documentDelete, .stateHash, .restoreBegin, .restoreChunk, .restoreCommit,
            .setFeatureLevel, .revokeNode, .copy, nil:
            self.ask(.write(.operator))
        }
    }

    /// True for the command that creates a node only if there is none, when there is one.
    private func isNeedless(_ command: LogCommand) -> Bool {
        guard case .txn(let txn)? = command.kind, txn.ops.count == 1, case .node(let making)? = txn.ops[0].kind
        else { return false }
        return making.verb == .rowCas && making.index == 0 && making.node.id.isEmpty
            && self.registry.node(named: making.node.name).value != nil
    }

    private mutating func add(_ register: LogRegister) {
        let node = register.node.name
        if self.standing == .client {
            if !self.registry.keepsNode(register) { self.write(register.node) }
            if register.hasLease, !register.hasService { self.ask(.write(.node, node)) }
        }
        if register.hasService { self.write(register.service, onNode: node) }
        // The registry refuses checks of another node.
        for check in register.checks { self.write(check, onNode: node) }
        if self.standing == .client, let leased = self.registry.row(leasedLike: register) { self.change(leased) }
    }

    /// The right for the node is enough to remove anything on it.
    private mutating func add(_ deregister: LogDeregister) {
        guard self.standing == .client else { return }
        let node = AccessQuestion.write(.node, deregister.node)
        var owner: AccessQuestion?
        if !deregister.serviceID.isEmpty {
            owner = self.registry.instance(deregister.serviceID, onNode: deregister.node)?.needToChange
        } else if !deregister.checkID.isEmpty {
            owner = self.registry.check(deregister.checkID, onNode: deregister.node)?.needToChange
        }
        if self.isFinal, owner == nil, !deregister.serviceID.isEmpty || !deregister.checkID.isEmpty { return }
        self.needs.append(Need(question: owner ?? node, otherwise: node))
    }

    /// A condition on an index counts as true, because it may be by the time the transaction is applied.
    private mutating func add(_ operation: LogTxnOp) {
        switch operation.kind {
        case .kv(let kv): if let need = kv.need { self.needs.append(Need(question: need)) }
        case .node(let node) where node.verb.writes: self.write(node.node)
        case .node(let node) where node.verb != .rowGet: self.ask(.write(.node, node.node.name))
        case .service(let service) where service.verb.writes: self.write(service.service, onNode: service.node)
        case .service(let service) where service.verb != .rowGet: self.remove(service.service, onNode: service.node)
        case .check(let check) where check.verb.writes: self.write(check.check, onNode: check.check.node)
        case .check(let check) where check.verb != .rowGet: self.remove(check.check)
        case .session(let session): self.destroy(session: session.deleteID)
        case .node, .service, .check, nil: break
        }
    }

    // MARK: - Rows

    /// A node that has this id under another name is removed.
    private mutating func write(_ node: LogNode) {
        self.ask(.write(.node, node.name))
        if let renamed = self.registry.node(withID: node.id).value { self.ask(.write(.node, renamed.name)) }
    }

    private mutating func write(_ service: LogService, onNode node: String) {
        let stored: ServiceInstance? = self.registry.instance(service.rowID, onNode: node)
        self.brought[Self.key(node, service.rowID)] = service.name
        // A node may name itself the writer of a row that it leaves as it is. The service's token may have ended long ago.
        if self.standing != .client, stored?.isByAgent == false, stored?.message.written(byAgent: true) == service {
            return
        }
        for need in service.needsToWrite { self.ask(written: need) }
        if let stored { self.ask(stored.needToChange) }
        if service.kind == ServiceInstance.meshGatewayKind { self.joinMeshGateways(as: service.name.asciiLowercased) }
    }

    /// Mesh gateways of all names share the calls of other services. So a further name needs more than its own permission, unless
    /// the name itself says what that permission was granted for. A permission for a prefix covers any ending.
    private mutating func joinMeshGateways(as name: String) {
        if name.hasPrefix(ServiceInstance.meshGatewayKind) { return }
        let present: [String] = self.registry.meshGateways().map(\.service.name.asciiLowercased)
        guard let first = present.min(), !present.contains(name) else { return }
        self.needs.append(Need(question: .write(.mesh), otherwise: .write(.service, first)))
    }

    private mutating func write(_ check: LogCheck, onNode node: String) {
        let stored = self.registry.check(check.id, onNode: node)
        if self.standing != .client, check.serviceID.isEmpty || stored?.message.hasSameDefinition(as: check) == true {
            return
        }
        // The leader takes this check for the node's own, whatever service it names.
        if check.serviceID.isEmpty || check.id.asciiLowercased == Registry.agentCheckID.asciiLowercased {
            self.ask(.write(.node, node))
        }
        if let service = self.name(ofService: check.serviceID, onNode: node) {
            self.ask(written: .write(.service, service))
        } else if self.isFinal, !check.serviceID.isEmpty {
            // The registry refuses a check without its service.
            return
        } else if !check.serviceID.isEmpty, self.standing != .client {
            // The node knows the service that the catalog has lost. A denial would hold up the rest of its batch.
            self.ask(written: check.needByItsWords)
        } else if !check.serviceID.isEmpty {
            self.needs.append(
                Need(
                    question: .init(.write, .service, .all), otherwise: .write(.node, node),
                    missingService: check.serviceID))
        }
        if let stored { self.ask(stored.needToChange) }
    }

    private mutating func remove(_ service: LogService, onNode node: String) {
        let name = self.name(ofService: service.rowID, onNode: node)
        if self.isFinal, name == nil { return }
        self.ask(.write(.service, name ?? (service.name.isEmpty ? service.id : service.name)))
    }

    /// Without a stored row, nothing is removed. The request's own words then keep strangers from writing to the log.
    private mutating func remove(_ check: LogCheck) {
        if let stored = self.registry.check(check.id, onNode: check.node) { return self.ask(stored.needToChange) }
        if self.isFinal { return }
        if check.serviceID.isEmpty { return self.ask(.write(.node, check.node)) }
        let name = self.name(ofService: check.serviceID, onNode: check.node)
        self.ask(name.map { .write(.service, $0) } ?? check.needByItsWords)
    }

    private mutating func destroy(session id: String) {
        guard let session = self.registry.session(id).value else { return }
        self.ask(.write(.session, session.node))
        for row in self.registry.rows(leasedBy: id) { self.change(row) }
    }

    private mutating func change(_ row: LeasedRow) {
        switch row {
        case .node(let name): self.ask(.write(.node, name))
        case .service(let service): self.ask(service.needToChange)
        }
    }

    private mutating func change(query id: String) {
        let stored = self.registry.document(PreparedQuery.kind, namedExactly: id).value.flatMap { PreparedQuery($0) }
        if let need = stored?.need(.write) { self.ask(need) }
    }

    private func name(ofService id: String, onNode node: String) -> String? {
        self.brought[Self.key(node, id)] ?? self.registry.instance(id, onNode: node)?.name
    }

    private static func key(_ node: String, _ id: String) -> [ByteKey] {
        [ByteKey(node.asciiLowercased), ByteKey(id.asciiLowercased)]
    }

    private mutating func ask(_ question: AccessQuestion) {
        if self.asked.insert(question.folded).inserted { self.needs.append(Need(question: question)) }
    }

    private mutating func ask(written question: AccessQuestion) {
        if self.standing == .server { self.asked.insert(question.folded) } else { self.ask(question) }
    }
}

// MARK: - Whose a row is

extension LogService {
    /// The right for the service's name. A proxy gets the calls and the certificate of its destination, so it needs that, too.
    /// Code in a proxy needs `mesh:write`, as in a config entry.
    public var needsToWrite: [AccessQuestion] {
        let row = ServiceInstance(self, node: "")
        var needs: [AccessQuestion] = [.write(.service, self.name)]
        if let destination = row.proxiedService { needs.append(.write(.service, destination)) }
        if RawEnvoyConfig.mayRunCode(proxyJSON: row.proxyJSON) { needs.append(.write(.mesh)) }
        return needs
    }

    fileprivate var rowID: String { self.id.isEmpty ? self.name : self.id }
}

extension ServiceInstance {
    fileprivate var needToChange: AccessQuestion { .write(.service, self.name) }
}

extension HealthCheck {
    fileprivate var needToChange: AccessQuestion {
        self.serviceID.isEmpty ? .write(.node, self.node) : .write(.service, self.serviceName)
    }
}

extension LogCheck {
    /// The right that is needed for the check of a service that is not there.
    fileprivate var needByItsWords: AccessQuestion {
        .write(.service, self.serviceName.isEmpty ? self.serviceID : self.serviceName)
    }
}

extension LogKVPut {
    var need: AccessQuestion { .init(.write, .key, .named(ByteKey(self.key.array))) }
}

extension LogKVDelete {
    var need: AccessQuestion {
        let key = ByteKey(self.key.array)
        return .init(.write, .key, self.mode == .deleteTree ? .beneath(key) : .named(key))
    }
}

extension LogTxnKV {
    /// Nil for a read: what the caller may not see is left out of the results. Conditions need the right to read, because the
    /// outcome tells whether they hold.
    var need: AccessQuestion? {
        let key = ByteKey(self.key.array)
        return switch self.verb {
        case .kvGet, .kvGetOrEmpty, .kvGetTree: nil
        case .kvCheckIndex, .kvCheckSession, .kvCheckNotExists, .UNRECOGNIZED: .init(.read, .key, .named(key))
        case .kvSet, .kvCas, .kvLock, .kvUnlock, .kvDelete, .kvDeleteCas: .init(.write, .key, .named(key))
        case .kvDeleteTree: .init(.write, .key, .beneath(key))
        }
    }
}

extension LogRowVerb {
    fileprivate var writes: Bool { self == .rowSet || self == .rowCas }
}

extension Registry {
    /// True if the node exists, and the registration leaves its row as it is.
    fileprivate func keepsNode(_ register: LogRegister) -> Bool {
        guard let existing = self.node(named: register.node.name).value else { return false }
        if register.skipNodeUpdate { return true }
        var same = Node(register.node)
        (same.createIndex, same.modifyIndex) = (existing.createIndex, existing.modifyIndex)
        if same.id.isEmpty { same.id = existing.id }
        if same.datacenter.isEmpty { same.datacenter = existing.datacenter }
        return same == existing
    }
}
