import APIClient
import JSON
import MeshPolicy
import Units

/// A `connect-proxy` service in the agent's API (`/v1/agent/service/…`, `/v1/agent/services`).
struct RegisteredProxy: Decodable, Sendable {
    struct Proxy: Decodable, Sendable {
        var DestinationServiceName: String?
        var DestinationServiceID: String?
        var LocalServiceAddress: String?
        var LocalServicePort: Int?
        var LocalServicePorts: [LocalPort]?
        var LocalServiceSocketPath: String?
        var Config: [String: JSONValue]?
        var Upstreams: [Upstream]?
    }

    /// Both may be missing: one wrong registration must not hide the others in the same answer.
    struct LocalPort: Decodable, Sendable {
        var Name: String?
        var Port: Int?
    }

    struct Upstream: Decodable, Sendable {
        var DestinationType: String?
        var DestinationName: String?
        var DestinationPort: String?
        var DestinationPeer: String?
        var DestinationNamespace: String?
        var DestinationPartition: String?
        var Datacenter: String?
        var LocalBindAddress: String?
        var LocalBindPort: Int?
        var LocalBindSocketPath: String?
        var Config: [String: JSONValue]?
    }

    var ID: String
    var Kind: String?
    var Port: Int?
    var Proxy: Proxy?

    /// Nil when the service is not a proxy.
    var definition: ProxyDefinition? {
        guard self.Kind == "connect-proxy", let proxy = self.Proxy, let service = proxy.DestinationServiceName else {
            return nil
        }
        var definition = ProxyDefinition(service: service)
        let config = ProxyConfig(proxy.Config ?? [:], of: .sidecar, at: "Config.").values
        let port = config["bind_port"]?.integer.flatMap { $0 > 0 ? Int($0) : nil } ?? self.Port ?? 0
        if port > 0 { definition.listen = .port(host: Self.text(config["bind_address"]?.text) ?? "0.0.0.0", port) }
        let host = Self.text(proxy.LocalServiceAddress) ?? "127.0.0.1"
        if let path = Self.text(proxy.LocalServiceSocketPath) {
            definition.application = .socket(path: path)
        } else if let port = proxy.LocalServicePort, port > 0 {
            definition.application = .port(host: host, port)
        }
        for port in proxy.LocalServicePorts ?? [] {
            guard let name = port.Name, let number = port.Port, (1...65_535).contains(number) else { continue }
            definition.ports[name.asciiLowercased] = .port(host: host, number)
        }
        if let most = config["max_inbound_connections"]?.integer, most > 0 { definition.mostInbound = Int(most) }
        definition.upstreams = (proxy.Upstreams ?? []).compactMap(\.definition)
        return definition
    }

    /// The names of the upstreams that `definition` leaves out.
    var unusableUpstreams: [String] {
        (self.Proxy?.Upstreams ?? []).filter { $0.definition == nil }.map { $0.DestinationName ?? "" }
    }

    /// A sentence for each setting in a `Config` block that this proxy does not obey.
    var settingsWithoutEffect: [String] {
        func sentences(_ written: [String: JSONValue]?, of owner: ProxyConfig.Owner, at path: String) -> [String] {
            let config = ProxyConfig(written ?? [:], of: owner, at: path)
            let others: [String] = config.values.filter { key, value in
                !["bind_address", "bind_port", "max_inbound_connections"].contains(key) && !value.isBlank
                    && value.text != "tcp"
            }.keys.sorted()
            return config.withoutEffect + others.map { "\(path)\($0) has no effect: only Envoy obeys it" }
        }
        return sentences(self.Proxy?.Config, of: .sidecar, at: "Config.")
            + (self.Proxy?.Upstreams ?? []).flatMap {
                sentences($0.Config, of: .upstream, at: "Upstreams[\($0.DestinationName ?? "")].Config.")
            }
    }

    private static func text(_ text: String?) -> String? { text.flatMap { $0.isEmpty ? nil : $0 } }
}

extension RegisteredProxy.Upstream {
    /// Nil for upstreams that can't be reached, such as prepared queries.
    fileprivate var definition: ProxyDefinition.Upstream? {
        guard let name = self.DestinationName, !name.isEmpty, ["", "service"].contains(self.DestinationType ?? "")
        else {
            return nil
        }
        // These must not lead to the service that has the same name here.
        guard (self.DestinationPeer ?? "").isEmpty, ["", "default"].contains(self.DestinationNamespace ?? ""),
            ["", "default"].contains(self.DestinationPartition ?? "")
        else { return nil }
        let address = self.LocalBindAddress.flatMap { $0.isEmpty ? nil : $0 } ?? "127.0.0.1"
        let listen: ProxyDefinition.Address
        if let path = self.LocalBindSocketPath, !path.isEmpty {
            listen = .socket(path: path)
        } else if let port = self.LocalBindPort, port > 0 {
            listen = .port(host: address, port)
        } else {
            return nil
        }
        var upstream = ProxyDefinition.Upstream(service: name, listen: listen, datacenter: self.Datacenter ?? "")
        upstream.port = (self.DestinationPort ?? "").asciiLowercased
        return upstream
    }
}

/// Finds the registered proxy of a service.
public enum SidecarSearch {
    public struct NotFound: Error, Sendable, CustomStringConvertible { public var description: String }

    /// - Returns: the proxy's service id.
    public static func proxy(for service: String, _ api: any AgentAPI) async throws -> String {
        let all = try await api.ask([String: RegisteredProxy].self, "/v1/agent/services").value
        let found = all.values.filter { $0.Kind == "connect-proxy" && $0.Proxy?.DestinationServiceID == service }
        guard let proxy = found.first else {
            let isThere = all[service] != nil
            throw NotFound(
                description: isThere
                    ? "No sidecar proxy registered for \(service): register the service with connect { sidecar_service {} }"
                    : "No sidecar proxy registered for \(service): this agent has no service with that id")
        }
        if found.count > 1 {
            let ids = found.map(\.ID).sorted().joined(separator: ", ")
            throw NotFound(
                description: "More than one proxy is registered for \(service): \(ids); choose one with -proxy-id")
        }
        return proxy.ID
    }
}
