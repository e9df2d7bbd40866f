import AccessPolicy
import ClusterAPI
import FoundationEssentials
import Protocol
import Registry
import Units

/// Makes tokens that expire and services with a limit for being critical. It checks what the leader's jobs do with them (I35).
struct ExpiringRows {
    private static let second: UInt64 = SwarmOptions.second
    private static let node: String = "unmanaged"
    private static let criticalLimit: UInt64 = 4 * second

    private struct Row {
        let id: String
        let isToken: Bool
        /// It must not be removed before this time.
        let end: UInt64
        /// Nil while it is missing. False for a service whose check passes.
        var isRemovable: Bool?
        var changedAt: UInt64 = 0
    }

    private var rows: [Row] = []

    mutating func nextCommand(at now: UInt64, _ random: inout SimulationRandom) -> LogCommand {
        if random.chance(0.3), let row = self.rows.last(where: { !$0.isToken && $0.isRemovable == true }) {
            return Self.registration(row.id, status: "passing")
        }
        let id: String = "20000000-0000-4000-8000-\(100_000_000_000 + self.rows.count)"
        if random.chance(0.6) {
            // The clock of a server may run fast.
            self.rows.append(Row(id: id, isToken: false, end: now + Self.criticalLimit / 4 * 3))
            return Self.registration(id, status: "critical")
        }
        let end: UInt64 = now + random.within(0...20 * Self.second)
        self.rows.append(Row(id: id, isToken: true, end: end))
        var token = AccessToken()
        (token.id, token.secretHash, token.expirationTime) = (id, SimulatedTokens.secrets.hash(id), end)
        return DocumentStore.putting(token.document)
    }

    private static func registration(_ id: String, status: String) -> LogCommand {
        var (command, check) = (LogCommand(), LogCheck())
        (check.node, check.id, check.name, check.serviceID, check.status) = (self.node, id, id, id, status)
        check.definitionJson = .init(
            Array(#"{"DeregisterCriticalServiceAfter":"\#(self.criticalLimit / self.second)s"}"#.utf8))
        (command.register.node.name, command.register.node.address) = (self.node, "192.0.2.2")
        (command.register.service.id, command.register.service.name, command.register.checks) = (id, "batch", [check])
        return command
    }

    /// Call it after each committed entry.
    /// - Parameter isReplaced: true if the whole state was replaced.
    /// - Returns: a row that was removed too early.
    mutating func note(_ registry: Registry, isReplaced: Bool, at now: UInt64) -> String? {
        for (place, row) in self.rows.enumerated() {
            let isRemovable: Bool? =
                row.isToken
                ? registry.document(AccessToken.kind, namedExactly: row.id).value.map { _ in true }
                : registry.check(row.id, onNode: Self.node).map { $0.status == .critical }
            guard isRemovable != row.isRemovable else { continue }
            (self.rows[place].isRemovable, self.rows[place].changedAt) = (isRemovable, now)
            if isRemovable == nil, !isReplaced, row.isRemovable == false || now < row.end { return row.id }
        }
        return nil
    }

    /// A row that should be gone, because the servers have worked since `troubledAt`.
    func overdue(at now: UInt64, troubledAt: UInt64) -> String? {
        self.rows.first { row in
            row.isRemovable == true
                && now > max(row.end, row.changedAt, troubledAt) + (row.isToken ? 45 : 18) * Self.second
        }?.id
    }
}
