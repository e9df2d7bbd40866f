import Raft
import TestSupport
import Testing
import Units

/// Server 1 commits with 2, while 3 is away. Then 2 and 3 go on without it, and 2 may have been rolled back.
@Suite struct RollbackTests {
    private func split(_ dice: inout Dice, isRolledBack: Bool) -> (stage: Stage, fork: LogIndex, committed: LogIndex) {
        let stage = Stage()
        stage.settings.appendEntriesMax = 1 + Int(dice.below(4))
        stage.settings.termGapMax = RaftSettings().termGapMax
        for id: UInt64 in 1...3 { stage.start(id, Stage.Disk(Stage.voters([1, 2, 3]))) }
        func write(_ id: UInt64, _ count: UInt64) {
            for _ in 0..<count { stage.propose(id, "by \(id)") }
            stage.beat(id)
            stage.beat(id)
        }
        stage.elect(1)
        write(1, dice.below(3))
        let (image, fork) = (stage.disks[2], stage[1].lastIndex.next)
        stage.isolated = [3]
        write(1, 1 + dice.below(8))
        let committed = stage[1].commitIndex
        if dice.below(2) == 0 { stage.takeSnapshot(1, through: LogIndex(1 + dice.below(committed.rawValue))) }
        stage.isolated = [1]
        write(1, dice.below(3))
        if dice.below(2) == 0 {
            stage.disks[1]?.commitHint = committed
            stage.restart(1)
        }
        if isRolledBack { stage.disks[2] = image }
        for _ in 0...dice.below(2) {
            stage.restart(2)
            stage.elect(2)
            write(2, dice.below(8))
        }
        if dice.below(2) == 0 { stage.takeSnapshot(2) }
        stage.isolated = []
        return (stage, fork, committed)
    }

    /// Server 1 meets the leader again, with a read after each message. Returns its directives.
    private func meet(_ stage: Stage) -> [Directive] {
        var done: [Directive] = []
        for _ in 0..<40 {
            stage.propose(2, "later")
            stage.timeout(2)
            for message in exchange(&stage.mail, with: []) {
                let directives = stage.step(message.to.rawValue, .message(message))
                if message.to == NodeID(1) { done += directives + stage.read(1) }
            }
        }
        return done
    }

    @Test func aSingleServerLeadsAnotherTermAfterEachRollback() {
        let stage: Stage = .init()
        stage.settings.termGapMax = RaftSettings().termGapMax
        var pasts: [RaftNode] = []
        for _ in 0..<5 {
            stage.start(1, Stage.Disk(Stage.voters([1]), terms: [2]))
            let image: RaftNode = stage[1]
            stage.elect(1)
            let leader: RaftNode = stage[1]
            #expect(leader.role == .leader)
            #expect(!leader.isContradicted(by: image) && !image.isContradicted(by: leader))
            for past in pasts { #expect(past.term != leader.term && past.isContradicted(by: leader)) }
            pasts.append(leader)
        }
    }

    @Test(arguments: [false, true]) func twoPastsAreNoticedAndNeverMixed(isRolledBack: Bool) {
        for seed in scaled(seeds: UInt64(1)...300) {
            var dice = Dice(seed: seed)
            let (stage, fork, committed) = self.split(&dice, isRolledBack: isRolledBack)
            let (before, done) = (stage.disks[1]?.entries, self.meet(stage))
            let lost = done.traces.compactMap { if case .contradicted(_, let entries) = $0 { entries } else { nil } }
            guard isRolledBack else {
                #expect(lost.isEmpty && stage[1].commitIndex > committed && !done.readIndexes.isEmpty, "seed \(seed)")
                continue
            }
            #expect(
                !lost.isEmpty && lost.allSatisfy { $0.lowerBound >= fork && $0.upperBound == committed }, "seed \(seed)"
            )
            #expect(stage.disks[1]?.entries == before, "seed \(seed)")
            #expect(done.readIndexes.allSatisfy { $0 > committed }, "seed \(seed)")
        }
    }
}
