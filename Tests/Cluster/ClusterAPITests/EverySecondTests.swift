import ClusterAPI
import Testing

@Suite struct EverySecondTests {
    @Test(.timeLimit(.minutes(1))) func whoeverWaitsIsWokenOnceASecond() async throws {
        let began = ContinuousClock.now
        try await withThrowingTaskGroup(of: Void.self) { group in
            for _ in 0..<100 {
                group.addTask { for _ in 0..<2 { try await EverySecond.shared.next() } }
            }
            try await group.waitForAll()
        }
        #expect(ContinuousClock.now - began >= .seconds(1))
    }

    @Test func aCancelledTaskWaitsNoLonger() async {
        let waiting = Task { try await EverySecond.shared.next() }
        waiting.cancel()
        await #expect(throws: CancellationError.self) { try await waiting.value }
        let later = Task {
            while !Task.isCancelled { await Task.yield() }
            try await EverySecond.shared.next()
        }
        later.cancel()
        await #expect(throws: CancellationError.self) { try await later.value }
    }
}
