import Protocol
import Registry
import Units

// Checks a caller against the rights that commands need (`CommandNeeds`). These are derived from the command itself, so that no way
// to write can miss them.

extension Caller {
    /// Throws if the caller may not do everything that the command does.
    /// - Parameter registry: the state that the command will change. See `needsNewestState`.
    public func requireRights(for command: LogCommand, in registry: Registry) throws(AccessRefusal) {
        if self.isUnlimited { return }
        switch command.kind {
        // The frequent ones, without a detour.
        case .kvPut(let put): try self.require(put.need)
        case .kvDelete(let delete): try self.require(delete.need)
        default: if let refusal = self.refusal(of: CommandNeeds.of(command, in: registry)) { throw refusal }
        }
    }

    /// Returns for each operation why the caller may not do it; nil if they may.
    public func refusals(of txn: LogTxn, in registry: Registry) -> [AccessRefusal?] {
        CommandNeeds.of(txn, in: registry).map { self.refusal(of: $0) }
    }

    /// The rights that a node's own registrations need besides its certificate (`WriterRole`).
    public func requireServiceRights(
        for command: LogCommand, in registry: Registry, ofServer: Bool = false
    ) throws(AccessRefusal) {
        if self.isUnlimited { return }
        let needs = CommandNeeds.of(command, in: registry, from: ofServer ? .server : .agent)
        if let refusal = self.refusal(of: needs) { throw refusal }
    }

    /// The leader's check of a command that a server has accepted. Nil if the caller may still do it.
    /// - Parameter registry: exactly the state that the command will be applied to.
    public func lastRefusal(
        of command: LogCommand, in registry: Registry, as standing: WriterRole
    ) -> AccessRefusal? {
        self.isUnlimited ? nil : self.refusal(of: CommandNeeds.finally(of: command, in: registry, from: standing))
    }

    /// True if stored rows decide whether the caller may send the command. The state must then contain every write that was
    /// confirmed before. A follower's own state may lack a row, or show it with an earlier owner. The leader
    /// must check such a command again (`lastRefusal`).
    public func needsNewestState(for command: LogCommand) -> Bool {
        !self.isUnlimited && command.replacesOwnedRows
            && ![AccessResource.node, .service, .session].allSatisfy { self.permits(.init(.write, $0, .all)) }
    }

    /// The command to propose once the rights are checked. A registration needs no right for a node that it leaves as it is.
    /// This one does so even if another write changes or removes the node first.
    public func confined(_ command: LogCommand) -> LogCommand {
        guard case .register(let register)? = command.kind, !self.permits(.write(.node, register.node.name)) else {
            return command
        }
        var command = command
        command.register.skipNodeUpdate = true
        command.register.node.address = ""
        return command
    }

    private func refusal(of needs: [CommandNeeds.Need]) -> AccessRefusal? {
        let lacking = needs.first { need in
            !self.permits(need.question) && !(need.otherwise.map { self.permits($0) } ?? false)
        }
        guard let lacking else { return nil }
        guard let id = lacking.missingService else { return self.refusal(of: lacking.question) }
        return AccessRefusal("Permission denied: Unknown service ID '\(id)': register the service before its checks")
    }
}

extension LogCommand {
    /// True if a node's certificate is enough for this command of its own node, so that its token does not matter.
    public func needsNoToken(in registry: Registry, ofServer: Bool = false) -> Bool {
        CommandNeeds.of(self, in: registry, from: ofServer ? .server : .agent).isEmpty
    }

    /// False if anybody may send the command, because it meets nothing that it could change.
    public func needsWritePermission(in registry: Registry) -> Bool {
        if case .register(let register)? = self.kind, register.hasService { return true }
        return CommandNeeds.of(self, in: registry).contains { $0.question.action == .write }
    }

    /// False if the command itself names everything that it needs a right for.
    fileprivate var replacesOwnedRows: Bool {
        switch self.kind {
        case .register, .deregister, .sessionDestroy, .batch: true
        case .txn(let txn): txn.ops.contains { if case .kv? = $0.kind { false } else { true } }
        case .kvPut, .kvDelete, .sessionCreate, .documentPut, .documentDelete, .stateHash, .restoreBegin, .restoreChunk,
            .restoreCommit, .setFeatureLevel, .revokeNode, .copy, nil:
            false
        }
    }
}

extension LogCheck {
    /// True if two checks of one node differ at most in their status, output and writer.
    public func hasSameDefinition(as other: LogCheck) -> Bool {
        var same: LogCheck = self.written(byAgent: false)
        (same.node, same.status, same.output) = (other.node, other.status, other.output)
        return same == other.written(byAgent: false)
    }
}
