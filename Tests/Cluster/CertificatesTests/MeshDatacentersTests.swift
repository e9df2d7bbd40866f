import Certificates
import Testing

extension Mesh {
    fileprivate func shared() throws -> SharedAuthority {
        try #require(MeshWire.decode(SharedAuthority.self, self.authority.state.sharedPart))
    }

    fileprivate mutating func join(_ primary: Mesh) throws {
        let request: IntermediateRequest = try .init()
        let chain: String = try primary.authority.sign(
            MemberRequest(root: primary.authority.activeRoot, request: request.pem), now: start)
        self.authority = try MeshAuthority(
            under: primary.shared(), request, signed: chain, after: self.authority.state, at: 7,
            sealer: Sealer(self.secret), now: start)
    }

    fileprivate func accepts(_ other: Mesh) throws -> Bool {
        try isTrusted(other.leaf(at: start).certificateChain, by: self.roots(), at: start)
    }
}

@Suite struct MeshDatacentersTests {
    private func pair() throws -> (Mesh, Mesh) {
        let primary: Mesh = try .init()
        var secondary: Mesh = try .init()
        try secondary.join(primary)
        return (primary, secondary)
    }

    private func count(_ field: String, in json: [UInt8]) -> Int {
        json.split(separator: UInt8(ascii: "\"")).count { $0.elementsEqual(field.utf8) }
    }

    @Test func noKeyIsSharedAndAClusterWithoutLinksStoresNoNewField() throws {
        var mesh: Mesh = try .init()
        try mesh.rotate(at: start)
        #expect(self.count("sealedKey", in: mesh.authority.state.sharedPart) == 0)
        for field in ["leftBy", "renewAtPrimary"] { #expect(self.count(field, in: mesh.authority.state.json) == 0) }
    }

    @Test func aSecondarySignsUnderThePrimarysRootAndRenewsAtHalfLife() throws {
        let (primary, secondary): (Mesh, Mesh) = try self.pair()
        let shared: SharedAuthority = try primary.shared()
        #expect(secondary.authority.state.trustDomain == primary.authority.state.trustDomain)
        #expect(try primary.accepts(secondary))
        #expect(!secondary.authority.needsIntermediate(under: shared, now: start.adding(seconds: days(182))))
        #expect(secondary.authority.needsIntermediate(under: shared, now: start.adding(seconds: days(183))))
        var again: MeshAuthority = secondary.authority
        again.follow(shared, at: 9)
        #expect(again.state == secondary.authority.state)
    }

    @Test func anOldRootStaysUntilEachMemberHasMovedOrWasRemoved() throws {
        var primary: Mesh = try .init()
        try primary.rotate(at: start)
        func roots(onDay day: Int64, _ members: [String]) throws -> Int {
            var mesh: Mesh = primary
            _ = try mesh.authority.maintain(at: 8, now: start.adding(seconds: day * 86_400), members: members)
            return try mesh.roots().count
        }
        #expect(try roots(onDay: 30, ["dc2"]) == 2)
        #expect(try roots(onDay: 30, []) == 1)
        #expect(try primary.shared().awaits("dc2"))
        primary.authority.noteMove(of: "dc2", at: 8, now: start.adding(seconds: days(30)))
        #expect(try primary.shared().awaits("dc2") == false)
        #expect(try roots(onDay: 35, ["dc2"]) == 2)
        #expect(try roots(onDay: 36, ["dc2"]) == 1)
    }

    @Test func aPromotionBreaksNoTrafficAndTheFormerPrimaryGivesUpItsKey() throws {
        var (former, promoted): (Mesh, Mesh) = try self.pair()
        _ = try promoted.authority.maintain(at: 8, now: start)
        #expect(!promoted.authority.state.isDelegated)
        #expect(promoted.authority.activeRoot != former.authority.activeRoot)
        #expect(try former.accepts(promoted))
        #expect(try promoted.accepts(former))
        former.authority.follow(try promoted.shared(), at: 9)
        #expect(self.count("sealedKey", in: former.authority.state.json) == 1)
        #expect(try former.roots().count == 2)
        try former.join(promoted)
        #expect(try former.roots() == promoted.roots())
        #expect(try promoted.accepts(former))
    }

    @Test func aMalformedRequestIsRefused() throws {
        let mesh: Mesh = try .init()
        #expect(failure { _ = try mesh.authority.sign(MemberRequest(root: "", request: "text"), now: start) } != nil)
    }
}
