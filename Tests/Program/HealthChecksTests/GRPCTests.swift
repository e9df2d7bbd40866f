import GRPC
import HealthChecks
import NIOCore
import NIOPosix
import NIOSSL
import Protocol
import SwiftProtobuf
import Testing
import Units

/// Tests with a health service on our own server, and with servers that are not health services.
@Suite(.timeLimit(.minutes(1))) struct GRPCTests {
    private func plan(
        _ port: Int, _ service: String = "", tls: ProbeTLS? = nil, host: String = "127.0.0.1",
        timeout: Nanoseconds = .seconds(20)
    ) -> CheckPlan {
        let probe = GRPCProbe(address: HostPort(host: host, port: port), service: service, tls: tls)
        return CheckPlan(id: "grpc", kind: .probe(probe), interval: .milliseconds(5), timeout: timeout)
    }

    @Test func whatServesIsPassing() async throws {
        try await withHealthServer() { port in
            let found = await reports(self.plan(port), count: 2)
            #expect(found.map(\.status) == [.passing, .passing])
            #expect(found[0].output == "gRPC check 127.0.0.1:\(port): success")
            let named = await reports(self.plan(port, "web"))
            #expect(named[0].output == "gRPC check 127.0.0.1:\(port)/web: success")
            let byName = await reports(self.plan(port, host: "localhost"))
            #expect(byName[0].status == .passing)
        }
    }

    @Test func whatDoesNotServeIsCritical() async throws {
        try await withHealthServer() { port in
            let down = await reports(self.plan(port, "down"))
            #expect(down[0].status == .critical)
            #expect(down[0].output == "gRPC 127.0.0.1:\(port)/down serving status: NOT_SERVING")
            let unknown = await reports(self.plan(port, "none"))
            #expect(unknown[0].status == .critical)
            #expect(unknown[0].output == "rpc error: code = NotFound desc = unknown service")
        }
    }

    @Test func aServerThatDoesNotAnswerIsCriticalInTime() async throws {
        try await withHealthServer() { port in
            let start = ContinuousClock.now
            let found = await reports(self.plan(port, "slow", timeout: .milliseconds(300)))
            #expect(ContinuousClock.now - start < .seconds(4))
            #expect(found[0].status == .critical)
            #expect(found[0].output == "rpc error: code = DeadlineExceeded desc = context deadline exceeded")
        }
    }

    @Test func aPortWithoutAListenerIsCriticalAtOnce() async throws {
        let server = try await TestWebServer()
        let port = server.port
        try await server.close()
        let found = await reports(self.plan(port, timeout: .seconds(3600)))
        #expect(found[0].status == .critical)
        #expect(
            found[0].output == "rpc error: code = Unavailable desc = connection error: "
                + "desc = \"transport: Error while dialing: dial tcp 127.0.0.1:\(port): connect: connection refused\"")
    }

    @Test func aServerThatSpeaksNoHTTP2IsCritical() async throws {
        let server = try await TestWebServer()
        let found = await reports(self.plan(server.port, timeout: .seconds(2)))
        #expect(found[0].status == .critical)
        try await server.close()
    }

    @Test func withTLSTheCertificateIsVerifiedUnlessItIsNotToBe() async throws {
        try await withHealthServer(try selfSigned("localhost")) { port in
            let lenient = ProbeTLS(skipVerify: true)
            let address = await reports(self.plan(port, tls: lenient))
            #expect(address[0].output == "gRPC check 127.0.0.1:\(port): success")
            let name = await reports(self.plan(port, tls: lenient, host: "localhost"))
            #expect(name[0].status == .passing)
            let other = await reports(self.plan(port, tls: ProbeTLS(serverName: "web.internal", skipVerify: true)))
            #expect(other[0].status == .passing)
            let strict = await reports(self.plan(port, tls: ProbeTLS(), timeout: .seconds(5)))
            #expect(
                strict[0].output == "rpc error: code = Unavailable desc = connection error: "
                    + "desc = \"transport: authentication handshake failed: tls: failed to verify certificate: "
                    + "x509: certificate signed by unknown authority, or its chain is not valid\"")
            let plain = await reports(self.plan(port, timeout: .seconds(2)))
            #expect(plain[0].status == .critical)
        }
    }

    @Test func credentialsVouchForTheServiceAndLetTheProbeIn() async throws {
        let pair = try MutualTLS()
        try await withHealthServer(try pair.server()) { port in
            let known = try await reports(self.plan(port, tls: pair.probe()))
            #expect(known[0].output == "gRPC check 127.0.0.1:\(port): success")
            let other = try await reports(self.plan(port, tls: pair.probe(name: "other.internal")))
            #expect(
                other[0].output == "rpc error: code = Unavailable desc = connection error: "
                    + "desc = \"transport: authentication handshake failed: "
                    + "tls: the certificate is not valid for other.internal\"")
            let stranger = try await reports(self.plan(port, tls: pair.probe(shows: false), timeout: .seconds(5)))
            #expect(stranger[0].status == .critical)
        }
    }
}

/// Runs `body` with the port of a server. The services "" and "web" are serving, "down" is not, and "slow" does not
/// answer for 5 s.
private func withHealthServer(_ tls: TLSConfiguration? = nil, _ body: (Int) async throws -> Void) async throws {
    let server = GRPCServer(["/grpc.health.v1.Health/Check": answer], logger: quietLogger())
    var secure: GRPCServer.AddTLS?
    if var tls {
        tls.applicationProtocols = ["h2"]
        let context = try NIOSSLContext(configuration: tls)
        secure = { try $0.pipeline.syncOperations.addHandler(NIOSSLServerHandler(context: context)) }
    }
    let address = try await server.listen(
        on: SocketAddress(ipAddress: "127.0.0.1", port: 0), secure: secure, group: MultiThreadedEventLoopGroup.singleton
    )
    do {
        try await body(address?.port ?? 0)
        await server.stop(within: .milliseconds(100))
    } catch {
        await server.stop(within: .milliseconds(100))
        throw error
    }
}

@Sendable private func answer(_ call: ServerCall) async throws(GRPCError) {
    let bytes = try await call.next() ?? []
    var response = GRPCHealthCheckResponse()
    switch (try? GRPCHealthCheckRequest(serializedBytes: bytes))?.service {
    case "", "web": response.status = .serving
    case "down": response.status = .notServing
    case "slow": try? await Task.sleep(for: .seconds(5))
    default: throw .status(.notFound, "unknown service")
    }
    try await call.send((try? response.serializedBytes()) ?? [])
}
