import Synchronization
import Units

/// Whom a resource is charged to. It is a keyed hash, so tables hold no secret and no long text.
public struct Owner: Hashable, Sendable {
    /// The caller of a login, for the queues below its handler.
    @TaskLocal public static var current: Owner?

    private let hash: Int

    public init(token: String = "", address: String, node: String = "") {
        var hasher = Hasher()
        hasher.combine(token)
        hasher.combine(address)
        if !node.isEmpty { hasher.combine(node) }
        self.hash = hasher.finalize()
    }

    public init(address: [UInt8], node: String = "") {
        var hasher = Hasher()
        address.withUnsafeBytes { hasher.combine(bytes: $0) }
        hasher.combine(node)
        self.hash = hasher.finalize()
    }
}

/// A bounded amount of bytes or slots that callers share. An owner may hold only as much as stays free for the others. So one
/// owner gets half of the limit, a second greedy one a quarter, and the largest user is always the first to be refused.
public final class Quota: Sendable {
    /// The bytes of requests that are not answered yet, for the whole process.
    public static let requests = Quota(limit: 192 << 20)
    /// The bytes of responses that are not read yet, for the whole process.
    public static let responses = Quota(limit: 512 << 20)

    /// A part of the quota. It is given back with the last reference.
    public final class Reservation: Sendable {
        private let quota: Quota
        public let owner: Owner
        private let size: Atomic<Int> = Atomic(0)

        fileprivate init(_ quota: Quota, _ owner: Owner) { (self.quota, self.owner) = (quota, owner) }

        deinit { _ = self.resize(to: 0) }

        /// Only one thread at a time may call this.
        /// - Returns: false if there is no room. The reservation then keeps its size.
        public func resize(to wanted: Int, always: Bool = false) -> Bool {
            // An export of all keys may be larger than any limit. It counts a quarter, so an owner can hold two of them.
            let size: Int = min(wanted, max(self.quota.limit / 4, 1))
            let change: Int = size - self.size.load(ordering: .relaxed)
            guard change == 0 || self.quota.add(change, for: self.owner, always: always) else { return false }
            self.size.store(size, ordering: .relaxed)
            return true
        }
    }

    private struct State {
        var used: Int = 0
        var byOwner: [Owner: Int] = [:]
    }

    public let limit: Int
    private let state: Mutex<State> = Mutex(State())

    public init(limit: Int) { self.limit = limit }

    public var used: Int { self.state.withLock { $0.used } }

    public func used(by owner: Owner) -> Int { self.state.withLock { $0.byOwner[owner] ?? 0 } }

    /// Nil if there is no room for this owner.
    /// - Parameter always: true for what must be counted, but can't be refused.
    public func reserve(_ size: Int = 1, for owner: Owner, always: Bool = false) -> Reservation? {
        let reservation = Reservation(self, owner)
        return reservation.resize(to: size, always: always) ? reservation : nil
    }

    /// The rule itself, for a table that knows the owners of its rows. Both amounts include what the owner asks for.
    public static func allows(held: Int, used: Int, limit: Int) -> Bool {
        // The last unit is there to be used, too.
        held <= limit - used + 1
    }

    private func add(_ change: Int, for owner: Owner, always: Bool) -> Bool {
        self.state.withLock { state in
            let held: Int = (state.byOwner[owner] ?? 0) + change
            guard always || change < 0 || Self.allows(held: held, used: state.used + change, limit: self.limit) else {
                return false
            }
            state.used += change
            state.byOwner[owner] = held > 0 ? held : nil
            if state.used == 0 { state.byOwner.releaseSpareRoom() }
            return true
        }
    }
}
