import Cryptography
import Foundation
import HealthChecks
import NIOCore
import NIOHTTP1
import NIOPosix
import NIOSSL
import Testing
import Units

/// Tests probes of servers whose certificates are not signed by a trusted CA.
@Suite(.timeLimit(.minutes(1))) struct TLSTests {
    private func report(_ kind: CheckPlan.Kind) async -> CheckReport? {
        let reports = Reports()
        let plan = CheckPlan(id: "tls", kind: kind, interval: .milliseconds(5), timeout: .seconds(10))
        let runner = CheckRunner(plan: plan, run: 1, firstDelay: .zero, logger: quietLogger()) { reports.receive($0) }
        runner.start()
        defer { runner.stop() }
        return await reports.next(1).first
    }

    @Test func anUnknownCertificateIsCriticalUnlessItIsNotVerified() async throws {
        let server = try await TestWebServer(tls: try selfSigned("localhost"))
        let url = "https://127.0.0.1:\(server.port)/ok"
        let strict = await self.report(.probe(HTTPProbe(url: url)))
        #expect(strict?.status == .critical)
        #expect(
            strict?.output == "Get \"\(url)\": tls: failed to verify certificate: "
                + "x509: certificate signed by unknown authority, or its chain is not valid")
        let lenient = await self.report(.probe(HTTPProbe(url: url, tls: ProbeTLS(skipVerify: true))))
        #expect(lenient?.status == .passing)
        #expect(lenient?.output == "HTTP GET \(url): 200 OK Output: fine")
        try await server.close()
    }

    @Test func aServerNameTakesTheHostsPlaceInTheHandshakeAlone() async throws {
        let server = try await TestWebServer(tls: try selfSigned("web.internal"))
        let tls = ProbeTLS(serverName: "web.internal", skipVerify: true)
        let report = await self.report(.probe(HTTPProbe(url: "https://127.0.0.1:\(server.port)/ok", tls: tls)))
        #expect(report?.status == .passing)
        #expect(server.requests.first?.headers["host"] == "127.0.0.1:\(server.port)")
        try await server.close()
    }

    @Test func aTCPCheckWithTLSNeedsItsHandshake() async throws {
        let server = try await TestWebServer(tls: try selfSigned("localhost"))
        let strict = await self.report(.probe(TCPProbe(host: "127.0.0.1", port: server.port, tls: ProbeTLS())))
        #expect(strict?.status == .critical)
        let lenient = TCPProbe(host: "127.0.0.1", port: server.port, tls: ProbeTLS(skipVerify: true))
        let report = await self.report(.probe(lenient))
        #expect(report?.status == .passing)
        #expect(report?.output == "TCP+TLS connect 127.0.0.1:\(server.port): Success")
        try await server.close()
    }

    @Test func credentialsVouchForTheServiceAndLetTheProbeIn() async throws {
        let pair = try MutualTLS()
        let server = try await TestWebServer(tls: try pair.server())
        let url = "https://127.0.0.1:\(server.port)/ok"
        func status(_ tls: ProbeTLS) async -> HealthStatus? {
            await self.report(.probe(HTTPProbe(url: url, tls: tls)))?.status
        }
        #expect(try await status(pair.probe()) == .passing)
        #expect(try await status(pair.probe(shows: false)) == .critical)
        #expect(try await status(pair.probe(name: "other.internal")) == .critical)
        #expect(await status(ProbeTLS(serverName: MutualTLS.name)) == .critical)
        var lenient = try pair.probe(name: "other.internal")
        lenient.skipVerify = true
        #expect(await status(lenient) == .passing)
        let tcp = TCPProbe(host: "127.0.0.1", port: server.port, tls: try pair.probe())
        #expect(await self.report(.probe(tcp))?.status == .passing)
        let other = TCPProbe(host: "127.0.0.1", port: server.port, tls: try pair.probe(name: "other.internal"))
        #expect(await self.report(.probe(other))?.status == .critical)
        try await server.close()
    }

    @Test func aCommonNameAloneIsNoName() async throws {
        let (der, key) = try selfSignedPair("web.internal", hasNames: false)
        let certificate = try NIOSSLCertificate(bytes: der, format: .der)
        let server = try await TestWebServer(
            tls: .makeServerConfiguration(
                certificateChain: [.certificate(certificate)],
                privateKey: .privateKey(try NIOSSLPrivateKey(bytes: key, format: .der))))
        let tls = ProbeTLS(serverName: "web.internal", credentials: try ProbeCredentials(authorities: [certificate]))
        let probes: [any Probe] = [
            HTTPProbe(url: "https://127.0.0.1:\(server.port)/ok", tls: tls),
            TCPProbe(host: "127.0.0.1", port: server.port, tls: tls),
        ]
        for probe in probes {
            #expect(await self.report(.probe(probe))?.output.hasSuffix("not valid for web.internal") == true)
        }
        try await server.close()
    }

    @Test func aKeyOfAnotherCertificateIsRefused() throws {
        let (one, other) = (try selfSignedPair("one"), try selfSignedPair("other"))
        let certificate = try NIOSSLCertificate(bytes: one.certificate, format: .der)
        let key = try NIOSSLPrivateKey(bytes: other.key, format: .der)
        #expect(throws: (any Error).self) {
            try ProbeCredentials(authorities: [], chain: [certificate], key: key)
        }
    }
}

/// A service and an agent. Each trusts only the other's certificate.
struct MutualTLS {
    static let name = "web.internal"
    let service: (certificate: [UInt8], key: [UInt8])
    let agent: (certificate: [UInt8], key: [UInt8])

    init() throws {
        self.service = try selfSignedPair(Self.name)
        self.agent = try selfSignedPair("agent")
    }

    func server() throws -> TLSConfiguration {
        var configuration = TLSConfiguration.makeServerConfiguration(
            certificateChain: [.certificate(try NIOSSLCertificate(bytes: self.service.certificate, format: .der))],
            privateKey: .privateKey(try NIOSSLPrivateKey(bytes: self.service.key, format: .der)))
        configuration.trustRoots = .certificates([try NIOSSLCertificate(bytes: self.agent.certificate, format: .der)])
        configuration.certificateVerification = .noHostnameVerification
        return configuration
    }

    /// - Parameter shows: true to send the agent's certificate.
    func probe(name: String = MutualTLS.name, shows: Bool = true) throws -> ProbeTLS {
        let authority = try NIOSSLCertificate(bytes: self.service.certificate, format: .der)
        let certificate = try NIOSSLCertificate(bytes: self.agent.certificate, format: .der)
        let key = try NIOSSLPrivateKey(bytes: self.agent.key, format: .der)
        let credentials = try ProbeCredentials(
            authorities: [authority], chain: shows ? [certificate] : [], key: shows ? key : nil)
        return ProbeTLS(serverName: name, credentials: credentials)
    }
}

/// Returns the settings of a server with a self-signed certificate.
func selfSigned(_ name: String) throws -> TLSConfiguration {
    let (certificate, key) = try selfSignedPair(name)
    return TLSConfiguration.makeServerConfiguration(
        certificateChain: [.certificate(try NIOSSLCertificate(bytes: certificate, format: .der))],
        privateKey: .privateKey(try NIOSSLPrivateKey(bytes: key, format: .der)))
}

/// Returns a self-signed certificate and its key, both in DER. The certificate also names the address that tests
/// connect to.
func selfSignedPair(_ name: String, hasNames: Bool = true) throws -> (certificate: [UInt8], key: [UInt8]) {
    let key = PrivateKey.generate()
    let subject = DistinguishedName([.commonName(name)])
    // Valid from 2020 to 2100, so that the test does not depend on its date.
    let certificate = try Certificate(
        subject: subject, publicKey: key.publicKey, serialNumber: [1], notBefore: 1_577_836_800,
        notAfter: 4_102_444_800, extensions: hasNames ? [.names([.dns(name), .other(kind: 7, [127, 0, 0, 1])])] : [],
        issuer: subject,
        issuerKey: key)
    return (certificate.der, key.der)
}
