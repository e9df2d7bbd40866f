import Protocol
import Raft
import Registry
import Units

// The leader maintains the nodes in the catalog. Their leases determine the status of the check `serfHealth`. As in
// Consul, the servers of the cluster are in the catalog with the service `consul`.
extension Replica {
    /// Changes the checks of nodes whose lease has expired and of nodes that have come back.
    mutating func judgeNodes(at now: Instant, wallTime: UInt64, into directives: inout [ReplicaDirective]) {
        var judged = 0
        while judged < 256, let name = self.duties?.nodes.popExpired(at: now) {
            judged += 1
            guard self.registry.hasCheck(Self.serfHealth, onNode: name),
                !self.registry.hasCriticalCheck(Self.serfHealth, onNode: name)
            else { continue }
            self.duties?.nodes.set(name, deadline: now + self.settings.nodeLease)
            if self.isAwaited(name, at: now, wallTime: wallTime) { continue }
            self.proposeHealth(of: name, alive: false, at: now, wallTime: wallTime, into: &directives)
        }
        let revived = self.duties?.revived ?? []
        self.duties?.revived.removeAll()
        for name in revived where self.registry.isMisjudged(Self.serfHealth, aliveNode: name) {
            self.proposeHealth(of: name, alive: true, at: now, wallTime: wallTime, into: &directives)
        }
    }

    /// Prepares the registration of a node by its own agent. Other commands stay as they are.
    ///
    /// A new node gets its check in the same entry. Without the check, the node would look like one that was registered
    /// by hand. If its agent died then, its services would be passing forever.
    mutating func admitOwnNode(of envelope: inout LogEnvelope, at now: Instant) {
        guard let node = envelope.command.firstRegistration?.node, !node.id.isEmpty,
            Self.folded(node.id) == Self.folded(NodeID(envelope.originNode).uuid)
        else { return }
        if let owner = self.registry.node(named: node.name).value {
            if Self.folded(owner.id) != Self.folded(node.id) {
                self.noteClaim(against: owner, at: now)
            } else if self.registry.hasCheck(Self.serfHealth, onNode: node.name) {
                return
            }
        }
        envelope.command.add(Self.healthCheck(of: node.name, alive: true), to: node)
    }

    /// Gives a full lease to a node whose check the applied entry has created. The lease of the name's previous owner may
    /// have ended.
    mutating func grantFirstLease(after envelope: LogEnvelope, at now: Instant) {
        guard let register = envelope.command.firstRegistration, register.checks.last?.id == Self.serfHealth,
            let check = self.registry.check(Self.serfHealth, onNode: register.node.name),
            check.createIndex == self.registry.shownIndex
        else { return }
        self.duties?.nodes.set(Self.folded(check.node), deadline: now + self.settings.nodeLease)
    }

    /// Handles a machine that was reinstalled and registers under its old name with a new id. Its certificate proves
    /// that it belongs to the cluster, and the request proves that it is alive. The old node keeps the name while its
    /// own agent is alive. Otherwise its lease ends now, and the name is free after the next sweep.
    private mutating func noteClaim(against owner: Node, at now: Instant) {
        let name = Self.folded(owner.name)
        // The deadline minus a full lease is the time of the last sign of life.
        guard !owner.id.isEmpty, let deadline = self.duties?.nodes.deadline(of: name),
            now + self.settings.nodeLease >= deadline + self.settings.nameLease
        else { return }
        self.duties?.nodes.set(name, deadline: now)
    }

    private mutating func proposeHealth(
        of name: String, alive: Bool, at now: Instant, wallTime: UInt64, into directives: inout [ReplicaDirective]
    ) {
        // The node may have been deregistered since. Its check must not create it again.
        guard let spelled = self.registry.node(named: name).value?.name else { return }
        var register = LogRegister()
        register.node.name = spelled
        register.skipNodeUpdate = true
        register.checks = [Self.healthCheck(of: spelled, alive: alive)]
        var command = LogCommand()
        command.register = register
        self.decide(command, at: now, wallTime: wallTime, into: &directives)
    }

    /// The check `serfHealth`, which says whether a node's lease is valid. The texts are those of Consul.
    public static func healthCheck(of node: String, alive: Bool) -> LogCheck {
        var check = LogCheck()
        check.node = node
        check.id = Self.serfHealth
        check.name = "Serf Health Status"
        check.status = alive ? "passing" : "critical"
        check.output = alive ? "Agent alive and reachable" : "Agent not live or unreachable"
        return check
    }

    /// Makes the catalog contain every server of the configuration and no former one. Runs after each change of the
    /// configuration and once a minute.
    mutating func reconcileServers(at now: Instant, wallTime: UInt64, into directives: inout [ReplicaDirective]) {
        guard let duties = self.duties else { return }
        let configurationIndex = self.raft.configurationIndex
        let changed = duties.reconciledConfiguration != configurationIndex
        guard self.raft.commitIndex >= configurationIndex, changed || now.since(duties.reconciledAt) >= .seconds(60)
        else { return }
        self.duties?.reconciledConfiguration = configurationIndex
        self.duties?.reconciledAt = now
        let members = self.raft.configuration.allMembers
        for member in members {
            // If two incarnations of a server are members, the catalog shows the one that is alive.
            let hasTwin = members.contains { $0.name == member.name && $0.id != member.id }
            if hasTwin, !self.isAlive(member, at: now) { continue }
            var register = self.registration(of: member)
            let present = self.registry.node(named: member.name).value
            // An existing node is maintained by its own agent; two writers would overwrite each other. If the node is
            // missing, its agent's registration may be under way. Applying this command then leaves the node unchanged,
            // or creates it if it is still missing.
            register.skipNodeUpdate = present == nil || present?.id == register.node.id
            guard self.registry.lacks(register) else { continue }
            var command = LogCommand()
            if let present, present.id != register.node.id, !present.id.isEmpty {
                command.batch.commands = Self.replacement(of: present.name, by: register)
            } else {
                command.register = register
            }
            self.decide(command, at: now, wallTime: wallTime, into: &directives)
        }
        for name in self.registry.nodesWithService("consul") where !members.contains(where: { $0.name == name }) {
            var command = LogCommand()
            command.deregister.node = name
            self.decide(command, at: now, wallTime: wallTime, into: &directives)
        }
    }

    /// A living node keeps its name. A new incarnation takes over the name by removing the old node first.
    private static func replacement(of name: String, by register: LogRegister) -> [LogCommand] {
        var deregister = LogCommand()
        deregister.deregister.node = name
        var anew = LogCommand()
        anew.register = register
        anew.register.checks = [Self.healthCheck(of: register.node.name, alive: true)]
        return [deregister, anew]
    }

    private func registration(of member: Member) -> LogRegister {
        let (host, port) = Self.split(address: member.address)
        var register = LogRegister()
        register.node.id = member.id.uuid
        register.node.name = member.name
        register.node.address = host
        register.node.datacenter = self.settings.datacenter
        register.node.taggedAddresses = ["lan": host, "lan_ipv4": host, "wan": host, "wan_ipv4": host]
        register.node.meta = ["consul-network-segment": ""]
        register.service.id = "consul"
        register.service.name = "consul"
        register.service.port = UInt32(port)
        register.service.weightPassing = 1
        register.service.weightWarning = 1
        register.service.meta = ["non_voter": "false", "raft_version": "3", "version": SeraiVersion.ofConsul]
        if !self.registry.hasCheck(Self.serfHealth, onNode: member.name) {
            register.checks = [Self.healthCheck(of: member.name, alive: true)]
        }
        return register
    }

    /// Splits `host:port`. An IPv6 host may have brackets. The port is 0 when there is none.
    public static func split(address: String) -> (host: String, port: UInt16) {
        guard let colon = address.lastIndex(of: ":"), let port = UInt16(address[address.index(after: colon)...]) else {
            return (address, 0)
        }
        var host = address[..<colon]
        if host.hasPrefix("["), host.hasSuffix("]") { host = host.dropFirst().dropLast() }
        return (String(host), port)
    }
}

extension LogCommand {
    /// The registration itself, or the first one of a batch.
    fileprivate var firstRegistration: LogRegister? {
        switch self.kind {
        case .register(let register): register
        case .batch(let batch): batch.commands.lazy.compactMap(\.firstRegistration).first
        case .deregister, .kvPut, .kvDelete, .txn, .sessionCreate, .sessionDestroy, .stateHash, .restoreBegin,
            .restoreChunk, .restoreCommit, .setFeatureLevel, .revokeNode, .documentPut, .documentDelete, .copy, nil:
            nil
        }
    }

    /// Adds the check to each registration that stores this node, because each part of a batch can fail alone.
    fileprivate mutating func add(_ check: LogCheck, to node: LogNode) {
        if case .register(let register) = self.kind {
            guard register.node.id == node.id, register.node.name == node.name, !register.skipNodeUpdate else { return }
            self.register.checks.append(check)
        } else if case .batch(let batch) = self.kind {
            for index in batch.commands.indices { self.batch.commands[index].add(check, to: node) }
        }
    }
}
