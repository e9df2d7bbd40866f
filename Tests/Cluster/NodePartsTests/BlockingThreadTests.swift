import ClusterAPI
import Glibc
import NodeParts
import Synchronization
import Testing

@Suite struct BlockingThreadTests {
    @Test func aBlockingThreadRunsCallsInOrderAndPassesErrorsOn() async throws {
        struct Refusal: Error, Equatable {}
        let thread = BlockingThread(name: "test")
        let first = try await thread.run { 1 }
        #expect(first == 1)
        await #expect(throws: Refusal()) { try await thread.run { () throws -> Int in throw Refusal() } }
        thread.close()
        await #expect(throws: ClusterError.shuttingDown) { try await thread.run { 2 } }
    }

    @Test func aDrainWaitsForAllPostedCallsEvenIfItIsCancelled() async {
        let thread = BlockingThread(name: "test")
        let done = Mutex<[Int]>([])
        for number in 0..<20 {
            let refusal = thread.post {
                usleep(2000)
                done.withLock { $0.append(number) }
            }
            #expect(refusal == nil)
        }
        let stop = Task { await thread.drain() }
        stop.cancel()
        await stop.value
        let numbers = done.withLock { $0 }
        #expect(numbers == Array(0..<20))
        let late = thread.post {}
        #expect(late == .shuttingDown)
    }
}
