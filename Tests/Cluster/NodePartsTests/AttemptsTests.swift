import ClusterAPI
import NodeParts
import Protocol
import Testing
import Transport
import Units

@Suite struct AttemptsTests {
    private func time(_ seconds: UInt64) -> Instant { .start + .seconds(seconds) }

    @Test(arguments: [ForwardRetry.never, .numbered, .always, .read], [false, true])
    func onlyAWriteThatWasSentHasAnUnknownOutcome(retry: ForwardRetry, sent: Bool) async {
        let errors: [TransportError] = [
            .timedOut(sent: sent), .cancelled(sent: sent), .connectionLost(reason: "", sent: sent),
        ]
        for error in errors {
            for stops in [false, true] {
                var attempts = Attempts(now: self.time(0), timeout: .seconds(30))
                do throws(ClusterError) {
                    try attempts.judge(error, retry: retry, at: self.time(1), text: "lost")
                    if stops { throw attempts.interruption }
                    try await attempts.pause(at: self.time(30))
                    Issue.record("the attempts go on after their deadline")
                } catch .outcomeUnknown {
                    #expect(sent && retry != .read)
                } catch {
                    #expect(!sent || retry == .read, "\(error)")
                }
            }
        }
    }

    @Test func aProposalThatNeverLeftIsRefusedWithItsReason() {
        var attempts = Attempts(now: self.time(0), timeout: .seconds(30))
        #expect(throws: ClusterError.overloaded(leaderOnly: true)) {
            try attempts.judge(ProposeOutcome(.overloaded("")))
        }
        let tooLarge = TransportError.requestTooLarge(bytes: 2, limit: 1)
        #expect(throws: ClusterError.refused(.invalid, "\(tooLarge)")) { try attempts.judge(ProposeOutcome(tooLarge)) }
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
