import Glibc
import Synchronization
import Testing
import Threads
import Units

@Suite(.timeLimit(.minutes(1))) struct BorrowingTests {
    private final class Turns: Sendable {
        let isBusy = Atomic(false)
        let overlaps = Atomic(0)
        let borrowed = Atomic(0)
        let seen = Mutex<[[Int]]>([[], [], []])

        func take(_ items: [(poster: Int, number: Int)]) {
            if self.isBusy.exchange(true, ordering: .sequentiallyConsistent) {
                self.overlaps.add(1, ordering: .relaxed)
            }
            for item in items {
                if item.number % 7 == 0 { usleep(50) }
                self.seen.withLock { $0[item.poster].append(item.number) }
            }
            self.isBusy.store(false, ordering: .sequentiallyConsistent)
        }
    }

    /// The short timeout lets the taker wake in the middle of a borrowed turn. With the long one, a lost wake-up would show.
    @Test(arguments: [Nanoseconds(30_000), .seconds(3600)])
    func turnsNeverOverlapAndKeepTheOrder(timeout: Nanoseconds) async throws {
        let (inbox, turns) = (Inbox<(poster: Int, number: Int)>(limit: 10_000), Turns())
        _ = WorkerThread(name: "taker") { while let items = inbox.take(timeout: timeout) { turns.take(items) } }
        for poster in 0..<3 {
            _ = WorkerThread(name: "poster") {
                for number in 0..<1000 {
                    inbox.post((poster, number), wakes: false)
                    let isServed = inbox.borrow(if: { $0.number % 5 != 0 }) { items in
                        if items.contains(where: { $0.number % 5 == 0 }) { turns.overlaps.add(1, ordering: .relaxed) }
                        turns.take(items)
                    }
                    if isServed { turns.borrowed.add(1, ordering: .relaxed) } else { inbox.wake() }
                    usleep(100)
                }
            }
        }
        while turns.seen.withLock({ $0.joined().count }) < 3000 { try await Task.sleep(for: .milliseconds(20)) }
        inbox.close()
        #expect(turns.seen.withLock { $0 } == Array(repeating: Array(0..<1000), count: 3))
        let (overlaps, borrowed) = (turns.overlaps.load(ordering: .relaxed), turns.borrowed.load(ordering: .relaxed))
        #expect(overlaps == 0 && borrowed > 0)
    }

    @Test func nobodyBorrowsFromATakerThatIsAwake() {
        let inbox = Inbox<Int>(limit: 2)
        inbox.post(1)
        let isServed = inbox.borrow(if: { _ in true }, { _ in })
        #expect(!isServed && inbox.take(timeout: .zero) == [1])
    }
}
