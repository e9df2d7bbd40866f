import Certificates
import FoundationEssentials
import Glibc
import NIOConcurrencyHelpers
import NIOCore
import NIOPosix
import Protocol
import Testing
import Transport
import Units

@Suite(.oneAtATime) struct TrafficClassTests {
    /// Holds each HTTP request, and answers all others.
    private let holding = Recorder(answer: { request, peer in
        if case .http = request.kind { await waitForCancellation(request, peer) } else { PeerResponse() }
    })

    @Test(arguments: [TrafficClass.clients, .urgent])
    func aFloodLeavesRoomForTheCallsOfTheCluster(flood: TrafficClass) async throws {
        let cluster = try TestCluster()
        var settings = patient
        (settings.callsMax, settings.inboundCallsMax, settings.sharedCallsMax) = (8, 8, 4)
        let server = try await TestServer(cluster, handler: self.holding, settings: settings)
        let client = try TestClient(cluster, settings: settings)
        for _ in 0..<50 {
            try client.pool.connection(to: server.address, for: flood).call(httpRequest(), timeout: .seconds(600)) {
                _ in
            }
        }
        try await eventually("the flood arrives") { server.handler.seen.requests == (flood == .urgent ? 12 : 8) }
        let own = try client.pool.connection(to: server.address, for: .cluster)
        #expect(try await own.call(proposal(1), timeout: .seconds(30)).error == "")
        #expect(client.events.count == 1)
        client.pool.close(server.address)
        try await eventually("both connections end") { server.handler.seen.down.count == 2 }
        await server.stop()
    }

    @Test(arguments: [TrafficClass.cluster, .urgent, .clients])
    func onlyTheCallsOfClientsLeaveTheLoopsOfRaft(traffic: TrafficClass) async throws {
        let cluster = try TestCluster()
        let (server, client) = (try await TestServer(cluster), try TestClient(cluster))
        #expect(await callFailure(try client.pool.connection(to: server.address, for: traffic), proposal(1)) == nil)
        #expect(server.handler.seen.onClientLoop == (traffic == .clients ? 1 : 0))
        await server.stop()
        try await eventually("the connection ends") { server.handler.seen.down.count == 1 }
        client.pool.shutdown()
    }

    @Test func raftMessagesPassWhileTheLoopOfAgentsIsBusy() async throws {
        let (cluster, handler, agents) = (
            try TestCluster(), Recorder(), MultiThreadedEventLoopGroup(numberOfThreads: 1)
        )
        let listener = try await PeerListener.start(
            address: "127.0.0.1", port: 0, security: TransportSecurity(cluster.credentials(.server, "server-1", 1)),
            local: LocalPeer(featureLevel: 3), handler: handler, group: agents, serverGroup: clientLoop,
            settings: patient, logger: silent)
        let client = try TestClient(cluster)
        let connection = try client.pool.connection(to: "127.0.0.1:\(listener.port)")
        #expect(await callFailure(connection) == nil)
        let passed = try await agents.next().submit {
            connection.send(raft: heartbeat(from: 2, to: 1))
            for _ in 0..<6000 where handler.seen.raft.isEmpty { usleep(5000) }
            return !handler.seen.raft.isEmpty
        }.get()
        #expect(passed)
        client.pool.shutdown()
        await listener.shutdown()
        try await agents.shutdownGracefully()
    }

    @Test func theConnectionOfClientsLastsOnlyWhileItHasCalls() async throws {
        let cluster = try TestCluster()
        var settings = patient
        settings.unusedTimeout = .milliseconds(200)
        let server = try await TestServer(cluster, handler: self.holding)
        let client = try TestClient(cluster, settings: settings)
        let first = try client.pool.connection(to: server.address, for: .clients)
        let number = try #require(first.call(httpRequest(), timeout: .seconds(600)) { _ in })
        try await eventually("the call arrives") { server.handler.seen.requests == 1 }
        try await Task.sleep(for: .milliseconds(600))
        #expect(server.handler.seen.down.isEmpty)
        first.cancel(number)
        try await eventually("it is closed") { server.handler.seen.down.count == 1 }
        #expect(await callFailure(try client.pool.connection(to: server.address, for: .clients), proposal(1)) == nil)
        #expect(client.events.isEmpty)
        client.pool.shutdown()
        await server.stop()
    }

    @Test func clientsShareTheFirstConnectionIfTheServerAcceptsNoOther() async throws {
        let cluster = try TestCluster()
        var settings = patient
        settings.listenerConnectionsMax = 1
        let server = try await TestServer(cluster, settings: settings)
        let client = try TestClient(cluster)
        let first = try client.pool.connection(to: server.address)
        #expect(await callFailure(first) == nil)
        try await eventually("it is shared") {
            (try? client.pool.connection(to: server.address, for: .clients)) === first
        }
        client.pool.shutdown()
        await server.stop()
    }

    @Test func queuedResponsesAreBoundedInBytesAndSmallOnesPass() async throws {
        let cluster = try TestCluster()
        var settings = patient
        settings.replyQueueBytes = .mebibytes(4)
        // The last request of a round answers all of them on the event loop, which writes nothing meanwhile.
        let held = NIOLockedValueBox<[@Sendable (PeerResponse) -> Void]>([])
        let handler = Recorder(proposals: { envelope, reply in
            guard envelope.sequence == 6 else {
                held.withLockedValue { $0.append(reply) }
                return true
            }
            var large = PeerResponse()
            large.http.body = Data(count: 1 << 20)
            for earlier in held.withLockedValue({ exchange(&$0, with: []) }) { earlier(large) }
            reply(PeerResponse())
            return true
        })
        let server = try await TestServer(cluster, handler: handler, settings: settings)
        let client = try TestClient(cluster)
        let connection = try client.pool.connection(to: server.address)
        for _ in 0..<2 {
            let arrived = NIOLockedValueBox<[String]>([])
            for sequence in 1...6 as ClosedRange<UInt64> {
                connection.call(proposal(sequence), timeout: .seconds(60)) { result in
                    let code = (try? result.get())?.errorCode ?? 1
                    arrived.withLockedValue { $0.append("\(sequence): \(code)") }
                }
            }
            try await eventually("all calls end") { arrived.withLockedValue { $0.count } == 6 }
            #expect(arrived.withLockedValue { $0 } == ["4: 500", "5: 500", "6: 0", "1: 0", "2: 0", "3: 0"])
        }
        var read = httpRequest(.init(repeating: 1, count: 5 << 20))
        #expect(try await connection.call(read, timeout: .seconds(60)).errorCode == 0)
        read.http.headers = [PeerHeader()]
        #expect(try await connection.call(read, timeout: .seconds(60)).errorCode == 429)
        client.pool.shutdown()
        await server.stop()
    }
}
