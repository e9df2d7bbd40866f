import Raft
import Server
import Testing
import Units

@Suite struct PeerDirectoryTests {
    private let one = NodeID(1)

    private static func configuration(_ address: String) -> Configuration {
        Configuration(voters: [
            Member(id: NodeID(1), name: "s1", address: address), Member(id: NodeID(2), address: "b:1"),
        ])
    }

    @Test func whatAServerSaysOfItselfCountsBeforeTheConfiguration() {
        let peers = PeerDirectory()
        peers.follow(Self.configuration("old:1"))
        #expect(peers.address(of: self.one) == nil)
        #expect(peers.introduce(self.one, at: "new:1", level: 3) == "old:1")
        #expect(peers.introduce(self.one, at: "new:1", level: 3) == nil)
        for _ in 0..<3 { peers.follow(Self.configuration("old:1")) }
        #expect(peers.address(of: self.one) == "new:1")
    }

    @Test func onlyTheLastServersThatHaveLeftAreRemembered() {
        let peers = PeerDirectory()
        peers.introduce(self.one, at: "new:1", level: 3)
        for number in 10..<200 as Range<UInt64> {
            peers.introduce(NodeID(number), at: "gone:\(number)", level: 3)
            peers.follow(Self.configuration("old:1"))
        }
        #expect(peers.addresses.count { $0.hasPrefix("gone") } <= 33)
        #expect(peers.address(of: self.one) == "new:1" && peers.address(of: NodeID(199)) == "gone:199")
    }

    @Test func aNewerConfigurationCountsBeforeWhatWasSaidLongAgo() {
        let peers = PeerDirectory()
        peers.introduce(self.one, at: "old:1", level: 3)
        peers.follow(Self.configuration("old:1"))
        // Another leader has learned of the move.
        peers.follow(Self.configuration("new:1"))
        #expect(peers.address(of: self.one) == nil)
        #expect(peers.addresses == ["b:1", "new:1", "old:1"])
    }

    @Test func aMoveThatTheConfigurationIsBehindOfStands() {
        let peers = PeerDirectory()
        peers.follow(Self.configuration("first:1"))
        peers.introduce(self.one, at: "third:1", level: 3)
        // The configuration contains only the previous move so far.
        peers.follow(Self.configuration("second:1"))
        #expect(peers.address(of: self.one) == "third:1")
    }
}
