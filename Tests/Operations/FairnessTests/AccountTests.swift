import Fairness
import Testing
import Threads
import Units

struct AccountTests {
    private func second(_ number: UInt64) -> Instant { .start + .seconds(number) }

    @Test func aSteadyLoadShowsItsRateAtAnyMoment() {
        let lane = Lane(account("a"), route: "")
        for step in 0..<3000 as Range<UInt64> {
            let now = Instant.start + .milliseconds(10 * step)
            lane.noteRequest(bytes: 0, at: now)
            if step > 2000 { #expect(abs(lane.perSecond(at: now).requests - 100) < 2) }
        }
    }

    @Test func aFloodOfAddressesStaysBoundedAndTheCostlyCallerStaysKnown() {
        let accounts = Accounts(limit: 100)
        accounts.open(account("costly"), route: 0, named: "", at: .start).noteRequest(bytes: 1 << 20, at: .start)
        for number in 0..<1000 { _ = accounts.open(account("\(number)"), route: 0, named: "", at: .start) }
        #expect(accounts.lanes.count <= 100 && accounts.knows(Owner(address: "costly")))
    }

    @Test func anIdleAccountGoesUnlessARequestStillWaits() {
        let accounts = Accounts()
        let waiting = accounts.open(account("waiting"), route: 0, named: "", at: .start)
        accounts.open(account("idle"), route: 0, named: "", at: .start).noteRefusal(by: .waits, at: .start)
        accounts.removeUnused(at: self.second(10))
        #expect(accounts.slowed(at: self.second(10)).map(\.account.address) == ["idle"])
        #expect(accounts.slowed(at: self.second(20)).isEmpty)
        accounts.removeUnused(at: self.second(60))
        #expect(accounts.lanes.map(\.account.address) == [waiting.account.address])
    }

    @Test func aRateHasTheBurstOfTenSecondsAndFollowsAReload() {
        var rates = RequestRates()
        (rates.mode, rates.write, rates.rpc, rates.rpcBurst) = (.enforcing, 5, 0.5, 3)
        let limiter = RateLimiter(rates)
        func passed(_ kind: RateLimiter.Kind, at time: UInt64) -> Int {
            (0..<100).count { _ in limiter.take(kind, for: Owner(address: "a"), at: self.second(time)) != .refused }
        }
        #expect([1, 3, 100].map { passed(.write, at: $0) } == [50, 10, 50])
        #expect([1, 5, 100].map { passed(.rpc, at: $0) } == [3, 2, 3])
        #expect(passed(.read, at: 1) == 100)
        limiter.reload(rates)
        #expect(passed(.write, at: 100) == 0)
        rates.mode = .permissive
        limiter.reload(rates)
        let before = limiter.exceeded(.write)
        #expect(passed(.write, at: 100) == 100 && limiter.exceeded(.write) == before + 50)
    }
}
