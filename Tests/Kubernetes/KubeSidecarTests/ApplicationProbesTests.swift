import KubeMapping
import KubeSidecar
import NIOCore
import NIOPosix
import Testing

/// Answers `/STATUS`, and `/STATUS?LOCATION`. It never answers `/silent`.
private final class Application: ChannelInboundHandler, Sendable {
    typealias InboundIn = ByteBuffer

    func channelRead(context: ChannelHandlerContext, data: NIOAny) {
        let request = String(buffer: self.unwrapInboundIn(data))
        let target: Substring = request.split(separator: " ").dropFirst().first ?? ""
        if target == "/silent" { return }
        let isComplete: Bool = request.contains("X-Probe: yes") && request.contains("Host: 127.0.0.2:")
        let status: Substring = isComplete ? target.dropFirst().prefix(3) : "418"
        let location: Substring = target == "/307" ? target : target.dropFirst(5)
        let reply: String = "HTTP/1.1 \(status) X\r\nLocation: \(location)\r\nContent-Length: 0\r\n\r\n"
        context.channel.writeAndFlush(ByteBuffer(string: reply), promise: nil)
    }
}

@Suite struct ApplicationProbesTests {
    private func listen(_ host: String) async throws -> any Channel {
        try await ServerBootstrap(group: MultiThreadedEventLoopGroup.singleton)
            .childChannelInitializer { $0.pipeline.addHandler(Application()) }.bind(host: host, port: 0).get()
    }

    private func status(_ kind: SidecarPlan.Probe.Kind, _ path: String, port: Int, service: Int = 0) async throws -> Int
    {
        var probe = SidecarPlan.Probe(kind: kind, port: port)
        probe.path = path
        probe.headers = [SidecarPlan.Header(name: "X-Probe", value: "yes")]
        probe.timeoutSeconds = path == "/silent" ? 1 : 30
        let meshed: MeshedPod = try pod { plan in
            plan.probes = [probe]
            plan.port = service
        }
        return await ApplicationProbes(of: meshed, logger: quiet).status(of: 0)
    }

    @Test func httpFollowsTheRulesOfTheKubelet() async throws {
        let server: any Channel = try await self.listen("127.0.0.1")
        let cases: [String: Int] = [
            "/200": 200, "/399": 200, "/400": 400, "/302?/500": 500, "/302?204": 200, "/307": 503, "/silent": 503,
            "/302?http://other.invalid/500": 200,
        ]
        for (path, expected) in cases {
            let found: Int = try await self.status(.http, path, port: server.localAddress?.port ?? 0)
            #expect(found == expected, "\(path)")
        }
        try await server.close()
    }

    @Test func thePodsAddressCountsExceptAtThePortThatEnvoyCalls() async throws {
        let server: any Channel = try await self.listen("127.0.0.2")
        let port: Int = server.localAddress?.port ?? 0
        for kind: SidecarPlan.Probe.Kind in [.http, .tcp] {
            let other: Int = try await self.status(kind, "/200", port: port)
            let own: Int = try await self.status(kind, "/200", port: port, service: port)
            #expect(other == 200)
            #expect(own == 503)
        }
        try await server.close()
    }
}
