import APIAnswers
import APIClient
import APIModel
import Terminal

// What `connect envoy` and `connect redirect-traffic` do, for a program that supervises Envoy itself.

extension EnvoyBootstrap {
    /// The configuration of a registered proxy. It has no token and no CA: whoever serves `socket` adds them.
    public static func ofSidecar(_ id: String, at client: APIClient, socket: String) async throws -> EnvoyBootstrap {
        let agent = EnvoyAgent(client: client)
        let about: EnvoyAgent.About = try await agent.about()
        let proxy: AgentService = try await agent.proxy(id)
        let shared: [String: EnvoySetting] = try await agent.sharedSettings().config
        var settings = EnvoyBootstrap(
            proxyID: id, service: proxy.source, datacenter: about.datacenter, agent: .socket(path: socket))
        settings.config = EnvoySetting.merged(
            proxy.Proxy?.config.mapValues(EnvoySetting.init(json:)) ?? [:], over: shared)
        if proxy.gateway != nil { settings.memory = EnvoyMemory.forGateway }
        for text in proxy.unheard(settings.config) + settings.withoutEffect { Output.error("\(id): \(text)") }
        return settings
    }
}

extension RedirectionRules {
    /// Replaces the rules of this network namespace.
    /// - Parameter file: where the rules may be written for `nft`.
    public func apply(via file: String) async throws {
        do {
            var rules: RedirectionRules = self
            rules.openNetworks = try self.openNetworks.map { try Redirection.network($0, "An excluded network") }
            _ = try await Redirection.run(rules.text, in: nil, via: file, failure: "The rules can't be changed")
        } catch let failure as RedirectionFailure {
            throw CommandFailure("Error! \(failure.text)")
        }
    }
}
