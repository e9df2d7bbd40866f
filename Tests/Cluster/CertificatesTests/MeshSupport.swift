import Certificates
import Cryptography
import Foundation
import Processes
import Testing

/// A mesh with its own CA. The time is `start`.
struct Mesh {
    let secret = ClusterSecret.generate(now: start)
    var authority: MeshAuthority

    init(_ change: (inout MeshAuthoritySettings) -> Void = { _ in }) throws {
        var settings = MeshAuthoritySettings()
        change(&settings)
        self.authority = try MeshAuthority(
            clusterID: self.secret.clusterID, settings: settings, sealer: Sealer(self.secret), now: start)
    }

    func uri(_ service: String) -> String {
        "spiffe://\(self.secret.clusterID).consul/ns/default/dc/dc1/svc/\(service)"
    }

    /// Returns a leaf for `web`, signed at the given time.
    func leaf(at now: UnixSeconds) throws -> MeshSignedLeaf {
        let uri = self.uri("web")
        return try self.authority.issuer().sign(
            csrDER: MeshKey().request(uri: uri), uri: uri, service: "web", now: now)
    }

    func roots() throws -> [String] { try self.authority.state.roots(at: 7).roots.map(\.certificate) }

    /// The CA creates another root with a new key.
    mutating func rotate(at now: UnixSeconds) throws {
        let key = PrivateKey.generate().pem
        let isRotated = try self.authority.configure(
            self.authority.state.settings, MeshAuthorityMaterial(privateKey: key), at: 7, now: now)
        #expect(isRotated)
    }
}

func certificates(_ pem: String) throws -> [Certificate] {
    try PEM.all(in: pem).map { try Certificate(der: $0.bytes) }
}

/// Checks with OpenSSL's own program whether a chain is valid for a client that trusts only these roots.
func isTrusted(_ chain: String, by roots: [String], at time: UnixSeconds) throws -> Bool {
    let scratch = try Scratch()
    try scratch.put(Array(chain.utf8), "chain.pem")
    try scratch.put(Array(roots.joined().utf8), "roots.pem")
    // The first certificate of the chain is the one that is verified.
    let verifier = Program([
        "openssl", "verify", "-attime", "\(time)", "-no-CApath", "-no-CAstore", "-CAfile",
        "\(scratch.path)/roots.pem", "-untrusted", "\(scratch.path)/chain.pem", "\(scratch.path)/chain.pem",
    ])
    return try verifier.runBlocking().ending == .code(0)
}
