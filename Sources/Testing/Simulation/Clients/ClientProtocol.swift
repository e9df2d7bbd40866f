import Raft
import RaftInvariants
import Units

/// A request of a simulated client. Keys are numbers. Each value is unique within a run, so that a read identifies the write.
struct ClientRequest {
    enum Kind: UInt8 { case get, staleGet, put, delete, cas, deleteCAS }

    var client: Int
    /// The number of the client's write, starting with 1. A retry has the same number.
    var sequence: UInt64
    var kind: Kind
    var key: Int
    var value: UInt64 = 0
    var expectedIndex: UInt64 = 0
    /// Transactions are used from level 1 on. The value is written in a transaction, together with a second key that
    /// must get the same value.
    var isTransaction = false
    /// Level 2: the client sends no sequence number and does not retry.
    var isUnnumbered = false
    /// Level 2: selects one of several ways to send the same request.
    var variant = 0

    var isRead: Bool { self.kind == .get || self.kind == .staleGet }
}

enum ClientResult: Equatable {
    /// The result of a write, and the log index where it was applied. The index is 0 if the answer does not contain it.
    case written(Bool, index: UInt64)
    /// The result of a read in the state at `applied`. The value is nil if the key does not exist. At level 2,
    /// `applied` is the index in the answer. The key is unchanged from there up to the server's current index.
    case found(UInt64?, modifyIndex: UInt64, applied: UInt64)
    /// The request was certainly not carried out.
    case refused(leader: NodeID?)
    /// The request may have been carried out, or may still be.
    case uncertain
}

/// A request of the operator to a leader.
enum AdminRequest {
    case change(MembershipChange)
    case transfer(NodeID?)
}

/// One server in the world. The world calls it when an event is due. The node calls the world to send, to answer and to
/// set timers. There are two implementations: the Raft core with a simple disk, and the whole replica with real
/// storage. At level 2, the latter also has a server around it.
protocol SimulatedNode: AnyObject {
    var slot: Int { get }
    var id: NodeID { get }
    /// The epoch increases with each crash. Events of older epochs are ignored.
    var epoch: Int { get }
    var isUp: Bool { get }

    /// Writes the first configuration to an empty disk, before the first start.
    func found(_ configuration: Configuration)
    /// Starts from the contents of the disk.
    func start()
    /// Loses the memory. Of the data that was being written, only a prefix remains.
    func crash()
    /// Crashes after this many more directives, in the middle of a batch.
    func crashAfter(directives: Int)
    /// Creates an empty data directory with a new identity.
    func wipe(newID: NodeID)
    /// Removes the newest entries from the disk, which knows that it once had more. Only allowed while the node is down.
    func loseTail(entries: Int)

    func tick()
    func wake()
    func diskDone(ticket: Int)
    /// Finishes work soon that waits for a slow disk.
    func hurryDisk()
    func later(_ work: Int)
    func receive(_ message: Message, frame: [UInt8], from slot: Int)
    /// Nothing listens at the address of this server any more.
    func peerEnded(_ peer: NodeID)
    func submit(_ request: ClientRequest, attempt: Int)
    /// Proposes this many writes at once. Nobody waits for them.
    func load(_ count: Int)
    func administer(_ request: AdminRequest, token: UInt64)
    func snapshotNow()
    func diskFull(_ full: Bool)
    /// How many times slower the disk is than normal.
    var diskFactor: UInt64 { get set }

    var status: NodeStatus { get }
    var appliedIndex: UInt64 { get }
    var configuration: Configuration { get }
    func isCaughtUp(_ id: NodeID) -> Bool
    /// A hash of the state. Equal for equal states. Nil while the node is down.
    var stateHash: UInt64? { get }
}

extension RefusalReason {
    /// The leader that the refusing server knows.
    var leader: NodeID? {
        if case .notLeader(let leader) = self { return leader }
        return nil
    }
}
