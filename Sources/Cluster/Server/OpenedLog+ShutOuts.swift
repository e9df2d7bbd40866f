import Admission
import Certificates
import Protocol
import Raft
import Registry
import Storage
import Units

extension OpenedLog {
    /// The shut-outs, removals and bindings of keys in the entries after the snapshot. A server applies these entries only when it has
    /// found a leader, but it must refuse the nodes from its start on. Blocks.
    func unappliedShutOuts() throws(StorageError) -> Ledger {
        let restored = self.recovery.restored
        var level = LogCommand()
        level.setFeatureLevel.level = Registry.admissionLevel
        var commands = [level]
        var next = max(restored.firstIndex, (restored.snapshot?.index ?? .zero).next)
        while next <= restored.lastIndex {
            let page = try self.use { storage throws(StorageError) in
                try storage.entries(from: next, to: restored.lastIndex, maxBytes: 1 << 20)
            }
            guard let last = page.last else { break }
            commands += page.flatMap(Self.records)
            next = last.index.next
        }
        var registry = Registry()
        _ = registry.tryOut(commands)
        let shutOut: [NodeID] = Ledger(registry).shutOuts.filter { $0.role == .server }.map(\.nodeID)
        for server in shutOut + restored.formerMembers where self.name(of: server) == nil {
            var command = LogCommand()
            command.revokeNode.nodeID = server.rawValue
            _ = registry.tryOut([command])
        }
        return Ledger(registry)
    }

    /// Decodes only the few entries that contain the name of such a record.
    private static func records(in entry: Entry) -> [LogCommand] {
        guard case .command(let bytes) = entry.payload else { return [] }
        func has(_ word: String) -> Bool {
            let first: UInt8? = word.utf8.first
            return bytes.indices.contains { bytes[$0] == first && bytes[$0...].starts(with: word.utf8) }
        }
        guard has(ShutOut.kind) || has(Registry.bindingPrefix) && has(Registry.joinKind),
            let envelope = try? bytes.withUnsafeBytes({ try LogEnvelope(wire: $0) })
        else { return [] }
        return ([envelope.command] + envelope.command.batch.commands).filter { command in
            guard case .documentPut(let put)? = command.kind else { return false }
            return put.kind == ShutOut.kind || put.kind == Registry.joinKind
        }
    }
}
