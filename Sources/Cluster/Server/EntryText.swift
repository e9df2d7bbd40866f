import Protocol
import Raft
import SwiftProtobuf

/// Describes a log entry briefly for operators. Values are omitted, because they may be secrets.
public enum EntryText {
    /// - Parameter isDetailed: also names documents, such as tokens. That is only for files in the data directory.
    public static func of(_ payload: Payload, isDetailed: Bool = false) -> String {
        switch payload {
        case .noop: "no-op"
        case .configuration(let configuration): "configuration: " + self.of(configuration)
        case .command(let bytes):
            (try? LogEnvelope(serializedBytes: bytes)).map { self.of($0.command, isDetailed) }
                ?? "command that can't be read"
        }
    }

    public static func of(_ configuration: Configuration) -> String {
        func names(_ members: [Member]) -> String { members.map(\.name).joined(separator: ", ") }
        var text = "voters \(names(configuration.voters))"
        if let outgoing = configuration.outgoing { text += "; outgoing \(names(outgoing))" }
        if !configuration.learners.isEmpty { text += "; learners \(names(configuration.learners))" }
        return text
    }

    private static func of(_ command: LogCommand, _ isDetailed: Bool) -> String {
        guard let kind = command.kind else { return "command of a newer version" }
        // The name of the enum case is a sufficient description.
        let name = Mirror(reflecting: kind).children.first?.label ?? "command"
        switch kind {
        case .kvPut(let put): return "\(name) \(String(decoding: put.key, as: UTF8.self))"
        case .kvDelete(let delete): return "\(name) \(String(decoding: delete.key, as: UTF8.self))"
        case .register(let register):
            return "\(name) \(register.node.name)" + (register.hasService ? " \(register.service.id)" : "")
        case .deregister(let deregister):
            return "\(name) \(deregister.node) \(deregister.serviceID)\(deregister.checkID)"
        case .documentPut(let put) where isDetailed: return "\(name) \(put.kind) \(put.name)"
        case .documentDelete(let delete) where isDetailed: return "\(name) \(delete.kind) \(delete.name)"
        case .txn(let txn) where isDetailed:
            return "\(name) of \(txn.ops.count) "
                + txn.ops.prefix(8).map { String(decoding: $0.kv.key, as: UTF8.self) }.joined(separator: " ")
        case .batch(let batch) where isDetailed:
            return "\(name) of \(batch.commands.count): "
                + batch.commands.prefix(8).map { self.of($0, true) }.joined(separator: ", ")
        case .batch(let batch): return "\(name) of \(batch.commands.count)"
        default: return name
        }
    }
}
