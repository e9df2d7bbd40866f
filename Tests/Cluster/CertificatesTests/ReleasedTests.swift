import Certificates
import Cryptography
import FoundationEssentials
import Testing
import Units

/// A cluster may outlive many versions. New versions must read everything that a released version has stored or sent,
/// and must derive exactly the same bytes from its secret.
@Suite struct ReleasedTests {
    private let scratch: Scratch
    private let secret: ClusterSecret

    init() throws {
        self.scratch = try Scratch()
        try self.scratch.put(Array(Released.clusterKey.utf8), ClusterSecret.fileName)
        self.secret = try ClusterSecret.load(from: "\(self.scratch.path)/\(ClusterSecret.fileName)")
    }

    private func bytes(_ base64: String) throws -> [UInt8] { [UInt8](try #require(Data(base64Encoded: base64))) }

    @Test func theAuthorityIsTheSame() throws {
        let authority = try CertificateAuthority(self.secret)
        #expect(try authority.pin == self.bytes(Released.pin))
        // Everything is equal except the signature, because ECDSA uses a random number, the path length and the beginning.
        let old = try Certificate(der: self.bytes(Released.authority))
        let new = try Certificate(der: authority.certificateDER)
        #expect(new.serialNumber == old.serialNumber && new.issuer == old.issuer && new.subject == old.subject)
        #expect(new.notBefore == 0 && new.notAfter == old.notAfter && new.publicKey == old.publicKey)
        #expect(Array(new.extensions.dropFirst()) == Array(old.extensions.dropFirst()))
        #expect(try old.extensions.basicConstraints() == .authority(pathLength: 0))
        #expect(try new.extensions.basicConstraints() == .authority(pathLength: nil))
    }

    @Test func keysAreDerivedAlike() throws {
        let derived = HKDF.derive(
            from: SecretBytes(Array("secret".utf8)), salt: Array("salt".utf8), info: Array("info".utf8), count: 48)
        #expect(try derived.bytes == self.bytes(Released.hkdf))
        // A node's encryption key is derived from the text of this file, so the text must not change.
        #expect(try NodeKey(pem: Released.nodeKey).pem == Released.nodeKey)
    }

    @Test func itsTokensAreAccepted() throws {
        for (text, role) in [(Released.agentToken, NodeRole.agent), (Released.serverToken, .server)] {
            let token = try JoinToken.parse(text, expecting: role, now: Released.time)
            try token.verify(with: self.secret, expecting: role, now: Released.time)
            #expect(token.text == text)
            #expect(token.clusterSecret == (role == .server ? self.secret : nil))
        }
    }

    @Test func itsNodesAreKnown() throws {
        let authority = try CertificateAuthority(self.secret)
        let credentials = try NodeCredentials(
            certificateDER: self.bytes(Released.node), key: NodeKey(pem: Released.nodeKey),
            caDER: self.bytes(Released.authority))
        #expect("\(credentials.identity)" == "server s1 (0000000000000007)")
        let chain = [credentials.certificateDER, credentials.caDER]
        #expect(try authority.verifier.verify(chainDER: chain, now: Released.time) == credentials.identity)
        // The released version's verifier must accept new certificates too.
        let own = try authority.issue(credentials.identity, key: .generate(), now: Released.time)
        let verifier = try credentials.verifier()
        #expect(try verifier.verify(chainDER: [own.certificateDER], now: Released.time) == credentials.identity)
        let renewed = try authority.sign(
            csrDER: self.bytes(Released.request), as: credentials.identity,
            granting: { _ in ServedNames(dns: ["server.dc1.consul"]) },
            now: Released.time)
        // Everything is equal except the random numbers: the extensions, names and dates are the same.
        let (old, new) = (try Certificate(der: credentials.certificateDER), try Certificate(der: renewed))
        #expect(new.extensions == old.extensions)
        #expect(new.subject == old.subject)
        #expect(new.issuer == old.issuer)
        #expect((new.notBefore, new.notAfter) == (old.notBefore, old.notAfter))
    }

    @Test func itsSecretsAreOpened() throws {
        let cluster = try Sealer(self.secret).open(self.bytes(Released.clusterSealed), context: "acl-token/1")
        #expect(String(decoding: cluster, as: UTF8.self) == "a secret of the cluster")
        let node = try Sealer(NodeKey(pem: Released.nodeKey)).open(self.bytes(Released.nodeSealed), context: "place")
        #expect(String(decoding: node, as: UTF8.self) == "a secret of the node")
    }

    @Test func itsMeshGoesOn() throws {
        let state = try MeshAuthorityState(json: self.bytes(Released.meshState))
        #expect(try state.json == self.bytes(Released.meshState))
        let roots = try state.roots(at: 7).roots.map(\.certificate)
        #expect(roots.count == 2)
        let uri = "spiffe://\(self.secret.clusterID).consul/ns/default/dc/dc1/svc/web"
        let new = try MeshAuthority(state, sealer: Sealer(self.secret)).issuer().sign(
            csrDER: self.bytes(Released.meshRequest), uri: uri, service: "web", now: Released.time)
        let old = String(decoding: try self.bytes(Released.meshLeaf), as: UTF8.self)
        for root in roots {
            #expect(try isTrusted(new.certificateChain, by: [root], at: Released.time))
            #expect(try isTrusted(old, by: [root], at: Released.time))
        }
        let leaves = (try certificates(old)[0], try certificates(new.certificateChain)[0])
        #expect(leaves.0.subject == leaves.1.subject)
        #expect(
            leaves.0.extensions.filter { !"\($0.identifier)".hasSuffix(".14") }
                == leaves.1.extensions.filter { !"\($0.identifier)".hasSuffix(".14") })
    }
}
