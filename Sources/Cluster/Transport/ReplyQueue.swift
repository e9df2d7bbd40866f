import FoundationEssentials
import NIOCore
import Protocol
import Synchronization
import Units

/// The responses that wait for the socket of one connection. Large responses to clients let smaller ones pass, and count
/// towards a limit. All others keep their order: an agent takes a renewed lease as proof that no view is under way.
struct ReplyQueue: Sendable {
    typealias Reply = (call: UInt64, payload: Payload)

    enum Payload: Sendable {
        case small(PeerResponse)
        case encoded([UInt8])
    }

    /// The bytes in the queues of one listener.
    final class Budget: Sendable {
        let used: Atomic<Int> = Atomic(0)
        let limit: Int

        init(limit: Int) { self.limit = limit }
    }

    /// What happens to a response for which there is no room.
    enum Overflow: Sendable {
        /// The request has changed nothing, so the client may repeat it.
        case refuse
        case fail
        /// A node asks on its own behalf, such as for the next part of a response that is counted where it is held.
        case keep

        /// What an agent passes on for a client always has a header.
        init(_ request: PeerRequest) {
            if case .http(let http)? = request.kind {
                self = http.headers.isEmpty ? .keep : http.method == "GET" ? .refuse : .fail
            } else {
                self = .fail
            }
        }
    }

    private static let smallBytes: Int = 4 << 10
    private static let mediumBytes: Int = 256 << 10

    private let budget: Budget
    private var small: CircularBuffer<Reply> = []
    private var medium: CircularBuffer<Reply> = []
    private var large: CircularBuffer<Reply> = []
    private var bytes: Int = 0
    private var turn: UInt8 = 0
    private(set) var count: Int = 0

    init(_ budget: Budget) { self.budget = budget }

    mutating func append(_ call: UInt64, _ payload: Payload, overflow: ReplyQueue.Overflow = .fail) {
        self.count += 1
        guard case .encoded(let bytes) = payload else { return self.small.append((call, payload)) }
        let size: Int = bytes.count
        guard overflow == .keep || self.hasRoom(for: size) else {
            let text: String = "too many large responses wait for the network"
            let failure: PeerResponse =
                overflow == .refuse
                ? .failure(.tooMany, text)
                : .failure(.failed, "the result was dropped, and any write of the request stays: \(text)")
            return self.small.append((call, .small(failure)))
        }
        self.charge(size)
        if size <= Self.mediumBytes {
            self.medium.append((call, payload))
        } else {
            self.large.append((call, payload))
        }
    }

    /// The last eighth is for smaller responses, and for peers that keep up. So the largest user is refused first.
    private func hasRoom(for size: Int) -> Bool {
        let isModest: Bool = self.bytes == 0 || (size <= Self.mediumBytes && self.medium.count < 64)
        return self.budget.used.load(ordering: .relaxed) + size <= self.budget.limit / 8 * (isModest ? 8 : 7)
    }

    mutating func popFirst() -> Reply? {
        if self.count == 0 { return nil }
        self.count -= 1
        if !self.small.isEmpty { return self.small.popFirst() }
        // Every sixteenth turn is for a large response, so that it does not wait forever.
        self.turn &+= 1
        let takesLarge: Bool = self.medium.isEmpty || (self.turn.isMultiple(of: 16) && !self.large.isEmpty)
        guard let reply = takesLarge ? self.large.popFirst() : self.medium.popFirst() else { return nil }
        if case .encoded(let bytes) = reply.payload { self.charge(-bytes.count) }
        return reply
    }

    mutating func removeAll() {
        self.charge(-self.bytes)
        self = ReplyQueue(self.budget)
    }

    private mutating func charge(_ size: Int) {
        self.bytes += size
        self.budget.used.wrappingAdd(size, ordering: .relaxed)
    }

    /// Always true for the cluster's own traffic.
    static func isSmall(_ response: PeerResponse) -> Bool {
        switch response.kind {
        case .http(let http)?: return http.body.count <= self.smallBytes
        case .result(let result)?:
            guard case .txn(let txn)? = result.kind else { return true }
            return txn.rows.reduce(0) { $0 + 128 + $1.kv.key.count + $1.kv.value.count } <= self.smallBytes
        default: return true
        }
    }
}
