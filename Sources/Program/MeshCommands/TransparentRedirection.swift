import APIAnswers
import APIClient
import APIModel
import JSON
import MeshPolicy
import Terminal
import Units

/// The ports that a proxy was registered with.
struct TransparentRedirection: Sendable {
    var inboundPort: Int
    var outboundPort: Int?
    /// Metrics and exposed paths, which clients use without the mesh.
    var openPorts: [Int]

    /// Config entries apply where the registration says nothing.
    init(_ id: String, _ agent: EnvoyAgent) async throws {
        let proxy: AgentService = try await agent.service(id)
        guard let block = proxy.Proxy, case let service = block.destinationServiceName, !service.isEmpty else {
            throw CommandFailure("Error! \"\(id)\" is not the proxy of a service")
        }
        let own = try await Self.entry("service-defaults", service, agent)
        let shared = try await Self.entry("proxy-defaults", "global", agent)
        let blocks = [block, own, shared].compactMap { $0 }
        guard blocks.map(\.mode).first(where: { !$0.isEmpty }) == "transparent" else {
            throw CommandFailure(
                "Error! The proxy \"\(id)\" does not expect redirected connections. Set its Mode to transparent, in its registration or in the service-defaults of \(service)"
            )
        }
        let config = ProxyConfig(shared?.config ?? [:], of: .defaults, at: "Config.").values
            .merging(ProxyConfig(block.config, of: .sidecar, at: "Config.").values) { _, own in own }
        let bound = Int(config["bind_port"]?.integer ?? 0)
        self.inboundPort = bound > 0 ? bound : proxy.Port ?? 0
        self.outboundPort = blocks.map(\.transparentProxy.outboundListenerPort).first { $0 > 0 }
        let exposed = blocks.map(\.expose.paths).first { !$0.isEmpty } ?? []
        self.openPorts = exposed.map(\.listenerPort).filter { $0 != 0 }
        for key in ["envoy_prometheus_bind_addr", "envoy_stats_bind_addr"] {
            if let port = config[key]?.text.flatMap({ EnvoyBootstrap.Address($0) })?.port {
                self.openPorts.append(port)
            }
        }
    }

    /// The fields that a config entry has in common with a registration.
    private static func entry(_ kind: String, _ name: String, _ agent: EnvoyAgent) async throws -> ProxyBlock? {
        let answer = try await agent.client.send(.GET, "/v1/config/\(kind)/" + PercentEncoding.of(name))
        return answer.status == 404 ? nil : try EnvoyAgent.read(answer, "the \(kind)")
    }
}
