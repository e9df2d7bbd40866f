import Certificates
import NIOConcurrencyHelpers
import Protocol
import Testing
import Transport
import Units

/// Connections while the cluster's key is replaced.
@Suite(.oneAtATime) struct NewAuthorityTests {
    let cluster: TestCluster
    let (sharing, switching, done): (ClusterSecret, ClusterSecret, ClusterSecret)

    init() throws {
        self.cluster = try TestCluster()
        self.sharing = self.cluster.secret.replacing()
        self.switching = try self.sharing.advanced().advanced()
        self.done = try self.switching.advanced()
    }

    func credentials(_ role: NodeRole, _ secret: ClusterSecret) throws -> NodeCredentials {
        let identity = try self.cluster.identity(role, "\(role)", role == .server ? 1 : 2)
        return try CertificateAuthority(secret).issue(identity, key: .generate())
    }

    @Test(arguments: [NodeRole.server, .agent])
    func aCallGetsItsAnswerAlthoughItsConnectionWasReplaced(_ changing: NodeRole) async throws {
        let mayAnswer = NIOLockedValueBox(false)
        let answer: Recorder.Answer = { request, _ in
            while !request.http.body.isEmpty, !mayAnswer.withLockedValue({ $0 }), !Task.isCancelled {
                try? await Task.sleep(for: .milliseconds(10))
            }
            return Recorder.echo(request)
        }
        let handler = Recorder(answer: answer)
        let server = try await TestServer(
            self.cluster, handler: handler, credentials: self.credentials(.server, self.sharing))
        var settings = patient
        settings.farewell = .seconds(60)
        let client = try TestClient(self.credentials(.agent, self.sharing), settings: settings)
        let connection = try client.pool.connection(to: server.address)
        async let slow = callFailure(connection, httpRequest([1]), timeout: .seconds(60))
        try await eventually("the call arrives") { handler.seen.requests == 1 }

        try (changing == .server ? server.security : client.security).update(self.credentials(changing, self.switching))
        try await eventually("a second connection") { server.listener.peers.count == 2 }
        #expect(await callFailure(connection) == nil)
        mayAnswer.withLockedValue { $0 = true }
        #expect(await slow == nil)
        try await eventually("the old one ends") { server.listener.peers.map { $0.peerKey + $0.ownKey } == [3] }
        #expect(client.failures.isEmpty)
        client.pool.shutdown()
        await server.stop()
    }

    @Test func aCallThatOutlastsTheOldConnectionFailsAlone() async throws {
        let server = try await TestServer(
            self.cluster, handler: Recorder(answer: waitForCancellation),
            credentials: self.credentials(.server, self.sharing))
        var settings = patient
        settings.farewell = .milliseconds(100)
        let client = try TestClient(self.credentials(.agent, self.sharing), settings: settings)
        async let waiting = callFailure(try client.pool.connection(to: server.address), timeout: .seconds(60))
        try await eventually("the call arrives") { server.handler.seen.requests == 1 }
        try client.security.update(self.credentials(.agent, self.switching))
        guard case .connectionLost(_, sent: true)? = try await waiting else { throw TimedOut() }
        #expect(client.failures.isEmpty)
        client.pool.shutdown()
        await server.stop()
    }

    @Test func onlyAServersChainToTheOwnCAProvesAReplacement() throws {
        func proves(_ role: NodeRole, _ secret: ClusterSecret, crosses: Int = 2) throws -> Bool {
            let shown = try self.credentials(role, secret)
            let chain = [shown.certificateDER, shown.caDER] + shown.crossCertificatesDER.prefix(crosses)
            return try CertificateAuthority(self.cluster.secret).verifier.provesReplacement(chainDER: chain)
        }
        let twice = try self.done.replacing().advanced().advanced()
        #expect(try proves(.server, self.done) && proves(.server, twice))
        #expect(try !proves(.server, twice, crosses: 1) && !proves(.server, self.done, crosses: 0))
        #expect(try !proves(.agent, self.done) && !proves(.server, self.sharing))
        let (own, new) = (try self.credentials(.server, self.cluster.secret), try self.credentials(.server, self.done))
        for wrong in [own.caDER, own.certificateDER, new.caDER] {
            #expect(try !own.verifier().provesReplacement(chainDER: [new.certificateDER, new.caDER, wrong]))
            #expect(try !own.verifier().provesReplacement(chainDER: [own.certificateDER, new.caDER, wrong]))
        }
    }

    @Test(arguments: [false, true])
    func aConnectionUnderTheOldCAIsClosedAndTheAgentIsToldWhatToDo(_ trustsNewCA: Bool) async throws {
        let server = try await TestServer(self.cluster, credentials: self.credentials(.server, self.sharing))
        let client = try TestClient(self.credentials(.agent, trustsNewCA ? self.sharing : self.cluster.secret))
        #expect(await callFailure(try client.pool.connection(to: server.address)) == nil)
        try server.security.update(self.credentials(.server, self.done))
        try await eventually("no connection is left") { server.listener.peers.isEmpty }
        try await eventually("the advice") { client.failures.contains { $0.contains("cluster token -role agent") } }
        #expect(await client.security.newerAuthorities.first { _ in true } == (trustsNewCA ? .trusted : .proven))
        client.pool.shutdown()
        await server.stop()
    }
}
