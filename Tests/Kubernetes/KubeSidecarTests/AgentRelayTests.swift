import GRPC
import KubeSidecar
import NIOCore
import NIOPosix
import TestSupport
import Testing

@Suite struct AgentRelayTests {
    private func client(of server: GRPCServer) async throws -> GRPCClient {
        let group: any EventLoopGroup = MultiThreadedEventLoopGroup.singleton
        let address: SocketAddress? = try await server.listen(
            on: SocketAddress(ipAddress: "127.0.0.1", port: 0), group: group)
        return GRPCClient(host: "127.0.0.1", port: address?.port ?? 0, group: group)
    }

    @Test func messagesPassUnchangedWithThePresentToken() async throws {
        let method: String = AgentRelay.methods[0]
        let echo: GRPCServer.Handler = { call throws(GRPCError) in
            let token: String = call.metadata("x-consul-token") ?? ""
            if token == "expired" { throw GRPCError.status(.permissionDenied, "no") }
            while let message: [UInt8] = try await call.next() { try await call.send(Array(token.utf8) + message) }
        }
        let agent = GRPCServer([method: echo], logger: quiet)
        let toAgent: GRPCClient = try await self.client(of: agent)
        let relay = AgentRelay { toAgent }
        let server: GRPCServer = relay.server(logger: quiet)
        let envoy: GRPCClient = try await self.client(of: server)
        relay.reconnect(with: "one")
        for (token, next) in [("one", "two"), ("two", "expired")] {
            try await envoy.call(method, timeout: .seconds(60)) { (call: ClientCall) in
                var random = SeededGenerator(seed: 1)
                for byte: UInt8 in 0..<10 {
                    let message = [UInt8](repeating: byte, count: random.below(200_000))
                    try await call.send(message)
                    let answer: [UInt8]? = try await call.next()
                    let expected: [UInt8] = Array(token.utf8) + message
                    #expect(answer == expected)
                }
                relay.reconnect(with: next)
                let end: [UInt8]? = try await call.next()
                #expect(end == nil)
            }
        }
        do throws(GRPCError) {
            _ = try await envoy.ask(method, [], timeout: .seconds(60))
            Issue.record("the refusal was lost")
        } catch {
            #expect(error.code == .permissionDenied)
        }
        await server.stop(within: .seconds(1))
        await agent.stop(within: .seconds(1))
    }
}
