import Raft
import Server
import Testing
import Units

@Suite struct FormerServersTests {
    private static func member(_ id: UInt64, _ name: String, _ address: String) -> Member {
        Member(id: NodeID(id), name: name, address: address)
    }

    /// 4 replaces 2 at another address, and 5 replaces 3 at the same one. 6 is removed. 1 is removed, returns, and moves.
    private static let log: [[Member]] = {
        let (a, b, c) = (member(1, "a", "A"), member(2, "b", "B"), member(3, "c", "C"))
        let (heir, twin, d) = (member(4, "b", "X"), member(5, "c", "C"), member(6, "d", "D"))
        return [
            [a, b, c], [a, b, c, heir], [a, c, heir], [a, heir, twin], [a, heir, twin, d], [heir, twin],
            [a, heir, twin], [member(1, "a", "Y"), heir, twin],
        ]
    }()

    /// The configurations have the indexes 10, 20 and so on.
    private func former(after commits: [Int], snapshot: Int = 1, revoked: [NodeID] = []) -> [UInt64] {
        var servers = FormerServers()
        for commit in commits {
            servers.advance(to: LogIndex(UInt64(commit))) { index in
                let number = max(snapshot, Int(index.rawValue) / 10)
                return (Configuration(voters: Self.log[number - 1]), LogIndex(UInt64(number * 10)))
            } isRevoked: {
                revoked.contains($0)
            }
        }
        return servers.members.map(\.id.rawValue)
    }

    @Test func theListDoesNotDependOnWhenAServerLooks() {
        for choice in 0..<256 {
            var commits: [Int] = []
            for bit in 0..<8 where !(choice >> bit).isMultiple(of: 2) { commits.append(bit * 10 + 5) }
            #expect(self.former(after: commits + [80]) == [2, 6], "\(commits)")
        }
    }

    @Test func onlyACommittedRemovalCounts() {
        #expect(self.former(after: [29]) == [])
        #expect(self.former(after: [29, 30]) == [2])
    }

    @Test func theListStartsAtTheSnapshotAndForgetsRevokedServers() {
        #expect(self.former(after: [0, 80], snapshot: 4) == [6])
        #expect(self.former(after: [80], revoked: [NodeID(6)]) == [2])
    }
}
