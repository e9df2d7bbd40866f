import Certificates
import FoundationEssentials
import NIOConcurrencyHelpers
import Protocol
import Raft
import Testing
import Transport
import Units

private final class Door: LinkHandler {
    let linked = NIOLockedValueBox<LinkPeer?>(nil)
    let requests = NIOLockedValueBox(0)

    func refusal(of peer: LinkPeer) -> NodeRefusal? {
        self.linked.withLockedValue { $0 == peer } ? nil : NodeRefusal(.removed, "no link")
    }

    func answer(_ request: PeerHTTPRequest, within milliseconds: UInt32, from peer: LinkPeer) async -> PeerResponse {
        self.requests.withLockedValue { $0 += 1 }
        return Recorder.echo(httpRequest())
    }

    func answer(_ request: PeerHTTPRequest, fromVisitor peer: LinkPeer) async -> PeerResponse {
        .failure(.denied, "visitor")
    }
}

@Suite(.oneAtATime) struct LinkTests {
    private let door = Door()

    /// Connects a node of a linked cluster. Nothing of it may reach the handler of the cluster's own nodes.
    private func connect(
        _ role: NodeRole = .server, _ trust: LinkTrust = LinkTrust { _ in nil },
        _ body: (PeerConnection) async throws -> Void
    ) async throws {
        let far = try TestCluster()
        self.door.linked.withLockedValue {
            $0 = LinkPeer(cluster: far.secret.clusterID, pin: far.authority.trustedPins[0])
        }
        let server = try await TestServer(TestCluster(), links: self.door)
        let pool = try TestClient(far.credentials(role, "server-2", 2)).pool.linking(trust)
        defer { pool.shutdown() }
        try await body(pool.connection(to: server.address))
        let seen = server.handler.seen
        #expect(seen.requests + seen.onClientLoop + seen.signings + seen.raft.count + seen.up.count == 0)
        await server.stop()
    }

    @Test func aLinkCarriesOnlyHTTPRequests() async throws {
        try await self.connect { connection in
            let kinds: [PeerRequest.OneOf_Kind] = [
                .propose(.init()), .dns(.init()), .leaseKeep(.init()), .status(.init()), .signCertificate(.init()),
                .keys(.init()), .nodeCatalog(.init()), .view(.init()), .outputs(.init()), .sessionRenew(.init()),
                .leaseReport(.init()), .joinCluster(.init()), .raftAdmin(.init()), .probe(.init()), .prepare(.init()),
            ]
            for kind in kinds {
                var request = PeerRequest()
                request.kind = kind
                let response = try await connection.call(request, timeout: .seconds(30))
                #expect(response.failureKind == .denied)
            }
            #expect(await callFailure(connection) == nil)
            let first = connection.remote?.connection
            connection.send(raft: heartbeat(from: 2, to: 1))
            try await eventually("a Raft message closes it") { connection.remote?.connection != first }
        }
        #expect(self.door.requests.withLockedValue { $0 } == 1)
    }

    @Test func theEndOfALinkClosesItsConnection() async throws {
        try await self.connect { connection in
            #expect(await callFailure(connection) == nil)
            self.door.linked.withLockedValue { $0 = nil }
            try await eventually("it is closed") { connection.remote == nil }
            #expect(await callFailure(connection)?.description.contains("no link") == true)
        }
    }

    @Test func agentsVisitorsAndDistrustedServersGetNoRequestThrough() async throws {
        try await self.connect(.agent) { connection in #expect(await callFailure(connection)?.surelyNotSent == true) }
        try await self.connect(.server, LinkTrust { _ in "another pin" }) { connection in
            #expect(await callFailure(connection)?.description.contains("another pin") == true)
        }
        try await self.connect(.server, LinkTrust(isVisit: true) { _ in nil }) { connection in
            let response = try await connection.call(httpRequest(), timeout: .seconds(30))
            #expect(response.error == "visitor")
            #expect(await callFailure(connection, httpRequest(Array(repeating: 0, count: 70_000))) != nil)
        }
        #expect(self.door.requests.withLockedValue { $0 } == 0)
    }

    @Test func aPublicCACertificateProvesNothing() throws {
        let (far, other) = (try TestCluster(), try TestCluster())
        for leaf in [try other.credentials(.server, "a", 2), try far.credentials(.agent, "a", 2)] {
            #expect(throws: CertificatesError.self) {
                try CertificateVerifier.check(
                    foreign: [leaf.certificateDER, far.authority.certificateDER], now: .now())
            }
        }
    }
}
