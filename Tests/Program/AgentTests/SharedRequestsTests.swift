import Agent
import Synchronization
import Testing

struct SharedRequestsTests {
    private final class File: Sendable {
        let version = Mutex(0)
    }

    @Test func eachAnswerWasBegunAfterItsRequest() async {
        let (requests, file) = (SharedRequests<Int>(), File())
        async let serving: Void = requests.serve {
            let read = file.version.withLock { $0 }
            try? await Task.sleep(for: .milliseconds(2))
            return read
        }
        await withTaskGroup(of: Void.self) { group in
            for _ in 0..<20 {
                group.addTask {
                    for _ in 0..<10 {
                        let written = file.version.withLock { version in
                            version += 1
                            return version
                        }
                        #expect(await requests.ask() ?? 0 >= written)
                    }
                }
            }
        }
        requests.close()
        await serving
    }

    @Test(arguments: [0, 20])
    func aClientThatGoesAwayNoLongerWaits(milliseconds: Int) async throws {
        let requests = SharedRequests<Int>()
        let client = Task { await requests.ask() }
        if milliseconds > 0 { try await Task.sleep(for: .milliseconds(milliseconds)) }
        client.cancel()
        #expect(await client.value == nil)
    }

    @Test func aStopEndsTheRequestsThatNobodyServes() async throws {
        let requests = SharedRequests<Int>()
        async let waiting = requests.ask()
        try await Task.sleep(for: .milliseconds(20))
        requests.close()
        #expect(await waiting == nil)
        #expect(await requests.ask() == nil)
    }
}
