import Raft
import Testing
import Units

struct ReplayTests {
    private func applied(_ directives: [Directive]) -> [Int] {
        directives.compactMap { if case .apply(let entries) = $0 { entries.count } else { nil } }
    }

    @Test func theLogOfAStartIsAppliedInSlicesAndLaterEntriesAtOnce() {
        let stage = Stage()
        stage.settings.replayBytes = ByteCount(30)
        stage.start(1, Stage.Disk(Stage.voters([1])))
        stage.elect(1)
        for _ in 0..<40 { stage.propose(1, "0123456789") }
        stage.crash(1)
        stage.restart(1)
        let slices = self.applied(stage.timeout(1))
        #expect(slices.reduce(0, +) == 43)
        #expect(slices.allSatisfy { $0 <= 5 })
        #expect(!stage[1].hasEntriesToApply)
        let text = String(repeating: "x", count: 30)
        #expect(self.applied(stage.propose(1, text, text, text)) == [3])
    }
}
