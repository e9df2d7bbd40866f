import ClusterAPI
import DNSCodec
import DNSServer
import NIOCore
import NIOPosix
import TestSupport
import Testing
import Units

/// Tests with real loopback sockets.
@Suite(.timeLimit(.minutes(1)), .inBothRoles) struct ListenerTests {
    private func server(
        _ cluster: any NodeAPI, _ change: (inout DNSListenerSettings) -> Void = { _ in }
    ) async throws -> DNSServer {
        var listener = DNSListenerSettings(port: 0)
        change(&listener)
        let server = DNSServer(
            settings: try DNSSettings(datacenter: "dc1"), listener: listener, cluster: cluster, logger: quietLogger(),
            seed: { 1 }, wallTime: { 1 })
        try await server.start()
        return server
    }

    private func cluster() throws -> TestCluster {
        var catalog = TestCatalog()
        try catalog.node("n1", "10.0.0.1")
        return try .inRole(catalog.registry)
    }

    private func query(_ id: UInt16 = 1, _ name: String = "n1.node.consul.") throws -> [UInt8] {
        try DNSMessage(id: id, questions: [DNSQuestion(name: try DNSName(name), type: .a)]).encoded()
    }

    private func frame(_ packet: [UInt8]) -> [UInt8] { [UInt8(packet.count >> 8), UInt8(packet.count & 255)] + packet }

    @Test func datagramsAreAnswered() async throws {
        let server = try await self.server(self.cluster())
        let port = try #require(server.udpPort)
        let client = try await DatagramClient(port: port)
        // A packet that gets no answer does not end the service.
        try await client.send([1, 2, 3])
        try await client.send(self.query(7))
        let answer = try DNSMessage(decoding: try #require(await client.next()))
        #expect(answer.id == 7 && answer.answerTexts == ["A 10.0.0.1"])
        try await client.close()
        await server.stop()
    }

    @Test(arguments: [
        ("0.0.0.0", "127.0.0.1"), ("0.0.0.0", "127.0.0.9"), ("::", "127.0.0.9"), ("::", "::1"),
        ("127.0.0.9", "127.0.0.9"),
    ])
    func anAnswerComesFromTheAddressThatWasAsked(_ host: String, _ asked: String) async throws {
        let server = try await self.server(self.cluster()) { $0.host = host }
        let client = try await DatagramClient(port: try #require(server.udpPort), host: asked)
        try await client.send(self.query(7))
        #expect(try DNSMessage(decoding: try #require(await client.next())).answerTexts == ["A 10.0.0.1"])
        try await client.close()
        await server.stop()
    }

    @Test func theLargestAnswerLeavesInOneDatagram() async throws {
        var catalog = TestCatalog()
        for number in 0..<1200 {
            try catalog.node("node-with-a-long-name-\(number)", "10.1.\(number / 256).\(number % 256)")
            try catalog.service("web", on: "node-with-a-long-name-\(number)", port: 80)
        }
        let server = try await self.server(TestCluster.inRole(catalog.registry))
        let client = try await DatagramClient(port: try #require(server.udpPort))
        let question = DNSQuestion(name: try DNSName("web.service.consul."), type: .srv)
        try await client.send(
            DNSMessage(questions: [question], extension: DNSExtension(payloadSize: 65_535)).encoded())
        let bytes = try #require(await client.next())
        let answer = try DNSMessage(decoding: bytes)
        #expect((60_000...65_507).contains(bytes.count))
        #expect(answer.answers.count > 700 && answer.additional.count == answer.answers.count && !answer.truncated)
        try await client.close()
        await server.stop()
    }

    @Test func aPortThatIsTakenOverUDPAloneIsAClearError() async throws {
        let other = try await DatagramBootstrap(group: MultiThreadedEventLoopGroup.singleton)
            .bind(host: "127.0.0.1", port: 0).get()
        let port = try #require(other.localAddress?.port)
        await #expect(throws: DNSServerError.self) { _ = try await self.server(self.cluster()) { $0.port = port } }
        try await other.close()
    }

    @Test(.inOneRole("needs no cluster")) func aSocketWhoseChannelCannotBeSetUpIsClosed() async throws {
        struct Refused: Error { var address: SocketAddress? }
        let socket = try DatagramSocket(boundTo: SocketAddress(ipAddress: "127.0.0.1", port: 0))
        let refused = await #expect(throws: Refused.self) {
            _ = try await socket.channel(on: MultiThreadedEventLoopGroup.singleton) {
                throw Refused(address: $0.localAddress)
            }
        }
        // The port is free again.
        let next = try DatagramSocket(boundTo: try #require(refused?.address))
        try await next.channel(on: MultiThreadedEventLoopGroup.singleton) { _ in }.close()
    }

    @Test func aConnectionAnswersManyQuestionsInTheirOrder() async throws {
        let server = try await self.server(self.cluster())
        let client = try await StreamClient(port: try #require(server.tcpPort))
        // Send all questions at once, except for one that arrives in two parts.
        let frames = try (1...50).map { self.frame(try self.query(UInt16($0))) }
        try await client.send(Array(frames.joined()))
        let last = self.frame(try self.query(51))
        try await client.send(Array(last[..<5]))
        try await Task.sleep(for: .milliseconds(20))
        try await client.send(Array(last[5...]))
        for id in 1...51 {
            let answer = try DNSMessage(decoding: try #require(await client.next()))
            #expect(Int(answer.id) == id && answer.answerTexts == ["A 10.0.0.1"])
        }
        try await client.close()
        await server.stop()
    }

    @Test func aClientThatHasSentItsLastStillGetsItsAnswers() async throws {
        let server = try await self.server(self.cluster())
        let client = try await StreamClient(port: try #require(server.tcpPort))
        try await client.send(self.frame(try self.query(1)) + self.frame(try self.query(2)))
        try await client.finishSending()
        #expect(try DNSMessage(decoding: try #require(await client.next())).id == 1)
        #expect(try DNSMessage(decoding: try #require(await client.next())).id == 2)
        #expect(await client.next() == nil)
        await server.stop()
    }

    @Test func anIdleConnectionIsClosed() async throws {
        let server = try await self.server(self.cluster()) { $0.idleTimeout = .milliseconds(50) }
        let client = try await StreamClient(port: try #require(server.tcpPort))
        // On a busy machine, the server may have closed it already.
        try? await client.send([0])
        #expect(await client.next() == nil)
        await server.stop()
    }

    @Test(arguments: [[UInt8]([0xFF, 0xFF]), [0, 11]])
    func aFrameOfAnImpossibleLengthEndsTheConnection(_ bytes: [UInt8]) async throws {
        let server = try await self.server(self.cluster())
        let client = try await StreamClient(port: try #require(server.tcpPort))
        try await client.send(bytes)
        #expect(await client.next() == nil)
        await server.stop()
    }

    @Test func connectionsBeyondTheBoundAreClosed() async throws {
        let server = try await self.server(self.cluster()) { $0.maximumConnections = 1 }
        let port = try #require(server.tcpPort)
        let first = try await StreamClient(port: port)
        try await first.send(self.frame(try self.query(1)))
        #expect(await first.next() != nil)
        let second = try await StreamClient(port: port)
        #expect(await second.next() == nil)
        try await first.send(self.frame(try self.query(2)))
        #expect(await first.next() != nil)
        try await first.close()
        await server.stop()
    }

    @Test(.inOneRole("is about an agent")) func anAgentHandsItsQuestionsToAServer() async throws {
        let cluster = TestCluster(isServer: false)
        let server = try await self.server(cluster)
        let udp = try await DatagramClient(port: try #require(server.udpPort))
        try await udp.send(self.query(1))
        #expect(try DNSMessage(decoding: try #require(await udp.next())).responseCode == .noError)
        let tcp = try await StreamClient(port: try #require(server.tcpPort))
        try await tcp.send(self.frame(try self.query(2)))
        // The server got the information that the question came over TCP.
        #expect(try DNSMessage(decoding: try #require(await tcp.next())).responseCode == .refused)
        #expect(try cluster.forwarded == [self.query(1), self.query(2)])
        try await udp.close()
        try await tcp.close()
        await server.stop()
    }

    @Test(.inOneRole("sets up both roles"), arguments: [true, false])
    func withoutAStateTheAnswerIsAServerFailure(_ isServer: Bool) async throws {
        let server = try await self.server(TestCluster(isServer: isServer, error: .noServers))
        let client = try await DatagramClient(port: try #require(server.udpPort))
        try await client.send(self.query(3))
        let answer = try DNSMessage(decoding: try #require(await client.next()))
        #expect(answer.id == 3 && answer.responseCode == .serverFailure)
        try await client.close()
        await server.stop()
    }

    @Test func anAddressThatIsTakenIsAClearError() async throws {
        let first = try await self.server(self.cluster())
        let port = try #require(first.tcpPort)
        await #expect(throws: DNSServerError.self) { _ = try await self.server(self.cluster()) { $0.port = port } }
        await first.stop()
    }

    @Test(.inOneRole("is about an agent")) func aClientThatTakesNoAnswersIsNotReadAnyMore() async throws {
        // The answers are as large as the questions, so that both directions fill up.
        let cluster = TestCluster(isServer: false)
        let server = try await self.server(cluster) { $0.idleTimeout = .seconds(1) }
        let client = try await StreamClient(port: try #require(server.tcpPort), reads: false)
        let question = self.frame(try self.query(1) + [UInt8](repeating: 0, count: 4000))
        // This is far more than the sockets and buffers can hold. The connection must reach its idle timeout instead of
        // reading everything.
        let sent = Task { for _ in 0..<20_000 { try await client.send(question) } }
        await #expect(throws: (any Error).self) { try await sent.value }
        #expect(cluster.forwarded.count < 20_000)
        await server.stop()
    }

    @Test func aStoppedServerAnswersNoMore() async throws {
        let server = try await self.server(self.cluster())
        let port = try #require(server.tcpPort)
        let open = try await StreamClient(port: port)
        try await open.send(self.frame(try self.query(1)))
        #expect(await open.next() != nil)
        await server.stop()
        #expect(await open.next() == nil)
        await #expect(throws: (any Error).self) { _ = try await StreamClient(port: port) }
        #expect(server.tcpPort == nil)
    }
}
