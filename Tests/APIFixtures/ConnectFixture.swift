import Certificates
import ClusterAPI
import Foundation
import HTTPAPI
import LocalAgent
import Logging
import MeshCA
import MeshRoutes
import Protocol
import Synchronization
import Testing

/// A server of a cluster with a mesh: its CA, and the manager of its own services' certificates.
public struct ConnectFixture: Sendable {
    public let fixture: APIFixture
    public let manager: MeshCertificateManager
    public let authority: MeshAuthorityService
    /// How the server asks itself, and how a client agent with the same name and id asks it.
    public let local: any MeshQuestions
    public let forwarded: any MeshQuestions

    private final class Memory: MeshStore {
        private let bytes = Mutex<[UInt8]?>(nil)
        func load() async throws -> [UInt8]? { self.bytes.withLock { $0 } }
        func save(_ bytes: [UInt8]) async throws { self.bytes.withLock { $0 = bytes } }
    }

    public init(_ fixture: APIFixture = APIFixture()) {
        self.fixture = fixture
        let logger = Logger(label: "test", factory: { _ in SwiftLogNoOpLogHandler() })
        let secret = ClusterSecret.generate()
        let (server, cluster) = (self.fixture.server, self.fixture.cluster)
        self.authority = MeshAuthorityService(
            cluster: cluster, clusterID: secret.clusterID, sealer: Sealer(secret), leads: { true }, logger: logger)
        let names = MeshNames(self.fixture.agent)
        self.local = LocalMeshQuestions(
            server: cluster, authority: self.authority, callers: fixture.callers, domain: server.settings.domain,
            readTimeout: server.settings.readTimeout)
        self.forwarded = ForwardedMeshQuestions { [weak server] request, _ throws(ClusterError) in
            guard let server else { throw .shuttingDown }
            return await server.respond(to: Self.signed(request, cluster.identity.nodeUUID), origin: "s1")
        }
        let servers = fixture.api === server ? self.local : self.forwarded
        self.manager = MeshCertificateManager(
            store: Memory(), isRegistered: { await names.contains($0) },
            hasTerminatingGateway: { await names.hasTerminatingGateway() }, logger: logger, servers: servers)
        self.fixture.mesh.change { $0.credentials = self.manager }
        self.fixture.serverMesh.change { ($0.authority, $0.credentials) = (self.authority, self.manager) }
    }

    /// Adds the header with which a server marks requests from an agent.
    public static func signed(_ request: PeerHTTPRequest, _ id: String) -> PeerHTTPRequest {
        var request = request
        request.headers.append(PeerHeader(ForwardedHeader.agentID, id))
        return request
    }

    /// Registers a service on this node, in the agent and in the catalog.
    public func register(_ service: String) async throws {
        let reply = await self.fixture.put("/v1/agent/service/register", #"{"Name":"\#(service)","Port":80}"#)
        #expect(reply.status == 200)
        let node = #""Node":"s1","ID":"\#(self.fixture.cluster.identity.nodeUUID)","Address":"10.0.0.1""#
        #expect(
            await self.fixture.put("/v1/catalog/register", #"{\#(node),"Service":{"Service":"\#(service)"}}"#).short
                == "200 true")
    }

    /// The answer to another node's agent that requests a certificate.
    /// - Parameter token: nil if the agent relies on its registrations.
    public func sign(
        _ service: String, node: String, id: String, request: [UInt8]? = nil, token: String? = nil
    ) async throws -> (Int, String) {
        var asked = PeerHTTPRequest()
        asked.method = "PUT"
        asked.target = "/v1/internal/connect/sign" + (token == nil ? "" : "?by-token")
        asked.headers = token.map { [PeerHeader("X-Consul-Token", $0)] } ?? []
        let csr = try request ?? MeshKey().request()
        asked.body = .init(MeshWire.encode(MeshSignRequest(service: service, request: csr)))
        let answer = await self.fixture.server.respond(to: Self.signed(asked, id), origin: node)
        return (Int(answer.status), String(decoding: answer.body, as: UTF8.self))
    }
}

extension Reply {
    /// The fields of a JSON object.
    public func object() throws -> [String: Any] {
        try #require(try JSONSerialization.jsonObject(with: Data(self.bytes)) as? [String: Any])
    }
}
