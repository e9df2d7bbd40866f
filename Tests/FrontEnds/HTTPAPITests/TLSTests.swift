import APIFixtures
import Certificates
import Cryptography
import Foundation
import HTTPAPI
import NIOCore
import NIOPosix
import NIOSSL
import Sockets
import Synchronization
import TestSupport
import Testing
import Units

/// HTTPS and Unix domain sockets, with real connections.
@Suite(.timeLimit(.minutes(1)), .inBothRoles) struct TLSTests {
    private let fixture = APIFixture()

    @Test func requestsAreAnsweredOverTLSAndANewCertificateIsSeenByNewConnections() async throws {
        let folder = try Folder()
        let tls = try ServerTLS(try folder.settings("one"))
        try await self.serving(tls) { port in
            #expect(try await TLSClient.get(port, trusting: folder.certificate("one"), name: "one").contains("200 OK"))
            tls.reload(try ServerTLS(try folder.settings("two")))
            #expect(try await TLSClient.get(port, trusting: folder.certificate("two"), name: "two").contains("200 OK"))
            await #expect(throws: (any Error).self) {
                _ = try await TLSClient.get(port, trusting: folder.certificate("one"), name: "one")
            }
        }
    }

    @Test func onlyClientsWithACertificateAreLetInWhenThatIsAsked() async throws {
        let folder = try Folder()
        var settings = try folder.settings("server")
        _ = try folder.settings("client")
        settings.verifiesClients = true
        settings.authorityFile = folder.path("client.pem")
        try await self.serving(try ServerTLS(settings)) { port in
            let trusted = try folder.certificate("server")
            await #expect(throws: (any Error).self) {
                _ = try await TLSClient.get(port, trusting: trusted, name: "server")
            }
            let answer = try await TLSClient.get(
                port, trusting: trusted, name: "server",
                identity: (folder.path("client.pem"), folder.path("client.key")))
            #expect(answer.contains("200 OK"))
        }
    }

    @Test func withoutACertificateNobodyGetsThroughUntilOneIsThere() async throws {
        let folder = try Folder()
        let later = try folder.settings("later")
        let tls = try ServerTLS(TLSListenerSettings())
        try await self.serving(tls) { port in
            let trusted = try folder.certificate("later")
            // The client gets either the error of the handshake or the end of the connection, whichever it reads first.
            await #expect(throws: (any Error).self) {
                _ = try await TLSClient.get(port, trusting: trusted, name: "later")
            }
            tls.reload(try ServerTLS(later))
            #expect(try await TLSClient.get(port, trusting: trusted, name: "later").contains("200 OK"))
        }
    }

    @Test("Without a configured certificate, the node's own is used, and new connections see it renewed")
    func theNodesCertificate() async throws {
        let secret = ClusterSecret.generate()
        let authority = try CertificateAuthority(secret)
        let identity = try NodeIdentity(clusterID: secret.clusterID, role: .agent, name: "web-1", nodeID: NodeID(7))
        let held = Mutex<NodeCredentials?>(nil)
        let tls = try ServerTLS(TLSListenerSettings()) { held.withLock { $0 } }
        let trusted = try NIOSSLCertificate(bytes: authority.certificateDER, format: .der)
        try await self.serving(tls) { port in
            await #expect(throws: (any Error).self, "the node has not joined yet") {
                _ = try await TLSClient.get(port, trusting: trusted, name: "first")
            }
            for name in ["first", "renewed"] {
                let credentials = try authority.issue(identity, key: .generate(), names: ServedNames(dns: [name]))
                held.withLock { $0 = credentials }
                #expect(try await TLSClient.get(port, trusting: trusted, name: name).contains("200 OK"))
            }
            await #expect(throws: (any Error).self) {
                _ = try await TLSClient.get(port, trusting: trusted, name: "first")
            }
        }
    }

    @Test func plainHTTPOnTheHTTPSPortEndsTheConnectionAlone() async throws {
        let folder = try Folder()
        try await self.serving(try ServerTLS(try folder.settings("one"))) { port in
            let plain = try await Client(port: port)
            try await plain.send("GET /v1/status/leader HTTP/1.1\r\nHost: x\r\n\r\n")
            await #expect(throws: (any Error).self) { _ = try await plain.response() }
            #expect(try await TLSClient.get(port, trusting: folder.certificate("one"), name: "one").contains("200 OK"))
        }
    }

    @Test func aClientThatDoesNotShakeHandsIsLetGoInTime() async throws {
        let folder = try Folder()
        var settings = try folder.settings("one")
        settings.handshakeTimeout = .milliseconds(300)
        try await self.serving(try ServerTLS(settings)) { port in
            // The first client sends nothing, and the second sends only the beginning of a record.
            for opening in [nil, ByteBuffer(bytes: [22, 3, 1, 1, 0, 1])] {
                let start = ContinuousClock.now
                let silent = try await Client(port: port)
                if let opening { try await silent.send(String(buffer: opening)) }
                await #expect(throws: (any Error).self) { _ = try await silent.response() }
                #expect(ContinuousClock.now - start < .seconds(10))
            }
            // After the handshake, a client may take longer.
            let answer = try await TLSClient.get(
                port, trusting: folder.certificate("one"), name: "one", pause: .milliseconds(900))
            #expect(answer.contains("200 OK"))
        }
    }

    @Test func whatIsWrongWithAFileIsSaidWithItsName() throws {
        let folder = try Folder()
        _ = try folder.settings("good")
        _ = try folder.settings("other")
        let (certificate, key, otherKey) = (folder.path("good.pem"), folder.path("good.key"), folder.path("other.key"))
        func complaint(
            certificate: String = folder.path("good.pem"), key: String = folder.path("good.key"),
            _ change: (inout TLSListenerSettings) -> Void = { _ in }
        ) -> String {
            var settings = TLSListenerSettings(certificateFile: certificate, keyFile: key)
            change(&settings)
            do throws(ServerTLSError) {
                _ = try ServerTLS(settings)
                return "none"
            } catch {
                return "\(error)"
            }
        }
        #expect(complaint() == "none")
        let missing = folder.path("missing.pem")
        #expect(
            complaint(certificate: missing)
                == "\(missing): can't be read: No such file or directory")
        #expect(complaint(key: missing) == "\(missing): can't be read: No such file or directory")
        #expect(complaint(certificate: key).hasSuffix("contains no certificate in PEM format"))
        #expect(complaint(key: certificate).contains("contains no private key in PEM format"))
        #expect(complaint(key: otherKey).hasPrefix("\(otherKey) is not the key of"))
        #expect(complaint { $0.verifiesClients = true }.hasPrefix("verify_incoming needs ca_file or ca_path"))
        #expect(
            complaint {
                $0.verifiesClients = true
                $0.authorityFolder = missing
            } == "\(missing): can't be read: No such file or directory")
    }

    @Test func aSocketInTheFileSystemHasItsModeAndGoesWithTheListener() async throws {
        let folder = try Folder()
        let path = folder.path("http.sock")
        let bound = AsyncStream<UnixSocketPermissions.Failure?>.makeStream()
        let listener = self.fixture.api.makeListener(
            socketPath: path, permissions: UnixSocketPermissions(mode: "0640")
        ) { bound.continuation.yield($0) }
        try await withThrowingTaskGroup(of: Void.self) { group in
            group.addTask { try await listener.run() }
            var iterator = bound.stream.makeAsyncIterator()
            #expect(try #require(await iterator.next()) == nil)
            let attributes = try FileManager.default.attributesOfItem(atPath: path)
            #expect(attributes[.posixPermissions] as? Int == 0o640)
            try await listener.shutdown()
            try await group.waitForAll()
        }
        #expect(!FileManager.default.fileExists(atPath: path))
    }

    /// An unknown user stops the change of permissions, so the file stays as it was created.
    @Test func aSocketIsPrivateUntilItHasItsMode() async throws {
        let folder = try Folder()
        let path = folder.path("http.sock")
        let bound = AsyncStream<UnixSocketPermissions.Failure?>.makeStream()
        let listener = self.fixture.api.makeListener(
            socketPath: path, permissions: UnixSocketPermissions(user: "no such user", mode: "0666")
        ) { bound.continuation.yield($0) }
        try await withThrowingTaskGroup(of: Void.self) { group in
            group.addTask { try await listener.run() }
            var iterator = bound.stream.makeAsyncIterator()
            #expect(try #require(await iterator.next()) == .unknownUser("no such user"))
            #expect(try FileManager.default.attributesOfItem(atPath: path)[.posixPermissions] as? Int == 0o600)
            try await listener.shutdown()
            try await group.waitForAll()
        }
    }

    @Test func permissionsThatMeanNothingAreTold() {
        func complaint(_ permissions: UnixSocketPermissions) -> UnixSocketPermissions.Failure? {
            do throws(UnixSocketPermissions.Failure) {
                try permissions.validate()
                return nil
            } catch {
                return error
            }
        }
        #expect(complaint(UnixSocketPermissions(user: "0", group: "0", mode: "0777")) == nil)
        #expect(complaint(UnixSocketPermissions(user: "root")) == nil)
        #expect(complaint(UnixSocketPermissions(user: "nobody of that name")) == .unknownUser("nobody of that name"))
        #expect(complaint(UnixSocketPermissions(group: "no such group")) == .unknownGroup("no such group"))
        for mode in ["abc", "0888", "1777", "-1"] {
            #expect(complaint(UnixSocketPermissions(mode: mode)) == .badMode(mode))
        }
    }

    private func serving(_ tls: ServerTLS, _ body: @Sendable @escaping (Int) async throws -> Void) async throws {
        let ports = AsyncStream<Int>.makeStream()
        let listener = self.fixture.api.makeListener(host: "127.0.0.1", port: 0, tls: tls) {
            ports.continuation.yield($0)
        }
        try await withThrowingTaskGroup(of: Void.self) { group in
            group.addTask { try await listener.run() }
            var iterator = ports.stream.makeAsyncIterator()
            let port = try #require(await iterator.next())
            try await body(port)
            try await listener.shutdown()
            try await group.waitForAll()
        }
    }
}

/// Self-signed certificates in a directory that is deleted after the test.
private final class Folder: Sendable {
    private let url: URL

    init() throws {
        // A short name: the path of a Unix socket has 107 bytes at most.
        let name = "tls-\(UUID().uuidString.prefix(8))"
        self.url = FileManager.default.temporaryDirectory.appendingPathComponent(name)
        try FileManager.default.createDirectory(at: self.url, withIntermediateDirectories: true)
    }

    deinit { try? FileManager.default.removeItem(at: self.url) }

    func path(_ name: String) -> String { self.url.appendingPathComponent(name).path }

    func certificate(_ name: String) throws -> NIOSSLCertificate {
        try #require(try NIOSSLCertificate.fromPEMFile(self.path("\(name).pem")).first)
    }

    /// Writes a certificate for a name, with its key.
    func settings(_ name: String) throws -> TLSListenerSettings {
        let key = PrivateKey.generate()
        let subject = DistinguishedName([.commonName(name)])
        // Valid from 2020 to 2100, so that the test works on any day.
        let certificate = try Certificate(
            subject: subject, publicKey: key.publicKey, serialNumber: [1], notBefore: 1_577_836_800,
            notAfter: 4_102_444_800, extensions: [.names([.dns(name)])], issuer: subject, issuerKey: key)
        try Data(certificate.pem.utf8).write(to: URL(fileURLWithPath: self.path("\(name).pem")))
        try Data(key.pem.utf8).write(to: URL(fileURLWithPath: self.path("\(name).key")))
        return TLSListenerSettings(certificateFile: self.path("\(name).pem"), keyFile: self.path("\(name).key"))
    }
}

/// Sends one request over TLS and returns the whole answer.
private enum TLSClient {
    static func get(
        _ port: Int, trusting certificate: NIOSSLCertificate, name: String, identity: (String, String)? = nil,
        pause: Duration = .zero
    ) async throws -> String {
        var configuration = TLSConfiguration.makeClientConfiguration()
        configuration.trustRoots = .certificates([certificate])
        if let (chain, key) = identity {
            configuration.certificateChain = try NIOSSLCertificate.fromPEMFile(chain).map { .certificate($0) }
            configuration.privateKey = .privateKey(try NIOSSLPrivateKey(file: key, format: .pem))
        }
        let context = try NIOSSLContext(configuration: configuration)
        let channel = try await ClientBootstrap(group: MultiThreadedEventLoopGroup.singleton)
            .connect(host: "127.0.0.1", port: port) { channel in
                channel.eventLoop.makeCompletedFuture {
                    try channel.pipeline.syncOperations.addHandler(
                        try NIOSSLClientHandler(context: context, serverHostname: name))
                    return try NIOAsyncChannel<ByteBuffer, ByteBuffer>(wrappingChannelSynchronously: channel)
                }
            }
        return try await channel.executeThenClose { inbound, outbound in
            try await Task.sleep(for: pause)
            try await outbound.write(
                ByteBuffer(string: "GET /v1/status/leader HTTP/1.1\r\nHost: \(name)\r\nConnection: close\r\n\r\n"))
            var text = ""
            for try await piece in inbound { text += String(buffer: piece) }
            if text.isEmpty { throw ChannelError.eof }
            return text
        }
    }
}
