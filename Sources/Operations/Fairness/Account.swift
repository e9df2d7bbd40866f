import Synchronization
import Threads
import Units

/// One caller of a node: a token at an address. A node shares its time and its memory among accounts.
public final class Account: Sendable {
    public enum Credential: Sendable, Equatable {
        /// No token was sent, or the protocol has none, or access control is off.
        case absent
        /// All tokens of an address that no server has accepted yet. So made-up tokens get no further shares.
        case unverified
        case token(Secret)
    }

    /// Why a caller is slowed.
    public enum Limit: String, Sendable {
        case processor = "processor time"
        case requestBytes = "memory for request bodies"
        case responseBytes = "memory for unread responses"
        case waits = "slots for open requests"
        case questions = "slots for DNS queries"
        case writes = "the queue of writes"
        case rate = "the configured request rate"
    }

    public let owner: Owner
    public let credential: Credential
    /// Empty for a Unix socket, and for a client on the machine of `node`.
    public let address: String
    /// The client agent that forwards the requests. Empty for direct ones.
    public let node: String
    public let writes = WriteWindow()
    let turns = WorkerPool.Group()
    let loopBudget: LoopBudget = .init(partOfCore: 10)
    private let slowed: Mutex<(limit: Limit, time: Instant)?> = Mutex(nil)

    public init(_ owner: Owner, _ credential: Credential, address: String, node: String = "") {
        (self.owner, self.credential, self.address, self.node) = (owner, credential, address, node)
    }

    func noteSlowed(by limit: Limit, at now: Instant) { self.slowed.withLock { $0 = (limit, now) } }

    /// The limit that the caller has last met, if that was within 15 s.
    public func slowedBy(at now: Instant) -> Limit? {
        self.slowed.withLock { $0.flatMap { now.since($0.time) < .seconds(15) ? $0.limit : nil } }
    }
}
