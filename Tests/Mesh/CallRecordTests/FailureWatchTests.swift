import CallRecord
import Testing

@Suite("Calls that keep failing")
struct FailureWatchTests {
    private let pair = CallPair(source: "web", destination: "db")

    /// Each report has 20 calls, of which so many go wrong. The result has a sign for each: `!` while the pair is failing.
    private func signs(_ bad: [UInt64], as counter: CallCounts.Counter = .error, pause: UInt64 = 5) -> String {
        var watch = FailureWatch()
        return bad.enumerated().map { number, count in
            let time = 1_000 + UInt64(number) * pause
            watch.tidy(at: time)
            watch.note(CallCounts([.requests: 20, counter: count]), of: self.pair, at: "n1", time: time)
            return watch.failing.isEmpty ? "." : "!"
        }.joined()
    }

    @Test func anOutageIsFoundAfter15SecondsAndEndsWithIt() {
        #expect(self.signs([0, 20, 20, 20, 20, 20, 0, 0, 0, 0]) == "....!!!!..")
        #expect(self.signs([3, 2, 4, 2, 3, 2]) == "...!!!")
        #expect(self.signs([20, 20, 20, 20], pause: 120) == "..!!")
    }

    @Test func restartsAndRareFailuresAreNoOutage() {
        #expect(!self.signs([20, 20, 0, 0, 0, 0, 20, 20, 0, 0, 0, 0]).contains("!"))
        #expect(!self.signs([1, 1, 1, 1, 1, 1, 1, 1]).contains("!"))
    }

    @Test func refusalsCountOnlyIfNearlyAllCallsGetOne() {
        #expect(!self.signs([10, 10, 10, 10, 10], as: .refused).contains("!"))
        #expect(self.signs([5, 20, 20, 20, 20], as: .refused) == "...!!")
    }

    @Test func oneMachineThatIsCutOffIsNamed() {
        var watch = FailureWatch()
        for time in stride(from: UInt64(1_000), through: 1_020, by: 5) {
            for node in 0..<100 {
                watch.note(
                    CallCounts([.requests: 5, .unreachable: node == 7 ? 5 : 0]), of: self.pair, at: "n\(node)",
                    time: time)
            }
        }
        #expect(
            watch.failing.map(\.text) == [
                "web => db: all calls at n7 fail, because no connection to an instance succeeds"
            ])
        watch.tidy(at: 1_051)
        #expect(watch.failing.isEmpty)
    }
}
