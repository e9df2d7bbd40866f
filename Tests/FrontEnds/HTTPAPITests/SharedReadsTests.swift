import ClusterAPI
import Forwarding
import Protocol
import Synchronization
import Testing
import Units

@Suite(.timeLimit(.minutes(1))) struct SharedReadsTests {
    private final class Counter: Sendable {
        private let number = Atomic<UInt32>(0)
        var value: UInt32 { self.number.load(ordering: .sequentiallyConsistent) }
        func next() -> UInt32 { self.number.add(1, ordering: .sequentiallyConsistent).newValue }
    }

    private let reads = SharedReads { .start }

    private func request(token: String) -> PeerHTTPRequest {
        var request = PeerHTTPRequest()
        (request.target, request.headers) = ("/v1/agent/members", [PeerHeader("X-Consul-Token", token)])
        return request
    }

    private func response(_ status: UInt32, headers: [PeerHeader] = []) -> SharedReads.Outcome {
        var response = PeerHTTPResponse()
        (response.status, response.headers) = (status, headers)
        return .success(response)
    }

    @Test func noReadGetsAnOlderStateOrThatOfAnotherToken() async {
        let (state, calls) = (Counter(), Counter())
        await withDiscardingTaskGroup { group in
            for client in 0..<16 {
                group.addTask {
                    let token = PeerHeader("token", "\(client % 2)")
                    for _ in 0..<200 {
                        let written = state.next()
                        let outcome = await self.reads.outcome(of: self.request(token: token.value)) {
                            _ = calls.next()
                            let seen = state.value
                            try? await Task.sleep(for: .microseconds(200))
                            return self.response(seen, headers: [token])
                        }
                        let response = try? outcome.get()
                        #expect(response?.status ?? 0 >= written)
                        #expect(response?.headers.first?.value == token.value)
                    }
                }
            }
        }
        #expect(calls.value < 16 * 200 / 2)
        #expect(self.reads.count == 0)
    }

    @Test func aReadDoesNotWaitForAnOldCall() async {
        let (clock, request) = (Counter(), self.request(token: ""))
        let reads = SharedReads { .start + .seconds(UInt64(clock.next())) }
        let outcome = await reads.outcome(of: request) { await reads.outcome(of: request) { self.response(200) } }
        #expect((try? outcome.get())?.status == 200)
    }

    enum End: CaseIterable { case whole, inParts, failed, cancelled }

    /// Three reads arrive during a first call. The second call is for all of them, and ends in this way.
    @Test(arguments: End.allCases) func theOthersCallAgainIfTheOutcomeIsNotForThem(_ end: End) async {
        let (calls, request) = (Counter(), self.request(token: ""))
        @Sendable func read() async -> UInt32? {
            let outcome = await self.reads.outcome(of: request) {
                let number = calls.next() - 1
                while number == 0, self.reads.count < 3 { await Task.yield() }
                if number != 1 || end == .whole { return self.response(200) }
                if end == .inParts { return self.response(413, headers: [PeerHeader(ForwardedHeader.parts, "200 a")]) }
                if end == .cancelled { withUnsafeCurrentTask { $0?.cancel() } }
                return .failure(.noServers)
            }
            return try? outcome.get().status
        }
        let statuses = await withTaskGroup(of: UInt32?.self) { group in
            for _ in 0..<4 { group.addTask { await read() } }
            return await group.reduce(into: [UInt32?]()) { $0.append($1) }
        }
        let expected: (good: Int, calls: UInt32) =
            switch end {
            case .whole: (4, 2)
            case .failed: (1, 2)
            case .inParts, .cancelled: (3, 4)
            }
        #expect(statuses.count { $0 == 200 } == expected.good)
        #expect(calls.value == expected.calls)
    }
}
