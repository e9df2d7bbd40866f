import ClusterAPI
import Federation
import MeshPolicy
import Peering
import Registry
import TestSupport
import Testing
import Transport

struct RecordTests {
    private func facts(_ cluster: String) -> PeerFacts {
        PeerFacts(Link(name: "dc1", id: "id", cluster: cluster, pins: ["pin-" + cluster]))
    }
    private func peer(_ cluster: String) -> LinkPeer { LinkPeer(cluster: cluster, pin: "pin-" + cluster) }

    @Test(arguments: 0..<20) func onlyTheNewestTokenAdmitsAndOnlyOneCluster(seed: Int) throws {
        var (random, record) = (
            SeededGenerator(seed: UInt64(seed)), PeeringRecord(name: "east", dials: false, seed: "x")
        )
        let registry = Catalog().registry
        var (tokens, isUnused, made, now) = (0, false, Int64(0), Int64(0))
        var holder: String?
        for _ in 0..<100 {
            now += Int64(random.below(3)) * 86_400
            switch random.below(6) {
            case 0:
                (tokens, isUnused, made) = (tokens + 1, true, now)
                try record.invite(secret: "\(tokens)", addresses: [], now: now)
            case 1 where holder != nil:
                record.end()
                holder = nil
            default:
                let (cluster, number) = (random.pick(["a", "b"]), tokens - random.below(2))
                let token = PeeringToken(secret: "\(number)", facts: self.facts(cluster))
                try? record.admit(token, from: self.peer(cluster), in: registry, now: now)
                if number == tokens, isUnused, now < made + 7 * 86_400, holder ?? cluster == cluster {
                    (holder, isUnused) = (cluster, false)
                }
            }
            #expect(["a", "b"].first { record.admits(self.peer($0)) } == holder)
        }
    }

    @Test func aDamagedTokenIsRefused() throws {
        let text = PeeringToken(secret: "s", facts: self.facts("a")).text
        #expect(try PeeringToken(text: " \(text.prefix(40))\r\n\(text.dropFirst(40))\n").facts == self.facts("a"))
        for bytes in Mutations(of: [Array(text.utf8)], count: 500) {
            let token = try? PeeringToken(text: String(decoding: bytes, as: UTF8.self))
            #expect(token?.text ?? text == text)
        }
    }
}
