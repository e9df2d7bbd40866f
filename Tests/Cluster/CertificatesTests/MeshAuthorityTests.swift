import Certificates
import Cryptography
import FoundationEssentials
import Testing

@Suite struct MeshAuthorityTests {
    @Test func aLeafLeadsToTheRoot() throws {
        let mesh = try Mesh()
        let leaf = try mesh.leaf(at: start)
        #expect(try certificates(leaf.certificateChain).count == 2)
        #expect(try isTrusted(leaf.certificateChain, by: mesh.roots(), at: start))
        #expect(try isTrusted(leaf.certificateChain, by: Mesh().roots(), at: start) == false)
    }

    @Test func clocksMayDifferByAnHour() throws {
        let mesh = try Mesh()
        let chain = try mesh.leaf(at: start).certificateChain
        let roots = try mesh.roots()
        #expect(try isTrusted(chain, by: roots, at: start.adding(seconds: -hours(1))))
        #expect(try isTrusted(chain, by: roots, at: start.adding(seconds: hours(72) - 1)))
        #expect(try isTrusted(chain, by: roots, at: start.adding(seconds: hours(72) + 1)) == false)
    }

    @Test func theRootsAreShownWithConsulsIds() throws {
        let mesh = try Mesh()
        let roots = try mesh.authority.state.roots(at: 7)
        #expect(roots.trustDomain == "\(mesh.secret.clusterID).consul")
        let root = try #require(roots.active)
        let hash = SHA1.hash(try PEM(root.certificate).bytes)
        #expect(root.id == hash.map { ($0 < 16 ? "0" : "") + String($0, radix: 16) }.joined(separator: ":"))
        #expect(root.keyType == "ec")
        #expect(root.keyBits == 256)
        #expect(root.createIndex == 7)
        #expect(root.notBefore <= start)
        #expect(root.notAfter == start.adding(seconds: days(3650)))
    }

    @Test func withoutTheOldRootsOnlyNewLeavesAreTrusted() throws {
        var mesh = try Mesh()
        let old = try mesh.leaf(at: start).certificateChain
        try mesh.authority.replaceRoot(at: 1, now: start)
        let new = try mesh.leaf(at: start).certificateChain
        #expect(try isTrusted(old, by: mesh.roots(), at: start))
        mesh.authority.removeOldRoots(at: 2)
        #expect(try isTrusted(old, by: mesh.roots(), at: start) == false)
        #expect(try isTrusted(new, by: mesh.roots(), at: start))
        #expect(try certificates(mesh.leaf(at: start).certificateChain).count == 2)
    }

    @Test func aNewTrustDomainTrustsNoOldLeaf() throws {
        var mesh = try Mesh()
        let old = try mesh.leaf(at: start).certificateChain
        try mesh.authority.replaceTrustDomain(by: "11111111-2222-3333-4444-555555555555", now: start)
        #expect(mesh.authority.state.trustDomain == "11111111-2222-3333-4444-555555555555.consul")
        #expect(try isTrusted(old, by: mesh.roots(), at: start) == false)
    }

    @Test func afterARotationOldAndNewRootsLeadToEachOther() throws {
        var mesh = try Mesh()
        let oldRoots = try mesh.roots()
        let oldLeaf = try mesh.leaf(at: start).certificateChain
        try mesh.rotate(at: start)
        let all = try mesh.roots()
        #expect(all.count == 2)
        #expect(all[1] == oldRoots[0])
        let newLeaf = try mesh.leaf(at: start).certificateChain
        // The new leaf must be trusted by a service that knows only the old root, one that knows both, and one that
        // knows only the new root.
        #expect(try isTrusted(newLeaf, by: oldRoots, at: start))
        #expect(try isTrusted(newLeaf, by: all, at: start))
        #expect(try isTrusted(newLeaf, by: [all[0]], at: start))
        #expect(try isTrusted(oldLeaf, by: all, at: start))
    }

    @Test func severalRotationsInARowStillLeadToTheFirstRoot() throws {
        var mesh = try Mesh()
        let first = try mesh.roots()
        for _ in 0..<3 { try mesh.rotate(at: start) }
        #expect(try isTrusted(mesh.leaf(at: start).certificateChain, by: first, at: start))
        for _ in 0..<20 { try mesh.rotate(at: start) }
        #expect(try mesh.roots().count == 8)
        #expect(try isTrusted(mesh.leaf(at: start).certificateChain, by: [mesh.roots()[7]], at: start))
    }

    @Test func anOldRootGoesWhenNoLeafUnderItIsValid() throws {
        var mesh = try Mesh()
        let old = try mesh.roots()
        try mesh.rotate(at: start)
        #expect(try mesh.authority.maintain(at: 8, now: start.adding(seconds: hours(143))).isEmpty)
        #expect(try mesh.authority.maintain(at: 8, now: start.adding(seconds: hours(144))).count == 1)
        let left = try mesh.roots()
        #expect(left.count == 1)
        let now = start.adding(seconds: hours(144))
        let leaf = try mesh.leaf(at: now).certificateChain
        #expect(try certificates(leaf).count == 2)
        #expect(try isTrusted(leaf, by: left, at: now))
        #expect(try isTrusted(leaf, by: old, at: now) == false)
    }

    @Test func aRootOutlivesTheLongestLeafThatItEverGave() throws {
        var mesh = try Mesh()
        var settings = MeshAuthoritySettings()
        settings.leafLife = hours(1)
        let material = MeshAuthorityMaterial(privateKey: PrivateKey.generate().pem)
        #expect(try mesh.authority.configure(settings, material, at: 7, now: start))
        _ = try mesh.authority.maintain(at: 8, now: start.adding(seconds: hours(100)))
        #expect(try mesh.roots().count == 2)
    }

    @Test func theIntermediateIsRenewedAtHalfOfItsLifeAndTheRootStays() throws {
        var mesh = try Mesh()
        let roots = try mesh.roots()
        #expect(try mesh.authority.maintain(at: 8, now: start.adding(seconds: days(180))).isEmpty)
        let later = start.adding(seconds: days(183))
        #expect(try mesh.authority.maintain(at: 8, now: later) == ["the intermediate certificate was renewed"])
        #expect(try mesh.authority.maintain(at: 9, now: later).isEmpty)
        #expect(try mesh.roots() == roots)
        #expect(try isTrusted(mesh.leaf(at: later).certificateChain, by: roots, at: later))
    }

    @Test func theHourOfBackdatingIsNoPartOfAnIntermediatesLife() throws {
        var mesh = try Mesh { ($0.leafLife, $0.intermediateLife) = (hours(1), hours(4)) }
        #expect(try mesh.authority.maintain(at: 8, now: start.adding(seconds: hours(2) - 1)).isEmpty)
        #expect(try mesh.authority.maintain(at: 8, now: start.adding(seconds: hours(2))).count == 1)
    }

    @Test func aRootNearItsEndMakesWayForAnother() throws {
        var mesh = try Mesh()
        let old = try mesh.roots()
        let late = start.adding(seconds: days(3300))
        #expect(try mesh.authority.maintain(at: 8, now: late).isEmpty == false)
        #expect(try mesh.roots().count == 2)
        #expect(try isTrusted(mesh.leaf(at: late).certificateChain, by: old, at: late))
    }

    @Test func otherTimesAloneBringNoOtherRoot() throws {
        var mesh = try Mesh()
        let roots = try mesh.roots()
        var settings = MeshAuthoritySettings()
        settings.leafLife = hours(1)
        #expect(try mesh.authority.configure(settings, mesh.authority.state.shownMaterial, at: 7, now: start) == false)
        #expect(try mesh.roots() == roots)
        #expect(try mesh.leaf(at: start).life == hours(1))
    }

    @Test func aKeyThatWasGivenIsNeverShownAndStaysWhenItIsGivenBackHidden() throws {
        var mesh = try Mesh()
        try mesh.rotate(at: start)
        let roots = try mesh.roots()
        let shown = mesh.authority.state.shownMaterial
        #expect(shown.privateKey == "hidden")
        #expect(try mesh.authority.configure(mesh.authority.state.settings, shown, at: 8, now: start) == false)
        #expect(try mesh.roots() == roots)
        // Without this material, the CA generates its own key again.
        let none = MeshAuthorityMaterial()
        #expect(try mesh.authority.configure(mesh.authority.state.settings, none, at: 8, now: start))
        #expect(try mesh.roots().count == 3)
    }

    @Test func nothingOfAKeyStandsInTheDocument() throws {
        var mesh = try Mesh()
        let key = PrivateKey.generate()
        let material = MeshAuthorityMaterial(privateKey: key.pem)
        _ = try mesh.authority.configure(mesh.authority.state.settings, material, at: 7, now: start)
        let json = String(decoding: mesh.authority.state.json, as: UTF8.self)
        #expect(!json.contains("PRIVATE"))
        #expect(!json.contains(Data(key.number.bytes).base64EncodedString()))
    }

    @Test func everyServerSignsFromTheStoredDocument() throws {
        let mesh = try Mesh()
        let read = try MeshAuthorityState(json: mesh.authority.state.json)
        #expect(read == mesh.authority.state)
        var other = mesh
        other.authority = MeshAuthority(read, sealer: Sealer(mesh.secret))
        #expect(try isTrusted(other.leaf(at: start).certificateChain, by: mesh.roots(), at: start))
        // The key of another cluster must not open the document.
        let stranger = MeshAuthority(read, sealer: Sealer(ClusterSecret.generate(now: start)))
        #expect(failure { _ = try stranger.issuer() } == .sealBroken("wrong cluster key or context, or changed bytes"))
        #expect(failure { _ = try MeshAuthorityState(json: Array("{}".utf8)) } != nil)
    }

    @Test func settingsThatMakeNoSenseAreNamed() {
        let cases: [(change: (inout MeshAuthoritySettings) -> Void, complaint: String)] = [
            ({ $0.leafLife = 3599 }, "LeafCertTTL: must be at least 1h"),
            ({ $0.leafLife = days(366) }, "LeafCertTTL: must be at most 8760h"),
            ({ $0.intermediateLife = hours(200) }, "IntermediateCertTTL: must be at least 3 times LeafCertTTL"),
            ({ $0.rootLife = days(300) }, "RootCertTTL: must be at least IntermediateCertTTL"),
            ({ $0.requestsPerSecond = -1 }, "CSRMaxPerSecond: must be from 0 to 1000000"),
            (
                {
                    $0.isForTests = true
                    $0.leafLife = 59
                }, "LeafCertTTL: must be at least 1m"
            ),
        ]
        for (change, complaint) in cases {
            #expect(failure { _ = try Mesh(change) } == .invalidSetting(complaint))
        }
    }
}
