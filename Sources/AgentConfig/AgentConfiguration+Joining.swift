import ServerDiscovery

// What the items of `retry_join` mean. Only the configuration has such items: no request can make a node run a program, or
// send its credentials somewhere.
extension AgentConfiguration {
    /// The hosts of `retryJoin` with their ports as written. The default is the server port.
    public var joinAddresses: [(host: String, port: Int)] {
        self.retryJoin.filter { !JoinItem.isItem($0) }.compactMap {
            HostAndPort.parse($0, defaultPort: self.ports.server)
        }
    }

    /// The items of `retryJoin` that ask a cloud provider or a program.
    package var joinItems: [JoinItem] { self.retryJoin.filter(JoinItem.isItem).compactMap { try? JoinItem($0) } }

    /// A single server creates its cluster only when each address has turned out to be its own. So it must not wait for an
    /// answer at its own gossip port.
    package var joinPorts: JoinPorts {
        JoinPorts(server: self.ports.server, gossip: self.ports.gossip, keepsWritten: self.bootstrapExpect != 1)
    }

    var joinRemarks: [String] {
        self.joinAddresses.filter { self.joinPorts.isGossip($0.port) }.map {
            "retry_join: \($0.host):\($0.port) is Consul's gossip port; Serai's servers listen on \(self.ports.server)"
        } + self.joinItems.flatMap(\.warnings).map { "retry_join: \($0)" }
    }
}

extension ConfigurationRule<[String]> {
    static let hosts = Self { items in
        for text in items {
            if JoinItem.isItem(text) {
                do throws(DiscoveryError) { _ = try JoinItem(text) } catch { return error.description }
            } else if HostAndPort.parse(text, defaultPort: 0) == nil {
                return "\"\(text)\" is not a host, host:port or [address]:port"
            }
        }
        return nil
    }
}
