import Protocol
import Registry
import Units

/// A client agent may write only the rows of its own node. Its server checks this, and the leader checks it again.
public enum OwnNodeRule {
    public static let refusal = "an agent may write only its own node's registrations"

    /// While an agent's name belongs to another node, the agent can't change or remove that node, its services or its checks. A
    /// registration takes over the name of a failed agent, but never its services.
    public static func mayUseName(_ name: String, id: NodeID, for command: LogCommand, in registry: Registry) -> Bool {
        let holder: NameHolder = .init(of: name, askedBy: id, in: registry)
        let parts: [LogCommand] = Self.parts(of: command)
        let takesOver: Bool =
            parts.contains { Self.claimsName($0) } && parts.allSatisfy { Self.isRemoval($0) || Self.claimsName($0) }
        return switch holder {
        case .nobody, .asker: true
        case .byHand: false
        // The registry refuses these itself, and names the other node.
        case .livingAgent: parts.allSatisfy { Self.claimsName($0) }
        case .consulAgent: takesOver || registry.node(named: name).value?.id == ""
        // The registry leaves the old rows in place if the agent's check is gone, or if it renames a node.
        case .failedAgent:
            takesOver && registry.node(withID: id.uuid).value == nil
                && !parts.contains { $0.deregister.checkID.asciiLowercased == Registry.agentCheckID.asciiLowercased }
        }
    }

    /// People and scripts pass a node's address to `ssh`.
    public static func isPlain(address: String) -> Bool {
        !address.hasPrefix("-") && address.utf8.allSatisfy { $0 > 0x20 && $0 != 0x7F }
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
    public static func onlyClaimsName(_ command: LogCommand) -> Bool {
        Self.parts(of: command).allSatisfy { Self.claimsName($0) }
    }

    private static func isRemoval(_ command: LogCommand) -> Bool {
        if case .deregister? = command.kind { true } else { false }
    }
}
