import Protocol
import Registry
import Units

/// The rights that writes need, whoever makes them. They come from the same rules that check a caller.
public enum AccessNeeds {
    /// - Parameter registry: the state that the command will change.
    public static func of(_ command: LogCommand, in registry: Registry) -> [AccessQuestion] {
        switch command.kind {
        // The frequent ones, without a detour.
        case .kvPut(let put): return [.init(.write, .key, .named(ByteKey(put.key.array)))]
        case .txn(let txn): return self.of(txn, in: registry)
        case .deregister(let deregister) where !deregister.serviceID.isEmpty || !deregister.checkID.isEmpty:
            // The right for the node is enough, too. But it allows more.
            let needs = self.asked(refusing: .write(.node, deregister.node)) { caller throws(AccessRefusal) in
                try caller.requireRights(for: command, in: registry)
            }
            return needs ?? [.write(.node, deregister.node)]
        default:
            return self.asked { caller throws(AccessRefusal) in
                try caller.requireRights(for: command, in: registry)
            } ?? []
        }
    }

    public static func of(_ txn: LogTxn, in registry: Registry) -> [AccessQuestion] {
        txn.ops.flatMap { self.of($0, in: registry) }
    }

    /// Reads in a transaction need no right, but without it, their rows are missing in the answer.
    private static func of(_ operation: LogTxnOp, in registry: Registry) -> [AccessQuestion] {
        switch operation.kind {
        case .kv(let kv):
            if let need = Caller.need(of: kv) { return [need] }
            let key = ByteKey(kv.key.array)
            return [.init(.read, .key, kv.verb == .kvGetTree ? .beneath(key) : .named(key))]
        case .node(let node) where node.verb == .rowGet: return [.read(.node, node.node.name)]
        case .service(let service) where service.verb == .rowGet:
            let known = registry.instance(service.service.id, onNode: service.node)
            return known.map { [.read(.service, $0.name)] } ?? []
        case .check(let check) where check.verb == .rowGet:
            guard let known = registry.check(check.check.id, onNode: check.check.node) else { return [] }
            return [known.serviceName.isEmpty ? .read(.node, known.node) : .read(.service, known.serviceName)]
        case .node, .service, .check, .session, nil:
            return self.asked { caller throws(AccessRefusal) in
                try caller.requireRights(for: operation, in: registry)
            } ?? []
        }
    }

    /// Collects what one call asks, on one thread. So nothing protects it.
    private final class Questions: @unchecked Sendable { var all: [AccessQuestion] = [] }

    /// What `body` asks about a caller who may do everything but `refused`. Nil if that is not enough.
    private static func asked(
        refusing refused: AccessQuestion? = nil, _ body: (Caller) throws(AccessRefusal) -> Void
    ) -> [AccessQuestion]? {
        let questions = Questions()
        let caller = Caller(deciding: { question in
            if question == refused { return false }
            questions.all.append(question)
            return true
        })
        do throws(AccessRefusal) { try body(caller) } catch { return nil }
        return questions.all
    }
}
