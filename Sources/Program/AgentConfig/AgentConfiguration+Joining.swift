import HCL
import ServerDiscovery

// This file reads the items of `retry_join`. Only the configuration has such items: no request can make a node run a program, or
// send its credentials somewhere.
extension AgentConfiguration {
    /// The hosts of `retryJoin` with their ports as written. The default is the server port.
    public var joinAddresses: [(host: String, port: Int)] {
        self.retryJoin.filter { !JoinItem.isItem($0) }.compactMap {
            HostAndPort.parse($0, defaultPort: self.ports.server)
        }
    }

    /// The items of `retryJoin` that ask a cloud provider or a program.
    public var joinItems: [JoinItem] { self.retryJoin.filter(JoinItem.isItem).compactMap { try? JoinItem($0) } }

    /// A single server creates its cluster only when each found address has turned out to be its own. So an item must not
    /// add its own gossip port to them.
    public var joinPorts: JoinPorts {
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
        var complaints: [String] = []
        for text in items {
            if JoinItem.isItem(text) {
                do throws(DiscoveryError) { _ = try JoinItem(text) } catch { complaints.append(error.description) }
            } else if HostAndPort.parse(text, defaultPort: 0) == nil {
                complaints.append("\"\(text)\" is not a host, host:port or [address]:port")
            }
        }
        return complaints.isEmpty ? nil : complaints.joined(separator: "; ")
    }
}

extension HCLError {
    /// A syntax error quotes the word at its position. Within an item that may be a secret whose quotes lack their backslashes.
    func hidingJoinItem(in document: [UInt8]) -> HCLError {
        let lines = document.split(separator: UInt8(ascii: "\n"), omittingEmptySubsequences: false)
        guard self.problem.contains("'"), let line = lines.dropFirst(max(0, self.position.line - 1)).first else {
            return self
        }
        let before = String(decoding: line, as: UTF8.self).unicodeScalars.prefix(self.position.column)
        let text = String(Substring(before))
        guard ["\"exec=", "\"provider=", " provider="].contains(where: { text.contains($0) }) else { return self }
        var error = self
        error.problem =
            #"this can't be read (within an item of retry_join, write \" for a quote and \\ for a backslash)"#
        return error
    }
}
