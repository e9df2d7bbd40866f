import ClusterAPI
import Federation
import FoundationEssentials
import Protocol
import Registry
import Testing
import Units

@Suite struct ViewGrantTests {
    @Test(arguments: [.keys(ByteKey("")), .documents("service-defaults"), ViewTopic.nodes.at("dc3")] as [ViewTopic])
    func aLinkGetsOnlyThisCatalog(_ topic: ViewTopic) {
        var (request, hash): (PeerViewRequest, PeerViewHash) = (PeerViewRequest(), PeerViewHash())
        (request.kind, request.key) = (topic.kind, Data(topic.key))
        #expect(ViewGrant.denial(of: request, by: .off, at: .off) != nil)
        (hash.kind, hash.key) = (request.kind, request.key)
        (request.kind, request.compared) = (ViewTopic.nodes.kind, [hash])
        #expect(ViewGrant.denial(of: request, by: .off, at: .off) != nil)
    }

    @Test func rowsGoOnlyWhereRightsAreChecked() {
        var request = PeerViewRequest()
        request.kind = ViewTopic.nodes.kind
        #expect(ViewGrant.denial(of: request, by: .deny, at: .deny) == nil)
        #expect(ViewGrant.denial(of: request, by: .off, at: .off) == nil)
        #expect(ViewGrant.denial(of: request, by: .off, at: .deny) != nil)
        #expect(ViewGrant.denial(of: request, by: nil, at: .deny) != nil)
        #expect(ViewGrant.denial(of: request, by: .allow, at: .deny) != nil)
        #expect(ViewGrant.denial(of: request, by: .deny, at: .allow) == nil)
    }
}
