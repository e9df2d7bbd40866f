import FoundationEssentials
import Protocol
import Synchronization

/// Limits what writes and reads may put into the replica's inbox. The rest of it is for Raft, leases and session renewals.
public final class InboxShares: Sendable {
    /// The number of writes, and of reads.
    public static let requestsMax: Int = 65_536
    /// What each write counts beside its keys and values. So all writes have at most 64 MiB.
    private static let bytesOfWrite: Int = 1024

    private let writtenBytes: Atomic<Int> = Atomic(0)
    private let reads: Atomic<Int> = Atomic(0)

    public init() {}

    /// Counts the item. False if its share is used up.
    public func admit(_ item: LoopItem) -> Bool {
        switch item {
        case .propose(let envelope, _, _, _):
            let size: Int = Self.bytesOfWrite + Self.size(of: envelope.command)
            return self.writtenBytes.wrappingAdd(size, ordering: .relaxed).oldValue < Self.requestsMax
                * Self.bytesOfWrite
        case .read, .status: return self.reads.wrappingAdd(1, ordering: .relaxed).oldValue < Self.requestsMax
        case .input, .messages, .renewSession, .administer, .stop: return true
        }
    }

    /// Call this when the inbox was emptied.
    public func reset() {
        self.writtenBytes.store(0, ordering: .relaxed)
        self.reads.store(0, ordering: .relaxed)
    }

    private static func size(of command: LogCommand) -> Int {
        switch command.kind {
        case .kvPut(let put)?: put.key.count + put.value.count
        case .txn(let txn)?: txn.ops.reduce(0) { $0 + 128 + $1.kv.key.count + $1.kv.value.count }
        case .documentPut(let put)?: put.body.count
        case .register(let register)?: register.checks.count * 256
        case .batch(let batch)?: batch.commands.reduce(0) { $0 + 256 + Self.size(of: $1) }
        default: 0
        }
    }
}
