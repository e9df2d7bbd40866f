import Certificates
import MeshCA
import Testing

struct IssuedLeavesTests {
    private func leaf(_ node: String, until end: Int64) -> IssuedLeaves.Leaf {
        .init(node: node, notBefore: UnixSeconds(0), notAfter: UnixSeconds(end))
    }

    @Test func theNewestLeafOfEachNodeCounts() {
        var issued = IssuedLeaves()
        for leaf in [self.leaf("b", until: 10), self.leaf("a", until: 20), self.leaf("b", until: 30)] {
            issued.note(leaf, of: "Web")
        }
        #expect(issued.leaves(of: "web").map(\.notAfter.rawValue) == [20, 30])
        #expect(issued.leaves(of: "api").isEmpty)
    }

    @Test func theOldestLeavesMakeRoomForNewOnes() {
        var issued = IssuedLeaves(newest: 2)
        for node in ["a", "b", "c", "d", "e"] { issued.note(self.leaf(node, until: 10), of: "web") }
        #expect(issued.leaves(of: "web").map(\.node) == ["c", "d", "e"])
    }

    @Test func aLeafIsForgottenADayAfterItsEnd() {
        var issued = IssuedLeaves()
        issued.note(self.leaf("a", until: 10), of: "web")
        issued.note(self.leaf("b", until: 20), of: "web")
        issued.forgetEnded(at: UnixSeconds(86_410))
        #expect(issued.leaves(of: "web").map(\.node) == ["b"])
    }
}
