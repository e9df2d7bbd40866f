import AccessPolicy
import Cryptography
import Foundation
import Gzip
import IdentityProviders
import NIOCore
import Testing
import Units

@Suite("What providers send, and what operators paste") struct RealRepliesTests {
    private static let claims = #"{"iss":"https://id.test","iat":1700000000,"exp":1800000000}"#

    @Test func anOptionalMemberThatIsEmptyIsMissing() async throws {
        let signer = try Signer(.es256)
        defer { signer.remove() }
        var settings = AuthMethodSettings()
        (settings.discoveryURL, settings.algorithms) = ("https://id.test", ["ES256"])
        let key = try signer.webKey().replacing(#","kid":"one"}"#, with: "").replacing(#"","y""#, with: #"=","y""#)
        let named = try signer.token(Self.claims)
        for empty in ["null", #""""#, "[]"] {
            func members(_ names: String...) -> String { names.map { #","\#($0)":\#(empty)"# }.joined() }
            let outside = Outside()
            let more = members(
                "authorization_endpoint", "token_endpoint", "userinfo_endpoint", "token_endpoint_auth_methods_supported"
            )
            outside.serve(
                "https://id.test/.well-known/openid-configuration",
                #"{"issuer":"https://id.test","jwks_uri":"https://id.test/keys"\#(more)}"#)
            let optional = members("kid", "alg", "use", "key_ops", "x5c")
            outside.serve("https://id.test/keys", #"{"keys":[null,{},\#(key)\#(optional)}]}"#)
            let unnamed = try signer.token(Self.claims, header: #"{"alg":"ES256"\#(members("kid"))}"#)
            for token in [named, unnamed] {
                #expect(await outside.verifier().refusal(token, settings) == "", "\(empty)")
            }
        }
    }

    @Test func gzipIsReadWithinTheLimit() throws {
        func packed(_ bytes: [UInt8]) throws -> [UInt8] {
            Array(try #require(GzipWriter()).write(bytes, isLast: true).readableBytesView)
        }
        let (most, one) = ([UInt8](repeating: 32, count: 1 << 20), try packed([1]))
        let large = try packed(most)
        #expect(try ProviderClient.decoded(large, "gzip").count == most.count)
        #expect(try ProviderClient.decoded(one + packed([2]), "X-Gzip") == [1, 2])
        #expect(try ProviderClient.decoded([], "gzip") == [] && ProviderClient.decoded([1], "identity") == [1])
        #expect(throws: IdentityError.provider("the response is longer than 1048576 bytes")) {
            try ProviderClient.decoded(large + one, "gzip")
        }
        for damaged in [Array(one.dropLast()), one + [1], [1, 2, 3], Array(repeatElement(one, count: 17).joined())] {
            #expect(throws: IdentityError.provider("its response is damaged gzip")) {
                try ProviderClient.decoded(damaged, "gzip")
            }
        }
    }

    private func problem(_ change: (inout AuthMethodSettings) -> Void) -> String {
        var settings = AuthMethodSettings()
        change(&settings)
        do throws(LoginFailure) { try Outside().verifier().check(settings) } catch { return error.text }
        return ""
    }

    @Test func whatCannotBeReadIsRefusedWhenItIsWritten() async throws {
        let (signer, folder) = (try Signer(.es256), try Authorities())
        defer {
            signer.remove()
            folder.remove()
        }
        func spoiled(_ text: String) throws -> [String] {
            let block = try PEM(text)
            let short = PEM(label: block.label, bytes: block.bytes.dropLast(9)).text
            return ["not PEM", String(text.prefix(90)), text + text.prefix(90), short, text + short]
        }
        let (key, root) = (signer.publicKey, try folder.make("root"))
        #expect(self.problem { $0.publicKeys = [key, root] } == "")
        var stored = AuthMethodSettings()
        stored.algorithms = ["ES256"]
        let token = try signer.token(Self.claims)
        let mislabelled = PEM(label: "CERTIFICATE", bytes: try PEM(key).bytes).text
        #expect(self.problem { $0.publicKeys = [mislabelled] } == "")
        stored.publicKeys = [mislabelled]
        #expect(await Outside().verifier().refusal(token, stored) == "")
        for text in try spoiled(key) + ["", folder.privateKey("root")] {
            #expect(self.problem { $0.publicKeys = [key, text] }.hasPrefix("error parsing public key 2 "))
            // An earlier version may have stored it.
            stored.publicKeys = [key, text]
            #expect(await Outside().verifier().refusal(token, stored) == "")
        }
        let secret = try folder.privateKey("root")
        #expect(self.problem { $0.publicKeys = [secret] }.hasSuffix("a private key: give only its public key"))
        #expect(
            self.problem { ($0.keysURL, $0.authorities) = ("https://id.test", secret) }
                .hasSuffix("a private key: give only the certificate"))
        let methods: [(String, (inout AuthMethodSettings) -> Void)] = [
            ("JWKSCACert", { $0.keysURL = "https://id.test" }),
            ("OIDCDiscoveryCACert", { ($0.kind, $0.discoveryURL) = (.oidc, "https://id.test") }),
            ("kubernetes ca cert", { ($0.kind, $0.host, $0.reviewerToken) = (.kubernetes, "id.test:1", "a.b.c\n") }),
        ]
        for (field, method) in methods {
            for text in try [root] + spoiled(root) + [key] {
                let problem = self.problem {
                    method(&$0)
                    $0.authorities = text
                }
                #expect(text == root ? problem == "" : problem.contains(field), "\(field): \(problem)")
            }
        }
        #expect(self.problem { $0.keysURL = "https://id.test:x/" }.hasPrefix("JWKSURL: invalid port"))
        #expect(self.problem { ($0.kind, $0.host, $0.reviewerToken) = (.kubernetes, "k", "a.b") }.contains("valid JWT"))
    }

    @Test func eachGivenCertificateEndsAChain() throws {
        let folder = try Authorities()
        defer { folder.remove() }
        let (root, issuing) = (try folder.make("root"), try folder.make("issuing", by: "root"))
        let sibling = try folder.make("sibling", by: "root")
        let end = "basicConstraints=CA:FALSE"
        let server = try folder.make("server", by: "issuing", end)
        func refusal(_ anchors: String, _ chain: String...) throws -> String {
            let (trusted, sent) = (try TrustAnchors(pem: anchors), try chain.map { try PEM($0).bytes })
            do throws(TrustAnchors.Refusal) { try trusted.check(server: sent) } catch { return error.reason }
            return ""
        }
        for anchors in [root, issuing, server, sibling + issuing] {
            #expect(try refusal(anchors, server, issuing) == "")
            #expect(try refusal(anchors, server, issuing, root) == "")
        }
        #expect(try refusal(issuing, server) == "")
        #expect(try refusal(root, server) == "unable to get local issuer certificate")
        #expect(try refusal(sibling, server, issuing, root) != "")
        #expect(try refusal(issuing) != "")
        let below = try folder.make("below", by: "server", end)
        for anchors in [issuing, server] { #expect(try refusal(anchors, below, server) != "") }
        let client = try folder.make("client", by: "issuing", end, "extendedKeyUsage=clientAuth")
        #expect(try refusal(issuing, client).hasSuffix("certificate purpose"))
    }
}

/// Certificates that the openssl command makes.
private struct Authorities {
    private let folder = FileManager.default.temporaryDirectory.appending(path: "serai-ca-\(UUID().uuidString)")

    init() throws { try FileManager.default.createDirectory(at: self.folder, withIntermediateDirectories: true) }

    func remove() { try? FileManager.default.removeItem(at: self.folder) }

    private func path(_ name: String) -> String { self.folder.appending(path: name).path }

    func privateKey(_ name: String) throws -> String {
        try String(contentsOfFile: self.path(name + ".key"), encoding: .utf8)
    }

    /// Without extensions it is a CA.
    func make(_ name: String, by issuer: String? = nil, _ extensions: String...) throws -> String {
        var words = ["req", "-x509", "-newkey", "ec", "-pkeyopt", "ec_paramgen_curve:P-256", "-nodes"]
        words += ["-subj", "/CN=\(name)", "-keyout", self.path(name + ".key"), "-out", self.path(name)]
        if let issuer { words += ["-CA", self.path(issuer), "-CAkey", self.path(issuer + ".key")] }
        try Signer.openssl(words + extensions.flatMap { ["-addext", $0] })
        return try String(contentsOfFile: self.path(name), encoding: .utf8)
    }
}
