import AccessPolicy
import Certificates
import ClusterAPI
import FakeServer
import FoundationEssentials
import Protocol
import Synchronization
import Testing
import Units

/// Released servers expect exactly these requests.
@Suite struct NodeRequestTests {
    /// Answers each request with one status, or is away.
    private final class Server: FakeForwarder {
        private let status: UInt32?
        private let requests = Mutex<[PeerHTTPRequest]>([])

        init(status: UInt32?) { self.status = status }

        var lines: [String] { self.requests.withLock { $0.map(NodeRequestTests.line) } }

        func forward(
            _ request: PeerHTTPRequest, retry: ForwardRetry, timeout: Nanoseconds
        ) async throws(ClusterError) -> PeerHTTPResponse {
            self.requests.withLock { $0.append(request) }
            guard let status = self.status else { throw .noServers }
            var response = PeerHTTPResponse()
            response.status = status
            response.body = .init("no".utf8)
            return response
        }

        func forward(
            dns packet: [UInt8], overTCP: Bool, client: [UInt8], token: String, settings: [UInt8]
        ) async throws(ClusterError) -> [UInt8] { throw .noServers }

        var mesh: ForwardedMeshQuestions {
            ForwardedMeshQuestions { request, timeout throws(ClusterError) in
                try await self.forward(request, timeout: timeout)
            }
        }
    }

    private static func line(_ request: PeerHTTPRequest) -> String {
        "\(request.method) \(request.target)" + request.headers.map { " \($0.name): \($0.value)" }.joined()
    }

    @Test func questionsAboutTokensStayAsReleased() {
        let requests: [PeerHTTPRequest] = [
            CallerQuestions.rights(of: "", since: 0), CallerQuestions.rights(of: "t", since: 7, client: "10.0.0.9"),
            CallerQuestions.outdated([], since: 7, rightAt: 5), CallerQuestions.change(after: 7, wait: .seconds(60)),
        ]
        let released: [String] = [
            "GET /v1/internal/acl/caller?since=0",
            "GET /v1/internal/acl/caller?since=7 X-Consul-Token: t X-Serai-Client: 10.0.0.9",
            "PUT /v1/internal/acl/outdated?since=7&right-at=5",
            "GET /v1/internal/acl/index?stale&index=7&wait=60000ms",
        ]
        #expect(requests.map(Self.line) == released)
    }

    @Test func questionsAboutCertificatesStayAsReleased() async {
        let server = Server(status: nil)
        for token: String? in [nil, "", "t"] {
            _ = try? await server.mesh.sign(MeshSignRequest(service: "web", request: [1]), token: token)
        }
        _ = try? await server.mesh.certificate(GatewayCertificateRequest(gateway: "edge", name: "shop"))
        for index: UInt64? in [nil, 7] { _ = try? await server.mesh.roots(after: index) }
        let released: [String] = [
            "PUT /v1/internal/connect/sign",
            "PUT /v1/internal/connect/sign?by-token",
            "PUT /v1/internal/connect/sign?by-token X-Consul-Token: t",
            "PUT /v1/internal/connect/certificate",
            "GET /v1/internal/connect/roots",
            "GET /v1/internal/connect/roots?index=7&wait=300s",
        ]
        #expect(server.lines == released)
    }

    @Test func anAnswerWithoutRootsIsAnError() async {
        let errors: [UInt32: ClusterError] = [
            200: .refused(.failed, "the server's response can't be read"),
            403: .refused(.denied, "no"), 429: .overloaded(leaderOnly: false),
        ]
        for (status, error) in errors {
            await #expect(throws: error) { _ = try await Server(status: status).mesh.roots(after: nil) }
        }
    }

    @Test func aReportIsKeptOnlyWhileServersAreAwayOrBusy() async {
        let cases: [(status: UInt32?, isDone: Bool)] = [
            (200, true), (404, true), (429, false), (503, false), (nil, false),
        ]
        for (status, isDone) in cases {
            let server = Server(status: status)
            #expect(await server.send(.accessUses(AccessUseReport())) == isDone)
            #expect(await server.send(.heldIntentions([])) == isDone)
            #expect(server.lines == ["PUT /v1/internal/acl/uses", "PUT /v1/internal/connect/held"])
        }
    }
}
