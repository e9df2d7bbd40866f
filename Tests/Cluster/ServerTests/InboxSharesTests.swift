import FoundationEssentials
import Protocol
import Server
import Testing
import Units

struct InboxSharesTests {
    @Test func writesAndReadsLeaveRoomForRaft() {
        let shares = InboxShares()
        var envelope = LogEnvelope()
        envelope.command.kvPut.value = Data(count: 1 << 20)
        let write = LoopItem.propose(envelope, by: nil, deadline: .start) { _ in }
        let read = LoopItem.read(deadline: .start) { _ in }
        #expect((0..<100).count { _ in shares.admit(write) } == 64)
        #expect((0..<70_000).count { _ in shares.admit(read) } == InboxShares.requestsMax)
        #expect(shares.admit(.messages([])))
        shares.reset()
        #expect(shares.admit(write) && shares.admit(read))
    }
}
