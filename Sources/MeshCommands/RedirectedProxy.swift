import JSON
import MeshPolicy
import Terminal
import Units

/// The ports that a proxy was registered with.
struct RedirectedProxy: Sendable {
    private struct Registration: Decodable {
        struct Block: Decodable {
            struct Redirection: Decodable { var OutboundListenerPort: Int? }
            struct Exposed: Decodable {
                struct Path: Decodable { var ListenerPort: Int? }
                var Paths: [Path]?
            }

            var DestinationServiceName: String?
            var Mode: String?
            var TransparentProxy: Redirection?
            var Expose: Exposed?
            var Config: [String: JSONValue]?
        }

        var Port: Int?
        var Proxy: Block?
    }

    private struct Entry: Decodable {
        var Mode: String?
        var TransparentProxy: Registration.Block.Redirection?
        var Expose: Registration.Block.Exposed?
        var Config: [String: JSONValue]?
    }

    var inboundPort: Int
    var outboundPort: Int?
    /// Metrics and exposed paths, which clients use without the mesh.
    var openPorts: [Int]

    /// Config entries apply where the registration says nothing.
    init(_ id: String, _ agent: EnvoyAgent) async throws {
        let answer = try await agent.client.send(.GET, "/v1/agent/service/" + PercentEncoding.of(id))
        guard answer.status != 404 else {
            throw CommandFailure("Error! No proxy with the id \"\(id)\" is registered at the agent")
        }
        let proxy: Registration = try EnvoyAgent.read(answer, "the proxy")
        guard let block = proxy.Proxy, let service = block.DestinationServiceName else {
            throw CommandFailure("Error! \"\(id)\" is not the proxy of a service")
        }
        let own: Entry? = try await Self.entry("service-defaults", service, agent)
        let shared: Entry? = try await Self.entry("proxy-defaults", "global", agent)
        let modes = [block.Mode, own?.Mode, shared?.Mode]
        guard modes.lazy.compactMap({ $0 }).first(where: { !$0.isEmpty }) == "transparent" else {
            throw CommandFailure(
                "Error! The proxy \"\(id)\" does not expect redirected connections. Set its Mode to transparent, in its registration or in the service-defaults of \(service)"
            )
        }
        let config = ProxyConfig(shared?.Config ?? [:], of: .defaults, at: "Config.").values
            .merging(ProxyConfig(block.Config ?? [:], of: .sidecar, at: "Config.").values) { _, own in own }
        let bound = Int(config["bind_port"]?.integer ?? 0)
        self.inboundPort = bound > 0 ? bound : proxy.Port ?? 0
        let ports = [block.TransparentProxy, own?.TransparentProxy, shared?.TransparentProxy]
        self.outboundPort = ports.lazy.compactMap { $0?.OutboundListenerPort }.first { $0 > 0 }
        let exposed = [block.Expose, own?.Expose, shared?.Expose].lazy.compactMap { $0?.Paths }.first { !$0.isEmpty }
        self.openPorts = (exposed ?? []).compactMap(\.ListenerPort)
        for key in ["envoy_prometheus_bind_addr", "envoy_stats_bind_addr"] {
            if let port = config[key]?.text.flatMap({ EnvoyBootstrap.Address($0) })?.port {
                self.openPorts.append(port)
            }
        }
    }

    private static func entry(_ kind: String, _ name: String, _ agent: EnvoyAgent) async throws -> Entry? {
        let answer = try await agent.client.send(.GET, "/v1/config/\(kind)/" + PercentEncoding.of(name))
        return answer.status == 404 ? nil : try EnvoyAgent.read(answer, "the \(kind)")
    }
}
