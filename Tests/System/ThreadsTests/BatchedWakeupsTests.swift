import NIOCore
import NIOPosix
import Synchronization
import Testing
import Threads

@Suite struct BatchedWakeupsTests {
    private final class Done: Sendable {
        let numbers = Mutex<[Int]>([])
    }

    private let loop = MultiThreadedEventLoopGroup.singleton.next()
    private let done = Done()

    /// Waits for the loop, and returns the numbers of the tasks that have run.
    private func finished() throws -> [Int] {
        try self.loop.submit { [done] in done.numbers.withLock { $0 } }.wait()
    }

    private func hop(_ number: Int) { self.loop.hop { [done] in done.numbers.withLock { $0.append(number) } } }

    @Test func hopsWaitForTheEndOfTheGatheringAndKeepTheirOrder() throws {
        let wakeups = BatchedWakeups()
        var early: [Int]?
        wakeups.gather {
            for number in 1...3 { self.hop(number) }
            early = try? self.finished()
        }
        #expect(early == [])
        #expect(try self.finished() == [1, 2, 3])
        self.hop(4)
        #expect(try self.finished() == [1, 2, 3, 4])
        wakeups.gather { self.hop(5) }
        #expect(try self.finished() == [1, 2, 3, 4, 5])
    }
}
