import APIAnswers
import APIClient
import APIModel
import JSON
import NIOCore
import Terminal
import Units

/// The requests that `connect envoy` sends to the agent.
struct EnvoyAgent: Sendable {
    let client: APIClient

    /// The raw value is the kind of the registration, and the usual name.
    enum GatewayKind: String, Sendable {
        case api = "api-gateway"
        case ingress = "ingress-gateway"
        case mesh = "mesh-gateway"
        case terminating = "terminating-gateway"

        /// For messages.
        var name: String { self.rawValue.replacing("-", with: " ") }

        /// True if the gateway listens for clients outside of the mesh, at ports of its own.
        var acceptsExternalClients: Bool { self == .api || self == .ingress }
    }

    struct About: Sendable {
        var datacenter: String
        /// Nil if the token may not read the agent's node.
        var node: String?
        /// Where the agent serves xDS.
        var addresses: [XdsAddress]
    }

    func service(_ id: String) async throws -> AgentService {
        let answer = try await self.client.send(.GET, "/v1/agent/service/" + PercentEncoding.of(id))
        guard answer.status != 404 else {
            throw CommandFailure("Error! No proxy with the id \"\(id)\" is registered at the agent")
        }
        return try Self.read(answer, "the proxy")
    }

    func proxy(_ id: String) async throws -> AgentService {
        let proxy: AgentService = try await self.service(id)
        guard let kind = proxy.Kind, !kind.isEmpty else {
            throw CommandFailure("Error! \"\(id)\" is a service, not a proxy")
        }
        return proxy
    }

    /// False if the agent says that no Envoy runs this proxy.
    func mayBeConnected(_ id: String) async -> Bool {
        let proxies: [ProxyStatus]? = try? await self.client.send(.GET, "/v1/agent/connect/proxies")
            .decoded([ProxyStatus].self)
        return proxies?.contains { $0.ProxyID == id } ?? true
    }

    func sidecar(of service: String) async throws -> AgentService {
        let all = try await self.services()
        let alike = all.values.filter {
            $0.Kind == "connect-proxy" && $0.Proxy?.destinationServiceID.asciiLowercased == service.asciiLowercased
        }
        let same = alike.filter { $0.Proxy?.destinationServiceID == service }
        let found = same.isEmpty ? alike : same
        guard let proxy = found.first else {
            let why =
                all[service] == nil
                ? "the agent has no service with that id, or the token may not read it" : "it has no sidecar_service"
            throw CommandFailure("No sidecar proxy registered for \(service): \(why)")
        }
        guard found.count == 1 else {
            let ids = found.map(\.id).sorted().joined(separator: ", ")
            throw CommandFailure(
                "More than one sidecar proxy registered for \(service): \(ids); use -proxy-id to choose one")
        }
        return proxy
    }

    func gateway(_ kind: GatewayKind, named name: String?) async throws -> AgentService {
        let found = try await self.services().values.filter {
            $0.gateway == kind && (name == nil || $0.name == name)
        }
        guard let gateway = found.first else {
            throw CommandFailure("No \(kind.name) is registered at the agent: register one with -register")
        }
        guard found.count == 1 else {
            let ids = found.map(\.id).sorted().joined(separator: ", ")
            throw CommandFailure("More than one \(kind.name) is registered: \(ids); use -proxy-id to choose one")
        }
        return gateway
    }

    func services() async throws -> [String: AgentService] {
        try Self.read(try await self.client.send(.GET, "/v1/agent/services"), "the agent's services")
    }

    func about() async throws -> About {
        let found = try await self.client.send(.GET, "/v1/agent/connect/xds")
        let answer: XdsListeners = try Self.read(found, "the agent")
        return About(
            datacenter: answer.Datacenter, node: answer.Node,
            addresses: try answer.Listeners.map { try XdsAddress($0.Address, usesTLS: $0.TLS) })
    }

    /// The `Config` of `proxy-defaults`. It is empty when there are no proxy-defaults, and also when the agent can't get
    /// them: the mesh works without its servers, so a proxy must also be able to start without them.
    func sharedSettings() async throws -> (config: [String: EnvoySetting], accessLogs: [String: JSONValue]) {
        let answer = try await self.entry("proxy-defaults/global")
        if answer.status == 404 { return ([:], [:]) }
        // 429 means that the server is still starting.
        if answer.status == 429 || answer.status >= 500 {
            let reason = answer.text
            Output.error("The proxy-defaults can't be read, so Envoy starts without them: \(reason)")
            return ([:], [:])
        }
        let entry: EntryRow = try Self.read(answer, "the proxy-defaults")
        return ((entry.Config ?? [:]).mapValues { EnvoySetting(json: $0) }, entry.AccessLogs ?? [:])
    }

    /// The ports on which a gateway accepts connections. Nil when they can't be read.
    func listenerPorts(of kind: GatewayKind, _ name: String) async throws -> Set<Int>? {
        let answer = try await self.entry("\(kind.rawValue)/" + PercentEncoding.of(name))
        if answer.status == 404 { return [] }
        guard answer.status == 200 else { return nil }
        let entry: EntryRow = try Self.read(answer, "the gateway's listeners")
        return Set((entry.Listeners ?? []).compactMap(\.Port))
    }

    /// The newest version of a config entry. Without a leader, the one that the agent knows.
    private func entry(_ path: String) async throws -> AgentReply {
        let known: AgentReply = try await self.client.send(.GET, "/v1/config/" + path, query: [("stale", nil)])
        guard [200, 404].contains(known.status), known.headers["x-consul-knownleader"] == "true" else { return known }
        // The agent may not have noticed yet that its servers are gone.
        let newest: AgentReply? = try? await self.client.send(.GET, "/v1/config/" + path, timeout: .seconds(2))
        return newest.flatMap { [200, 404].contains($0.status) ? $0 : nil } ?? known
    }

    static func read<Answer: Decodable>(_ answer: AgentReply, _ what: String) throws -> Answer {
        try answer.demandSuccess(failing: "Error reading \(what)")
        do {
            return try answer.decoded(Answer.self)
        } catch {
            throw CommandFailure("Error reading \(what): its response is not what was expected")
        }
    }
}

extension AgentService {
    /// Nil for a sidecar.
    var gateway: EnvoyAgent.GatewayKind? { self.Kind.flatMap { EnvoyAgent.GatewayKind(rawValue: $0) } }

    /// The service that this proxy represents.
    var source: String {
        let destination = self.Proxy?.destinationServiceName ?? ""
        return destination.isEmpty ? self.name : destination
    }
}
