import AccessPolicy
import ClusterAPI
import Testing
import Units

struct RecordedUsesTests {
    @Test(arguments: [AccessResource.key, .node, .service])
    func readsWithoutAPermissionTakeNoRoom(resource: AccessResource) {
        let uses = AccessUses(node: "n")
        for name in (0..<5000).map({ ByteKey("\($0)/") }) {
            uses.note(AccessQuestion(.read, resource, .named(name)), by: .nobody)
            uses.note(AccessQuestion(.read, resource, .beneath(name)), by: .nobody)
        }
        uses.note(.read(resource, "real"), by: .everybody)
        let report = uses.collect(at: 1)
        #expect(report.uses.map(\.name) == ["real"] && report.lost == 0)
    }
}
