import Protocol
import Registry
import Units

// The rights that commands need. They are derived from the command itself, so that no way to write can miss them.

extension Caller {
    /// Throws if the caller may not do everything that the command does.
    /// - Parameter registry: the state that the command will change.
    public func requireRights(for command: LogCommand, in registry: Registry) throws(AccessRefusal) {
        if self.isUnlimited { return }
        switch command.kind {
        case .kvPut(let put): try self.require(.init(.write, .key, .named(ByteKey(put.key.array))))
        case .kvDelete(let delete):
            let key = ByteKey(delete.key.array)
            try self.require(.init(.write, .key, delete.mode == .deleteTree ? .beneath(key) : .named(key)))
        case .txn(let txn): for operation in txn.ops { try self.requireRights(for: operation, in: registry) }
        case .sessionCreate(let create): try self.require(.write(.session, create.node))
        case .sessionDestroy(let destroy):
            for id in destroy.ids {
                guard let session = registry.session(id).value else { continue }
                try self.require(.write(.session, session.node))
            }
        case .register(let register): try self.requireRights(for: register, in: registry)
        case .deregister(let deregister): try self.requireRights(for: deregister, in: registry)
        case .batch(let batch): for command in batch.commands { try self.requireRights(for: command, in: registry) }
        // These are written by the cluster itself, or by routes that have checked the rights of their kind.
        case .documentPut, .documentDelete, .stateHash, .restoreBegin, .restoreChunk, .restoreCommit,
            .setFeatureLevel, .revokeNode, nil:
            try self.require(.write(.operator))
        }
    }

    /// The rights that a client agent's own registrations need. Its certificate allows it to write its own node and the
    /// node's checks, to report the results of all checks there, and to remove everything there. Services and the definitions of
    /// their checks need the right for the service's name.
    public func requireServiceRights(for command: LogCommand, in registry: Registry) throws(AccessRefusal) {
        if self.isUnlimited { return }
        switch command.kind {
        case .register(let register):
            let node = register.node.name
            if register.hasService { try self.requireRights(for: register.service, onNode: node, in: registry) }
            for check in register.checks where !check.serviceID.isEmpty {
                let isNew = register.hasService && register.service.id == check.serviceID
                if isNew || registry.check(check.id, onNode: node)?.message.hasSameDefinition(as: check) == true {
                    continue
                }
                try self.requireRights(for: check, onNode: node, in: registry)
            }
        case .batch(let batch):
            for command in batch.commands { try self.requireServiceRights(for: command, in: registry) }
        default: break
        }
    }

    private func requireRights(for register: LogRegister, in registry: Registry) throws(AccessRefusal) {
        let name = register.node.name
        if !register.skipNodeUpdate || registry.node(named: name).value == nil {
            try self.requireRights(for: register.node, in: registry)
        }
        if register.hasService { try self.requireRights(for: register.service, onNode: name, in: registry) }
        for check in register.checks { try self.requireRights(for: check, onNode: name, in: registry) }
    }

    /// A registration that leaves the node as it is needs no right for the node.
    private func requireRights(for node: LogNode, in registry: Registry) throws(AccessRefusal) {
        if let existing = registry.node(named: node.name).value {
            var same = Node(node)
            (same.createIndex, same.modifyIndex) = (existing.createIndex, existing.modifyIndex)
            if same.id.isEmpty { same.id = existing.id }
            if same.datacenter.isEmpty { same.datacenter = existing.datacenter }
            if same == existing { return }
        }
        try self.require(.write(.node, node.name))
    }

    /// Besides the service's own name, this needs the right for the service that it replaces, and for the one that it
    /// is a proxy of.
    private func requireRights(
        for service: LogService, onNode node: String, in registry: Registry
    ) throws(AccessRefusal) {
        try self.require(.write(.service, service.name))
        if let replaced = registry.instance(service.id, onNode: node), replaced.name != service.name {
            try self.require(.write(.service, replaced.name))
        }
        if let destination = ServiceInstance(service, node: node).proxiedService {
            try self.require(.write(.service, destination))
        }
    }

    private func requireRights(
        for check: LogCheck, onNode node: String, in registry: Registry
    ) throws(AccessRefusal) {
        let node = check.node.isEmpty ? node : check.node
        let known = registry.instance(check.serviceID, onNode: node)?.name
        // The registry ignores the name in the request. It counts only if the same write brings the service.
        let service = known ?? (check.serviceName.isEmpty ? check.serviceID : check.serviceName)
        try self.require(check.serviceID.isEmpty ? .write(.node, node) : .write(.service, service))
    }

    /// The right for the node is enough for everything on it.
    private func requireRights(for deregister: LogDeregister, in registry: Registry) throws(AccessRefusal) {
        let node = AccessQuestion.write(.node, deregister.node)
        if self.permits(node) { return }
        let services = registry.nodeServices(deregister.node).value?.services ?? []
        var id = deregister.serviceID
        if id.isEmpty, !deregister.checkID.isEmpty {
            id = registry.check(deregister.checkID, onNode: deregister.node)?.serviceID ?? ""
        }
        guard !id.isEmpty, let service = services.first(where: { $0.id == id }) else { throw self.refusal(of: node) }
        try self.require(.write(.service, service.name))
    }

    /// Reads within a transaction need no right: what the caller may not see is left out of the results. Conditions need
    /// the right to read, because the outcome tells whether they hold.
    public func requireRights(for operation: LogTxnOp, in registry: Registry) throws(AccessRefusal) {
        switch operation.kind {
        case .kv(let kv): if let need = Self.need(of: kv) { try self.require(need) }
        case .node(let node):
            let exists = registry.node(named: node.node.name).value != nil
            // Creates a node only if there is none.
            let changesNothing = node.verb == .rowGet || node.verb == .rowCas && node.index == 0 && exists
            if !changesNothing { try self.require(.write(.node, node.node.name)) }
        case .service(let service):
            if service.verb == .rowGet { return }
            var named = service.service
            let known = registry.instance(named.id, onNode: service.node)
            if named.name.isEmpty { named.name = known?.name ?? named.id }
            try self.requireRights(for: named, onNode: service.node, in: registry)
        case .check(let check):
            if check.verb == .rowGet { return }
            try self.requireRights(for: check.check, onNode: check.check.node, in: registry)
        case .session(let session):
            if let found = registry.session(session.deleteID).value { try self.require(.write(.session, found.node)) }
        case nil: break
        }
    }

    /// Nil for a read, which needs no right.
    static func need(of kv: LogTxnKV) -> AccessQuestion? {
        let key = ByteKey(kv.key.array)
        return switch kv.verb {
        case .kvGet, .kvGetOrEmpty, .kvGetTree: nil
        case .kvCheckIndex, .kvCheckSession, .kvCheckNotExists, .UNRECOGNIZED: .init(.read, .key, .named(key))
        case .kvSet, .kvCas, .kvLock, .kvUnlock, .kvDelete, .kvDeleteCas: .init(.write, .key, .named(key))
        case .kvDeleteTree: .init(.write, .key, .beneath(key))
        }
    }
}

extension Registry {
    /// The instance that a write with this id concerns. The catalog ignores the ASCII case of ids.
    func instance(_ id: String, onNode node: String) -> ServiceInstance? {
        let wanted = id.asciiLowercased
        return self.nodeServices(node).value?.services.first {
            $0.id.utf8.count == wanted.utf8.count && $0.id.asciiLowercased.utf8.elementsEqual(wanted.utf8)
        }
    }
}

extension LogCommand {
    /// True if a client agent's certificate is enough for this command of its own node, so that its token does not matter.
    public func needsNoToken(in registry: Registry) -> Bool {
        do throws(AccessRefusal) {
            try Caller.nobody.requireServiceRights(for: self, in: registry)
            return true
        } catch {
            return false
        }
    }
}

extension LogCheck {
    /// True if two checks of one node differ at most in their status and output.
    public func hasSameDefinition(as other: LogCheck) -> Bool {
        var same = self
        (same.node, same.status, same.output) = (other.node, other.status, other.output)
        return same == other
    }
}
