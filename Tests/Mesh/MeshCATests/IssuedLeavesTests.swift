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
            issued.note(leaf, of: "Web", at: UnixSeconds(1))
        }
        #expect(issued.leaves(of: "web").map(\.notAfter.rawValue) == [20, 30])
        #expect(issued.leaves(of: "api").isEmpty)
    }

    @Test func endedLeavesMakeRoomForNewOnes() {
        var issued = IssuedLeaves(most: 2)
        issued.note(self.leaf("a", until: 10), of: "web", at: UnixSeconds(1))
        issued.note(self.leaf("b", until: 20), of: "web", at: UnixSeconds(1))
        issued.note(self.leaf("c", until: 20), of: "web", at: UnixSeconds(1))
        #expect(issued.leaves(of: "web").map(\.node) == ["a", "b"])
        issued.note(self.leaf("c", until: 20), of: "web", at: UnixSeconds(10))
        #expect(issued.leaves(of: "web").map(\.node) == ["b", "c"])
    }
}
