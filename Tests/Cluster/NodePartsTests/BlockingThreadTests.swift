import ClusterAPI
import NodeParts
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
}
