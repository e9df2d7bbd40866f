/// The future events of the world, earliest first. Events with equal times are in the order in which they were scheduled.
struct EventQueue {
    struct Item {
        var time: UInt64
        var sequence: UInt64
        var event: Event
    }

    /// A node's events contain the epoch in which they were created. A crash starts a new epoch, and older events are ignored.
    enum Event {
        case tick(slot: Int, epoch: Int)
        case wake(slot: Int, epoch: Int)
        case diskDone(slot: Int, epoch: Int, ticket: Int)
        case later(slot: Int, epoch: Int, work: Int)
        case restart(slot: Int, epoch: Int)
        /// `slot` connects to `peer`, and is refused if that process is down.
        case reconnect(slot: Int, epoch: Int, peer: Int)
        case deliver(parcel: Int)
        case request(attempt: Int)
        case response(attempt: Int)
        case clientWake(client: Int)
        case clientTimeout(attempt: Int)
        case holderWake(Int)
        case holderRequest(attempt: Int)
        case holderResponse(attempt: Int)
        case holderTimeout(attempt: Int)
        case holderRenewal(Int, session: String)
        case queryWake(Int)
        case queryArrives(Int)
        case queryAnswered(Int)
        case queryTimeout(Int)
        case queryDue(Int)
        case agents(Int)
        case revocations(Int)
        case fleet(Int)
        case pasts(Int)
        case callLost(slot: Int, server: Int, number: UInt64)
        case fault
        case carousel(rounds: Int, since: UInt64)
        case partitionEnds(Int)
        case clog(from: Int, to: Int, on: Bool)
        case diskRecovers(slot: Int, epoch: Int)
        case administrate
        case retire(slot: Int)
        case move(slot: Int)
        case resume(slot: Int)
        case bulk
    }

    private var heap: [Item] = []
    private var issued: UInt64 = 0

    var isEmpty: Bool { self.heap.isEmpty }
    var nextTime: UInt64 { self.heap.first?.time ?? .max }

    mutating func push(_ event: Event, at time: UInt64) {
        self.issued += 1
        let item = Item(time: time, sequence: self.issued, event: event)
        self.heap.append(item)
        var child = self.heap.count - 1
        self.heap.withUnsafeMutableBufferPointer { heap in
            while child > 0 {
                let parent = (child - 1) / 2
                if !Self.isEarlier(item, heap[parent]) { break }
                heap[child] = heap[parent]
                child = parent
            }
            heap[child] = item
        }
    }

    mutating func pop() -> Item? {
        guard let first = self.heap.first, let last = self.heap.popLast() else { return nil }
        let count = self.heap.count
        if count == 0 { return first }
        self.heap.withUnsafeMutableBufferPointer { heap in
            var parent = 0
            while true {
                var child = 2 * parent + 1
                if child >= count { break }
                if child + 1 < count, Self.isEarlier(heap[child + 1], heap[child]) { child += 1 }
                if !Self.isEarlier(heap[child], last) { break }
                heap[parent] = heap[child]
                parent = child
            }
            heap[parent] = last
        }
        return first
    }

    private static func isEarlier(_ left: Item, _ right: Item) -> Bool {
        left.time == right.time ? left.sequence < right.sequence : left.time < right.time
    }
}
