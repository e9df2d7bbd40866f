import Protocol
import Registry
import Units

/// The smallest rights that writes need, whoever makes them. They come from the same rules that check a caller.
public enum AccessNeeds {
    /// - Parameter registry: the state that the command will change.
    public static func of(_ command: LogCommand, in registry: Registry) -> [AccessQuestion] {
        switch command.kind {
        // The frequent one, without a detour.
        case .kvPut(let put): [put.need]
        case .txn(let txn): self.of(txn, in: registry)
        default: self.questions(CommandNeeds.of(command, in: registry))
        }
    }

    public static func of(_ txn: LogTxn, in registry: Registry) -> [AccessQuestion] {
        zip(txn.ops, CommandNeeds.of(txn, in: registry)).flatMap { operation, needs in
            needs.isEmpty ? self.read(by: operation, in: registry) : self.questions(needs)
        }
    }

    /// The check of a missing service fails with every right.
    private static func questions(_ needs: [CommandNeeds.Need]) -> [AccessQuestion] {
        needs.filter { $0.missingService == nil }.map(\.question)
    }

    /// Reads in a transaction need no right, but without it, their rows are missing in the answer.
    private static func read(by operation: LogTxnOp, in registry: Registry) -> [AccessQuestion] {
        switch operation.kind {
        case .kv(let kv):
            let key = ByteKey(kv.key.array)
            return [.init(.read, .key, kv.verb == .kvGetTree ? .beneath(key) : .named(key))]
        case .node(let node): return [.read(.node, node.node.name)]
        case .service(let service):
            let known = registry.instance(service.service.id, onNode: service.node)
            return known.map { [.read(.service, $0.name)] } ?? []
        case .check(let check):
            guard let known = registry.check(check.check.id, onNode: check.check.node) else { return [] }
            return [known.serviceName.isEmpty ? .read(.node, known.node) : .read(.service, known.serviceName)]
        case .session, nil: return []
        }
    }
}
