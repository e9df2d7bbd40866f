import Raft
import Testing
import Units

@Suite struct RemovedLeaderTests {
    /// The others may need the vote of the removed leader, which refuses it while it has the longest log.
    @Test(arguments: 2...5 as ClosedRange<UInt64>, [false, true])
    func aQuorumFinishesARemovalThatIsInterruptedAfterAnyMessage(size: UInt64, crashes: Bool) {
        for silent in 0...(size - 2) / 2 {
            let running = Array(1...size - silent)
            for delivered in 0... {
                let stage = Stage(voters: Array(1...size))
                stage.elect(1)
                stage.isolated = Set(stage.ids).subtracting(running)
                stage.change(1, remove: [1])
                for _ in 0..<delivered { stage.deliver(count: 1) }
                let isLast = stage.mail.isEmpty
                stage.drop()
                if crashes { stage.restart(1) }
                stage.wait(running, milliseconds: 3000)
                for _ in 0..<200 {
                    stage.wait(running, milliseconds: 50)
                    for id in running {
                        stage.step(id, .tick)
                        stage.settle()
                    }
                }
                let leaders = running.filter {
                    stage[$0].role == .leader && stage[$0].commitIndex == stage[$0].lastIndex
                        && !stage[$0].configuration.isJoint && stage[$0].configuration.isVoter(NodeID($0))
                }
                #expect(leaders.count == 1, "\(silent) are silent, \(delivered) messages have arrived")
                if isLast { break }
            }
        }
    }

    @Test func itsOwnVoteDoesNotCount() {
        let stage = Stage(voters: [1, 2, 3])
        stage.elect(1)
        stage.change(1, remove: [1])
        while stage[1].configuration.isJoint { stage.deliver(count: 1) }
        stage.drop()
        stage.restart(1)
        stage.isolated = [3]
        stage.elect(1)
        #expect(stage[1].role == .preCandidate && stage[1].term == Term(2))
    }

    @Test func aLearnerDoesNotCampaignBeforeItsConfigurationIsCommitted() {
        let stage = Stage(voters: [1, 2, 3])
        stage.elect(1)
        stage.start(4)
        stage.isolated = [2, 3]
        stage.change(1, add: [4])
        stage.beat(1)
        #expect(stage[4].configuration.contains(NodeID(4)) && stage[4].commitIndex < stage[4].configurationIndex)
        #expect(stage.timeout(4).messages.isEmpty)
    }
}
