import Protocol
import Registry
import Units

/// A client agent may write only the rows of its own node. Its server checks this, and the leader checks it again.
package enum OwnNodeRule {
    package static let refusal = "an agent may write only its own node's registrations"

    /// While an agent's name belongs to another machine, the agent can't change or remove that machine's node, services
    /// or checks. If that machine's agent is gone, a batch that also registers something is allowed, because the
    /// registration takes over the name.
    package static func mayUseName(
        _ name: String, id: NodeID, for command: LogCommand, in registry: @autoclosure () -> Registry
    ) -> Bool {
        let parts = Self.parts(of: command)
        // The registry itself refuses a registration that claims the name of a living node for another id.
        if parts.allSatisfy({ Self.claimsName($0) }) { return true }
        let registry = registry()
        let owner = registry.node(named: name).value?.id ?? ""
        if owner.isEmpty || owner == id.uuid { return true }
        let ownerCheck = registry.check(Registry.agentCheckID, onNode: name)
        return (ownerCheck?.status ?? .critical) == .critical && !parts.allSatisfy { Self.isRemoval($0) }
            && parts.allSatisfy { Self.isRemoval($0) || Self.claimsName($0) }
    }

    /// The commands of a batch, or the command itself.
    private static func parts(of command: LogCommand) -> [LogCommand] {
        guard case .batch(let batch)? = command.kind else { return [command] }
        return batch.commands.flatMap { Self.parts(of: $0) }
    }

    private static func claimsName(_ command: LogCommand) -> Bool {
        guard case .register(let register)? = command.kind else { return false }
        return !register.node.id.isEmpty && !register.skipNodeUpdate
    }

    /// True if the command only registers its node with an id.
    package static func onlyClaimsName(_ command: LogCommand) -> Bool {
        Self.parts(of: command).allSatisfy { Self.claimsName($0) }
    }

    private static func isRemoval(_ command: LogCommand) -> Bool {
        if case .deregister? = command.kind { true } else { false }
    }
}
