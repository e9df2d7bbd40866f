import Admission
import Certificates
import Testing
import Units

/// An agent of version 0.3.0 has no record of its join. It may have been off since before the upgrade.
@Suite struct FormerCertificateTests {
    @Test func onlyAnOwnCertificateForTheSameIDAndKeyCounts() throws {
        let (authority, key) = (try CertificateAuthority(.generate()), NodeKey.generate())
        let identity = try NodeIdentity(clusterID: authority.clusterID, role: .agent, name: "a", nodeID: NodeID(1))
        let expired = try authority.issue(identity, key: key, now: UnixSeconds(1_000_000)).certificateDER
        #expect(authority.hasIssued(expired, for: NodeID(1), key: key.hash))
        #expect(!authority.hasIssued(expired, for: NodeID(2), key: key.hash))
        #expect(!authority.hasIssued(expired, for: NodeID(1), key: NodeKey.generate().hash))
        #expect(!authority.hasIssued([], for: NodeID(1), key: key.hash))
        #expect(try !CertificateAuthority(.generate()).hasIssued(expired, for: NodeID(1), key: key.hash))
    }

    @Test func itOpensAnUnboundIDButNoBoundOne() throws {
        var world = try World()
        let (node, proof) = (agent("a", 1), Ledger.Proof.token(try world.token()))
        func isRefused(isCertified: Bool) throws -> Bool {
            let step = world.ledger.step(
                forAgent: try node.identity, key: node.key, with: proof, isCertified: isCertified, at: 1)
            return if case .refuse = step { true } else { false }
        }
        try world.write(World.registration("a", id: NodeID(1).uuid))
        #expect(try [false, true].map(isRefused) == [true, false])
        try world.put(NodeBinding(id: NodeID(1), name: "a", key: Claim.keys[2]).document)
        #expect(try isRefused(isCertified: true))
    }
}
