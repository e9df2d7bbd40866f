import AWS
import Logging
import ServerDiscovery
import Synchronization
import TestSupport
import Testing
import Units

@Suite struct FinderTests {
    private let logger = Logger(label: "test") { _ in SwiftLogNoOpLogHandler() }

    private func finder(_ items: [String], _ cloud: FakeCloud = FakeCloud()) throws -> ServerFinder {
        var surroundings = cloud.surroundings()
        surroundings.timeLimit = .seconds(600)
        return ServerFinder(
            try items.map { try JoinItem($0) }, spare: ["spare:1"], ports: JoinPorts(server: 8300),
            interval: .seconds(1), surroundings: surroundings)
    }

    @Test func aSlowOrFailingItemHoldsUpNoOther() async throws {
        let finder = try self.finder(["exec=sleep 600", "exec=false", "exec=echo 127.0.0.1"])
        try await eventually("the last item answers") {
            finder.look(logger: self.logger).addresses == ["127.0.0.1:8300", "spare:1"]
        }
        #expect(finder.look(logger: self.logger).unanswered == ["exec=sleep", "exec=false"])
        try await eventually("only the slow item is awaited") {
            finder.survey(logger: self.logger).awaited == ["exec=sleep"]
        }
        await finder.stop()
    }

    @Test func anAnswerStaysThroughAFailureUntilTheNextOne() async throws {
        let count = Mutex(0)
        let cloud = FakeCloud { _ in
            let number = count.withLock { count in
                count += 1
                return count
            }
            return number == 2 ? (503, "") : (200, instances([number == 1 ? "127.0.0.1" : "127.0.0.3"]))
        }
        let finder = try self.finder(["provider=aws tag_key=k"], cloud)
        var seen: [[String]] = []
        try await eventually("the third answer comes") {
            let addresses = finder.look(logger: self.logger).addresses
            if seen.last != addresses { seen.append(addresses) }
            return addresses.first == "127.0.0.3:8300"
        }
        #expect(seen == [["spare:1"], ["127.0.0.1:8300", "spare:1"], ["127.0.0.3:8300", "spare:1"]])
        await finder.stop()
    }

    @Test func manyAddressesTakeTurnsAndHideNoOtherItem() async throws {
        let cloud = FakeCloud { _ in (200, instances((1...100).map { "127.0.1.\($0)" })) }
        let finder = try self.finder(["provider=aws tag_key=k", "exec=echo 127.0.0.1"], cloud)
        try await eventually("both items answer") { finder.look(logger: self.logger).unanswered.isEmpty }
        let rounds = (0..<400).map { _ in finder.look(logger: self.logger).addresses }
        #expect(rounds.allSatisfy { $0.count == 18 && $0.contains("127.0.0.1:8300") })
        #expect(Set(rounds.joined()).count == 102)
        #expect(finder.survey(logger: self.logger).found.count == 101)
        await finder.stop()
    }

    @Test func anEmptyAnswerIsNone() async throws {
        let cloud = FakeCloud { _ in (200, instances([])) }
        #expect(await cloud.find().hasSuffix("in the region eu-west-1"))
        let finder = try self.finder(["provider=aws tag_key=k"], cloud)
        try await eventually("the question ends") { finder.survey(logger: self.logger).awaited.isEmpty }
        #expect(finder.survey(logger: self.logger).unanswered.count == 1)
        await finder.stop()
    }

    @Test func aThrottledAccountIsAskedMuchLater() {
        var pace = AskingPace(longest: .seconds(30))
        let start = ContinuousClock.now
        pace.asked(at: start, jitter: 0.5, isThrottled: true)
        #expect(!pace.isDue(at: start + .seconds(89)) && pace.isDue(at: start + .seconds(90)))
    }

    @Test func thePauseDoublesUpToTheIntervalAndBeginsAnewAfterARest() {
        var pace = AskingPace(longest: .seconds(30))
        let start = ContinuousClock.now
        func asked(in seconds: Range<Int>, jitter: Double) -> [Int] {
            seconds.filter { second in
                guard pace.isDue(at: start + .seconds(second)) else { return false }
                pace.asked(at: start + .seconds(second), jitter: jitter)
                return true
            }
        }
        #expect(asked(in: 0..<100, jitter: 0) == [0, 1, 3, 7, 15, 31, 61, 91])
        #expect(asked(in: 1000..<1020, jitter: 1) == [1000, 1002, 1005, 1011])
    }
}
