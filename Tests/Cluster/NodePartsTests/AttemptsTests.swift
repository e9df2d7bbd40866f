import ClusterAPI
import NodeParts
import Protocol
import Testing
import Transport
import Units

@Suite struct AttemptsTests {
    private func time(_ seconds: UInt64) -> Instant { .start + .seconds(seconds) }

    @Test(
        arguments: [
            ("GET", "/v1/kv/a", 0, false), ("PUT", "/v1/kv/a", 7, true), ("POST", "/v1/acl/login", 0, true),
            ("POST", "/v1/internal/acl/caller", 0, false), ("PUT", "/v1/internal/removals", 7, true),
        ] as [(String, String, UInt64, Bool)])
    func onlyAWriteThatWasSentMayHaveBeenApplied(method: String, target: String, number: UInt64, isWrite: Bool) throws {
        var request = PeerRequest()
        (request.http.method, request.http.target, request.http.sequence) = (method, target, number)
        for sent in [false, true] {
            var attempts = Attempts(now: self.time(0), timeout: .seconds(30))
            try attempts.judge(.timedOut(sent: sent), of: request, mayRepeat: true, at: self.time(1), text: "")
            #expect(attempts.mayApply == (sent && isWrite))
        }
        var once = Attempts(now: self.time(0), timeout: .seconds(30))
        #expect(throws: ClusterError.outcomeUnknown("lost")) {
            try once.judge(.timedOut(sent: true), of: request, mayRepeat: false, at: self.time(1), text: "lost")
        }
    }

    @Test func whoFindsNoLeaderWaitsForOneSevenSecondsLong() async throws {
        var attempts = Attempts(now: self.time(0), timeout: .seconds(300))
        try await attempts.pause(at: self.time(6))
        await #expect(throws: ClusterError.noLeader) { try await attempts.pause(at: self.time(7)) }
    }

    @Test func aServerThatIsLostAfterALongWaitLeavesTimeToFindAnother() async throws {
        var attempts = Attempts(now: self.time(0), timeout: .seconds(300))
        attempts.wasLost(at: self.time(100), mayApply: false)
        try await attempts.pause(at: self.time(106))
        await #expect(throws: ClusterError.noLeader) { try await attempts.pause(at: self.time(107)) }
        attempts.wasLost(at: self.time(299), mayApply: false)
        await #expect(throws: ClusterError.noLeader) { try await attempts.pause(at: self.time(300)) }
    }

    @Test func aReadThatTimesOutAfterTheHoldTimeHasMetABusyServer() {
        #expect(!Attempts(now: self.time(0), timeout: .seconds(4)).timeoutMeansBusy)
        var attempts = Attempts(now: self.time(0), timeout: .seconds(20))
        attempts.wasLost(at: self.time(20), mayApply: false)
        #expect(attempts.timeoutMeansBusy)
        attempts.wasLost(at: self.time(20), mayApply: true)
        #expect(!attempts.timeoutMeansBusy)
    }

    @Test func aRefusalStandsOnlyWhileNoEarlierAttemptMayHaveBeenApplied() {
        var refusal = PeerResponse()
        var mark = PeerHeader()
        (mark.name, mark.value) = (ForwardedHeader.notPlaced, "true")
        refusal.http.status = 500
        refusal.http.headers = [mark]
        var answer = PeerResponse()
        answer.http.status = 500
        let busy = PeerResponse.failure(.tooMany, "too many calls")

        var attempts = Attempts(now: self.time(0), timeout: .seconds(20))
        #expect([refusal, answer, busy].allSatisfy { attempts.isFinal($0) })
        attempts.wasLost(at: self.time(1), mayApply: false)
        #expect([refusal, answer, busy].allSatisfy { attempts.isFinal($0) })
        // The write may be in the log, so the refusal of this server is not final.
        attempts.wasLost(at: self.time(2), mayApply: true)
        #expect(!attempts.isFinal(refusal) && !attempts.isFinal(busy))
        #expect(attempts.isFinal(answer))
    }

    @Test func aWriteThatWasOnItsWayIsNeverSaidToHaveFailed() async throws {
        var attempts = Attempts(now: self.time(0), timeout: .seconds(20))
        attempts.wasLost(at: self.time(1), mayApply: true)
        try await attempts.pause(at: self.time(19))
        do {
            try await attempts.pause(at: self.time(20))
            Issue.record("its time is over")
        } catch {
            guard case .outcomeUnknown = error else {
                Issue.record("said \(error)")
                return
            }
        }
    }
}
