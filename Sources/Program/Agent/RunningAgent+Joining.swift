import AgentConfig
import NodeParts
import ServerDiscovery

extension ServerFinder: JoinSearch {}

// Where a node looks for servers.
extension RunningAgent {
    /// The choices for each host of `retry_join`: its likely address, and then others.
    private static func joinChoices(_ configuration: AgentConfiguration) -> [[String]] {
        let ports = JoinPorts(server: configuration.ports.server, gossip: configuration.ports.gossip)
        return configuration.joinAddresses.map { ports.addresses(host: $0.host, port: $0.port) }
    }

    static func addresses(_ configuration: AgentConfiguration) -> [String] {
        var seen: Set<String> = []
        return self.joinChoices(configuration).compactMap(\.first).filter { seen.insert($0).inserted }
    }

    /// Nil if `addresses` has all that `retry_join` says. Gossip ports are left to the search, which begins only when
    /// servers are missed. A firewall may drop their packets, and that would slow each change to another server.
    static func joinSearch(_ configuration: AgentConfiguration) -> ServerFinder? {
        let (items, spare) = (configuration.joinItems, self.joinChoices(configuration).flatMap { $0.dropFirst() })
        if items.isEmpty, spare.isEmpty { return nil }
        return ServerFinder(items, spare: spare, ports: configuration.joinPorts, interval: configuration.retryInterval)
    }
}
