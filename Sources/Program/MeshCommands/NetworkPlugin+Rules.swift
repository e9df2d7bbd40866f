import JSON
import Units

extension NetworkPlugin {
    private static let key = "CONSUL_IPTABLES_CONFIG"

    /// The rules that Nomad asks for.
    /// - Parameter arguments: `CNI_ARGS`, which has `KEY=VALUE` pairs between semicolons.
    public static func rules(arguments: String) throws(Failure) -> RedirectionRules {
        guard let pair = arguments.split(separator: ";").last(where: { $0.hasPrefix(self.key + "=") }) else {
            throw Failure(
                .badVariable, "CNI_ARGS has no \(self.key): Nomad sets it for groups with a transparent_proxy block")
        }
        let settings = Settings(fields: try self.object(Array(pair.utf8.dropFirst(self.key.utf8.count + 1)), self.key))
        do {
            return try settings.rules()
        } catch {
            throw Failure(.badConfiguration, "\(self.key): \((error as? RedirectionFailure)?.text ?? "\(error)")")
        }
    }

    /// The fields of `CONSUL_IPTABLES_CONFIG`. A missing field, null, "" and 0 all mean that it is not set.
    private struct Settings {
        var fields: [String: JSONValue]

        func rules() throws -> RedirectionRules {
            guard let user = try self.text("ProxyUserID") else {
                throw RedirectionFailure("ProxyUserID is required: without it, the proxy would get its own connections")
            }
            guard let inbound = try self.port("ProxyInboundPort") else {
                throw RedirectionFailure("ProxyInboundPort is required: it is the port of the sidecar")
            }
            var rules = RedirectionRules(
                users: [try Redirection.user(user, "ProxyUserID")],
                outboundPort: try self.port("ProxyOutboundPort") ?? 15_001, inboundPort: inbound)
            rules.users += try self.texts("ExcludeUIDs").map { try Redirection.user($0, "ExcludeUIDs") }
            // For a static port, Nomad sends its `to`, even if that is not set (0) or not yet known (-1).
            rules.openInboundPorts = try self.ports("ExcludeInboundPorts", without: ["0", "-1"])
            rules.openOutboundPorts = try self.ports("ExcludeOutboundPorts")
            rules.openNetworks = try self.texts("ExcludeOutboundCIDRs").filter { !Self.isIPv6($0) }
                .map { try Redirection.network($0, "ExcludeOutboundCIDRs") }
            let (server, port) = (try self.text("ConsulDNSIP"), try self.port("ConsulDNSPort"))
            if server != nil || port != nil {
                rules.names = (try Redirection.address(server ?? "127.0.0.1", "ConsulDNSIP"), port ?? 53)
                // Nomad makes this address the name server of all tasks.
                rules.redirectsOnlyNameServer = port != nil
            }
            return rules
        }

        /// Outgoing connections over IPv6 are never redirected, so such a network needs no rule.
        private static func isIPv6(_ network: String) -> Bool {
            if case .v6? = IPAddress(String(network.prefix { $0 != "/" })) { true } else { false }
        }

        private func text(_ name: String) throws -> String? {
            guard let value = self.fields[name], !value.isNull else { return nil }
            guard let text = value.text else { throw RedirectionFailure("\(name) must be a string") }
            return text.isEmpty ? nil : text
        }

        private func port(_ name: String) throws -> Int? {
            guard let value = self.fields[name], !value.isNull else { return nil }
            guard let number = value.integer else { throw RedirectionFailure("\(name) must be a whole number") }
            return number == 0 ? nil : try Redirection.port(Int(number), name)
        }

        private func texts(_ name: String) throws -> [String] {
            guard let value = self.fields[name], !value.isNull else { return [] }
            let texts = value.elements.compactMap(\.text)
            guard case .array(let all) = value, all.count == texts.count else {
                throw RedirectionFailure("\(name) must be a list of strings")
            }
            return texts
        }

        private func ports(_ name: String, without unset: Set<String> = []) throws -> [Int] {
            try self.texts(name).filter { !unset.contains($0) }.map { text in
                guard let number = Int(text) else {
                    throw RedirectionFailure("\(name) must be a port from 1 to 65535, not \"\(text)\"")
                }
                return try Redirection.port(number, name)
            }
        }
    }
}
