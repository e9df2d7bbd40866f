import PersistentMap
import Protocol
import Units

extension Registry {
    /// Registers node, service and checks completely or not at all. Parts that are stored already do not change any index.
    /// - Returns: the session that the registration depends on; nil when the registration stays until it is removed.
    mutating func applyRegister(
        _ register: LogRegister, _ context: inout ApplyContext
    ) throws(CommandFailure) -> String? {
        let before = self
        let progress = context.progress
        do {
            try self.register(register, &context)
            return try self.applyLease(of: register, &context)
        } catch {
            self = before
            context.revert(to: progress)
            throw error
        }
    }

    private mutating func register(_ register: LogRegister, _ context: inout ApplyContext) throws(CommandFailure) {
        var node = Node(register.node)
        guard !node.name.isEmpty, !node.address.isEmpty || register.skipNodeUpdate else {
            throw .invalid("Must provide node and address")
        }
        let existing = self.nodes.get(foldedKey(node.name))
        // The node was deregistered after the sender last looked at it. Storing it again would create a node without an
        // address, which nobody can reach.
        if existing == nil, node.address.isEmpty { throw .invalid("Node \(quoted(node.name)) is not registered") }
        if existing == nil || !register.skipNodeUpdate {
            do {
                try self.ensureNode(&node, &context)
            } catch {
                throw error.prefixed("failed inserting node: ")
            }
        }
        if register.hasService {
            var service = ServiceInstance(register.service, node: node.name)
            guard !service.name.isEmpty else { throw .invalid("Must provide service name with ID") }
            if service.id.isEmpty { service.id = service.name }
            try self.ensureService(service, &context)
        }
        for message in register.checks {
            var check = try HealthCheck(message, at: context.index)
            if check.node.isEmpty { check.node = node.name }
            guard sameFolded(check.node, node.name) else {
                throw .invalid("check node \(quoted(check.node)) does not match node \(quoted(node.name))")
            }
            do {
                try self.ensureCheck(check, &context)
            } catch {
                throw error.prefixed("failed inserting check: ", " on node \(quoted(check.node))")
            }
        }
    }

    /// Succeeds also when there is nothing to remove.
    mutating func applyDeregister(_ deregister: LogDeregister, _ context: inout ApplyContext) throws(CommandFailure) {
        guard !deregister.node.isEmpty else { throw .invalid("Must provide node") }
        if !deregister.serviceID.isEmpty {
            self.removeService(deregister.serviceID, on: deregister.node, &context)
        } else if !deregister.checkID.isEmpty {
            self.removeCheck(deregister.checkID, on: deregister.node, &context)
        } else {
            self.removeNode(deregister.node, &context)
        }
    }
}

extension CommandFailure {
    func prefixed(_ prefix: String, _ suffix: String = "") -> CommandFailure {
        switch self {
        case .refused(let kind, let text): .refused(kind, prefix + text + suffix)
        case .stop: self
        }
    }
}

// MARK: - Nodes

extension Registry {
    /// Finds the node by its id, and renames it if the request has another name. Without an id, finds it by its name;
    /// the stored node then keeps its id.
    mutating func ensureNode(_ node: inout Node, _ context: inout ApplyContext) throws(CommandFailure) {
        var existing: Node?
        if !node.id.isEmpty {
            existing = self.nodesByID.get(foldedKey(node.id)).flatMap { self.nodes.indexed($0) }
            if let known = existing {
                if !sameFolded(known.name, node.name) {
                    if let why = self.nameConflict(of: node, allowingNoID: false) {
                        let renaming = "Error while renaming Node ID: \(quoted(node.id)) (\(node.address)): "
                        throw .invalid(renaming + why)
                    }
                    self.removeNode(known.name, &context)
                }
            } else if let why = self.nameConflict(of: node, allowingNoID: true) {
                throw .invalid("Error while renaming Node ID: \(quoted(node.id)): \(why)")
            } else {
                self.removeDeadAgent(named: node.name, &context)
            }
        }
        let key = foldedKey(node.name)
        if existing == nil { existing = self.nodes.get(key) }
        node.createIndex = existing?.createIndex ?? context.index
        node.modifyIndex = existing?.modifyIndex ?? context.index
        if let existing {
            if node.id.isEmpty { node.id = existing.id }
            if node == existing { return }
        }
        node.modifyIndex = context.index
        self.loadNode(node)
        context.changes.append(.node(before: existing, after: node))
        self.tableIndexes.nodes = context.index
        context.touch(.nodes, key)
        self.bumpServices(on: node.name, &context)
    }

    /// Removes the rows of an agent that lost its disk and returns with the same name but a new id. This agent does not
    /// know its earlier registrations, so nobody would ever check or remove them. A node without the agent's own check
    /// was registered by hand and keeps its rows.
    private mutating func removeDeadAgent(named name: String, _ context: inout ApplyContext) {
        guard let other = self.nodes.get(foldedKey(name)), !other.id.isEmpty,
            self.checks.contains(checkKey(other.name, Self.agentCheckID))
        else { return }
        self.removeNode(other.name, &context)
    }

    /// A node keeps its name as long as its agent is alive. A node without the agent's own check was registered by
    /// hand, and another node may take its name.
    private func nameConflict(of node: Node, allowingNoID: Bool) -> String? {
        guard let other = self.nodes.get(foldedKey(node.name)), !sameFolded(other.id, node.id) else { return nil }
        let agentCheck = self.checks.get(checkKey(other.name, Self.agentCheckID))
        let isAlive = agentCheck.map { $0.status != .critical } ?? false
        guard isAlive, !(other.id.isEmpty && allowingNoID) else { return nil }
        return "Node name \(node.name) is reserved by node \(other.id) with name \(other.name) (\(other.address))"
    }

    /// The id of the check that says whether a node's agent is alive. The name is Consul's.
    public static let agentCheckID = "serfHealth"

    mutating func removeNode(_ name: String, _ context: inout ApplyContext) {
        let key = foldedKey(name)
        guard self.nodes.contains(key) else { return }
        for service in self.instances(on: name) { self.removeService(service.id, on: name, &context) }
        for check in self.nodeChecks(name) { self.removeCheck(check.id, on: name, &context) }
        self.destroySessions(on: name, &context)
        self.dropDocuments(of: .node(name), &context)
        invariant(
            !self.services.rows.containsPrefix(onNodePrefix(name))
                && !self.checks.rows.containsPrefix(checksPrefix(name))
                && !self.sessionsByNode.containsPrefix(onNodePrefix(name)),
            "entry \(context.index) removes a node, but leaves \(self.instances(on: name).count) services, "
                + "\(self.nodeChecks(name).count) checks and \(self.sessions(onNode: name).value.count) sessions")
        if let node = self.nodes.remove(key) {
            if !node.id.isEmpty { self.nodesByID.remove(foldedKey(node.id)) }
            self.nodesByAddress.move(key, fromAddress: node.address, to: nil)
            context.changes.append(.node(before: node, after: nil))
        }
        self.tableIndexes.nodes = context.index
        context.touch(.nodes, key)
    }

    mutating func loadNode(_ node: Node) {
        let key = foldedKey(node.name)
        let earlier = self.nodes.get(key)
        if let earlier, !earlier.id.isEmpty { self.nodesByID.remove(foldedKey(earlier.id)) }
        self.nodes.set(key, node.pooled())
        self.nodesByAddress.move(self.nodes.storedKey(key), fromAddress: earlier?.address, to: node.address)
        if !node.id.isEmpty { self.nodesByID.set(foldedKey(node.id), key) }
    }
}

// MARK: - Services

extension Registry {
    mutating func ensureService(_ service: ServiceInstance, _ context: inout ApplyContext) throws(CommandFailure) {
        guard let node = self.nodes.get(foldedKey(service.node)) else { throw .invalid("Missing node registration") }
        var service = service
        service.node = node.name
        let existing = self.services.get(onNodeKey(service.node, service.id))
        service.createIndex = existing?.createIndex ?? context.index
        service.modifyIndex = existing?.modifyIndex ?? context.index
        if service == existing { return }
        service.modifyIndex = context.index
        let meshNames: UInt128 = self.meshNameIndex.rows.hash
        self.loadService(service)
        self.touchMesh(of: service, names: meshNames, &context)
        context.changes.append(.service(before: existing, after: service))
        self.tableIndexes.services = context.index
        context.touch(.services, servicesOnNodeWatchKey(service.node))
        self.bumpService(service.name, &context)
        guard let existing else { return }
        if !sameFolded(existing.name, service.name) { self.instanceLeft(existing.name, &context) }
        if existing.name != service.name || existing.tags != service.tags
            || self.moves(existing, to: service.address, service.port)
        {
            self.retagChecks(of: service, &context)
        }
    }

    /// Fabio waits only on the list of all checks. So they get a new index when their instance gets another address or port.
    func moves(_ stored: ServiceInstance, to address: String, _ port: UInt32) -> Bool {
        self.featureLevel >= Self.followingChecksLevel
            && (stored.port != port || !stored.address.utf8.elementsEqual(address.utf8))
    }

    /// Copies the service's new name and tags to its checks.
    private mutating func retagChecks(of service: ServiceInstance, _ context: inout ApplyContext) {
        for var check in self.serviceChecks(service.id, on: service.node) {
            check.serviceName = service.name
            check.serviceTags = service.tags
            check.modifyIndex = context.index
            self.loadCheck(check)
            self.tableIndexes.checks = context.index
            context.touchChecks(on: service.node)
            context.touch(.checks, check.status.watchKey)
        }
    }

    mutating func removeService(_ id: String, on node: String, _ context: inout ApplyContext) {
        let key = onNodeKey(node, id)
        guard let service = self.services.get(key) else { return }
        for check in self.serviceChecks(id, on: node) { self.removeCheck(check.id, on: node, &context) }
        invariant(
            !self.checksByService.contains(key),
            "entry \(context.index) leaves checks of the service of entry \(service.createIndex)")
        // The end of a check can end a lease, and that may have removed this service already.
        let wasThere: Bool = self.services.remove(key) != nil
        context.changes.append(.service(before: service, after: nil))
        self.endLease(ofService: id, on: node, &context)
        self.servicesByName.remove(key, from: foldedKey(service.name))
        self.servicesByAddress.move(key, fromAddress: service.address, to: nil)
        let meshNames: UInt128 = self.meshNameIndex.rows.hash
        if wasThere { self.noteProxy(key, service, isThere: false) }
        self.touchMesh(of: service, names: meshNames, &context)
        self.tableIndexes.services = context.index
        context.touch(.services, servicesOnNodeWatchKey(node))
        self.instanceLeft(service.name, &context)
    }

    /// A service that loses its last instance no longer has an index of its own. Watchers of the service get the index
    /// at which any service last lost its last instance.
    private mutating func instanceLeft(_ name: String, _ context: inout ApplyContext) {
        if self.servicesByName.contains(foldedKey(name)) {
            self.bumpService(name, &context)
            return
        }
        self.serviceIndexes.remove(foldedKey(name))
        self.tableIndexes.serviceExtinction = context.index
        context.touch(.services, foldedKey(name))
    }

    mutating func bumpService(_ name: String, _ context: inout ApplyContext) {
        let key = foldedKey(name)
        if self.serviceIndexes.get(key) == context.index { return }
        self.serviceIndexes.set(key, context.index)
        context.touch(.services, key)
    }

    mutating func bumpServices(on node: String, _ context: inout ApplyContext) {
        guard context.bumpedNodes.insert(foldedKey(node)).inserted else { return }
        for service in self.instances(on: node) { self.bumpService(service.name, &context) }
    }

    mutating func loadService(_ service: ServiceInstance) {
        let key = onNodeKey(service.node, service.id)
        let earlier = self.services.get(key)
        self.services.set(key, service.pooled())
        self.servicesByAddress.move(self.services.storedKey(key), fromAddress: earlier?.address, to: service.address)
        if let earlier { self.noteProxy(key, earlier, isThere: false) }
        self.noteProxy(self.services.storedKey(key), service, isThere: true)
        let name = foldedKey(service.name)
        if let earlier {
            let earlierName = foldedKey(earlier.name)
            if earlierName == name { return }
            self.servicesByName.removeExisting(key, from: earlierName)
        }
        self.servicesByName.insert(self.services.storedKey(key), into: name)
    }

    /// The instances on a node, in order of the service ids.
    func instances(on node: String) -> [ServiceInstance] {
        var instances: [ServiceInstance] = []
        self.services.rows.forEachRun(prefix: onNodePrefix(node)) { run in
            for slot in run.indices { instances.append(run[slot].row) }
        }
        return instances
    }
}

// MARK: - Checks

extension Registry {
    /// A critical check ends all sessions that depend on it, even if it was critical before.
    mutating func ensureCheck(_ check: HealthCheck, _ context: inout ApplyContext) throws(CommandFailure) {
        guard let node = self.nodes.get(foldedKey(check.node)) else { throw .invalid("Missing node registration") }
        var check = check
        check.node = node.name
        if check.serviceID.isEmpty {
            check.serviceName = ""
            check.serviceTags = []
        } else {
            guard let service = self.services.get(onNodeKey(check.node, check.serviceID)) else {
                throw .invalid("Missing service registration")
            }
            check.serviceName = service.name
            check.serviceTags = service.tags
        }
        let key = checkKey(check.node, check.id)
        if check.status == .critical { self.destroySessions(boundTo: key, &context) }
        let existing = self.checks.get(key)
        check.createIndex = existing?.createIndex ?? context.index
        check.modifyIndex = existing?.modifyIndex ?? context.index
        if check == existing { return }
        check.modifyIndex = context.index
        self.loadCheck(check, key: key)
        context.noteCheck(before: existing, after: check)
        if let existing, existing.status != check.status { context.touch(.checks, existing.status.watchKey) }
        self.checkChanged(check, &context)
        if let existing, !sameFolded(existing.serviceID, check.serviceID) { self.bumpServices(of: existing, &context) }
    }

    mutating func removeCheck(_ id: String, on node: String, _ context: inout ApplyContext) {
        let key = checkKey(node, id)
        guard let check = self.unloadCheck(key) else { return }
        context.noteCheck(before: check, after: nil)
        self.destroySessions(boundTo: key, &context)
        self.checkChanged(check, &context)
    }

    private mutating func checkChanged(_ check: HealthCheck, _ context: inout ApplyContext) {
        self.tableIndexes.checks = context.index
        context.touchChecks(on: check.node)
        context.touch(.checks, check.status.watchKey)
        self.bumpServices(of: check, &context)
    }

    /// A check of the node itself affects every service on the node.
    private mutating func bumpServices(of check: HealthCheck, _ context: inout ApplyContext) {
        if check.serviceID.isEmpty {
            self.bumpServices(on: check.node, &context)
        } else {
            self.bumpService(check.serviceName, &context)
        }
    }

    mutating func loadCheck(_ check: HealthCheck, key known: ByteKey? = nil) {
        let key = known ?? checkKey(check.node, check.id)
        let earlier = self.checks.get(key)
        self.checks.set(key, check.pooled())
        self.agentCount += (check.id == Self.agentCheckID ? 1 : 0) - (earlier?.id == Self.agentCheckID ? 1 : 0)
        if earlier == nil, check.isOfMember { self.memberChecks.insert(self.checks.storedKey(key), into: ByteKey([])) }
        if let group = earlier?.followedSessions { self.checksBySession.remove(key, from: group) }
        if let group = check.followedSessions { self.checksBySession.insert(self.checks.storedKey(key), into: group) }
        let isMoved = !(earlier.map { sameFolded($0.serviceID, check.serviceID) } ?? false)
        if earlier?.status == check.status, !isMoved { return }
        let stored = self.checks.storedKey(key)
        if earlier?.status != check.status {
            if let earlier { self.checksByStatus.removeExisting(key, from: earlier.status.key) }
            self.checksByStatus.insert(stored, into: check.status.key)
        }
        if isMoved {
            if let earlier {
                self.checksByService.removeExisting(key, from: onNodeKey(earlier.node, earlier.serviceID))
            }
            self.checksByService.insert(stored, into: self.services.storedKey(onNodeKey(check.node, check.serviceID)))
        }
    }

    /// Removes the row and its index entries.
    mutating func unloadCheck(_ key: ByteKey) -> HealthCheck? {
        guard let check = self.checks.remove(key) else { return nil }
        if check.id == Self.agentCheckID { self.agentCount -= 1 }
        if check.isOfMember { self.memberChecks.remove(key, from: ByteKey([])) }
        if let group = check.followedSessions { self.checksBySession.remove(key, from: group) }
        self.checksByStatus.removeExisting(key, from: check.status.key)
        self.checksByService.removeExisting(key, from: onNodeKey(check.node, check.serviceID))
        return check
    }

    /// The checks of one instance, in order of their ids. The id "" means those of the node itself.
    func serviceChecks(_ id: String, on node: String) -> [HealthCheck] {
        var checks: [HealthCheck] = []
        self.checksByService.forEach(in: onNodeKey(node, id)) { key in
            if let check = self.checks.indexed(key) { checks.append(check) }
        }
        return checks
    }

    /// The checks of the node and of its services, in order of the check ids.
    func nodeChecks(_ node: String) -> [HealthCheck] {
        var checks: [HealthCheck] = []
        self.checks.rows.forEachRun(prefix: checksPrefix(node)) { run in
            for slot in run.indices { checks.append(run[slot].row) }
        }
        return checks
    }
}
