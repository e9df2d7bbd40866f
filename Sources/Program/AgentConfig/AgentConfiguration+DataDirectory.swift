import Certificates
import Glibc
import Units

// The files in the data directory settle parts of the configuration. These calls block.
extension AgentConfiguration {
    mutating func readDataDirectory(_ reader: ConfigurationReader) {
        if self.dataDirectory.isEmpty { return }
        self.settleNodeName(reader)
        self.settleDatacenter(reader)
        if self.server, reader.flag("drill") == nil, self.hasDataFile(Self.drillFile) {
            self.isDrill = true
            self.warnings.append("drill is not set, so this server stays part of its drill: set it to true or false")
        }
        if self.server, self.hasDataFile("raft/peers.json") {
            self.warnings.append(
                "\(self.dataDirectory)/raft/peers.json has no effect: remove it. After the loss of the quorum, run "
                    + "serai operator raft recover")
        }
        if !self.server, self.hasDataFile(ClusterSecret.fileName) {
            self.warnings.append(
                "\(self.dataDirectory)/\(ClusterSecret.fileName) is the secret of the cluster, and a client agent does not need it. "
                    + "If this node is no longer a server, remove the file and the raft directories beside it")
        }
    }

    private static let drillFile: String = "drill"

    /// The server of a drill has production's data. It must stay apart when it gets production's configuration, too.
    public func recordDrill() throws {
        guard self.server, !self.dataDirectory.isEmpty, self.isDrill != self.hasDataFile(Self.drillFile) else { return }
        let path: String = "\(self.dataDirectory)/\(Self.drillFile)"
        if self.isDrill { try SecretFile.write([], to: path) } else { unlink(path) }
    }

    private func hasDataFile(_ name: String) -> Bool { Glibc.access("\(self.dataDirectory)/\(name)", F_OK) == 0 }

    /// A new host name renames only a node that can join under it. Any other keeps the name in its certificate.
    private mutating func settleNodeName(_ reader: ConfigurationReader) {
        // The start reports damaged files.
        guard let stored = (try? NodeCredentials.load(from: self.dataDirectory))?.identity,
            stored.name != self.nodeName, (stored.role == .server) == self.server
        else { return }
        let canJoin: Bool =
            self.server
            ? !self.hasDataFile("raft/raft.db") : reader.flag("auto_config.enabled") == true || self.hasTokenForNewName
        if canJoin { return }
        if (reader.text("node_name") ?? "").isEmpty {
            self.warnings.append(
                "the host name is now '\(self.nodeName)', but this node keeps its name '\(stored.name)': set node_name to "
                    + "the latter to end this warning")
            self.nodeName = stored.name
        } else if !self.server {
            self.warnings.append(
                "node_name is '\(self.nodeName)', but this agent has joined as '\(stored.name)': a new name needs a valid join token"
            )
        }
    }

    /// A member whose configuration has lost the key must not take the default. Its certificate names its datacenter.
    private mutating func settleDatacenter(_ reader: ConfigurationReader) {
        guard self.server, (reader.text("datacenter") ?? "").isEmpty, self.hasDataFile("raft/raft.db"),
            let labels = (try? NodeCredentials.load(from: self.dataDirectory))?.names.dns.first?.split(separator: "."),
            labels.count == 3, labels[0] == "server", labels[1] != self.datacenter
        else { return }
        self.datacenter = String(labels[1])
        self.warnings.append(
            "datacenter is not set, so this server keeps '\(self.datacenter)': set it to end this warning")
    }

    /// A token for one use has probably admitted the old name, unless it is bound to the new one.
    private var hasTokenForNewName: Bool {
        guard let text = try? self.readJoinToken(), let token = try? JoinToken.parse(secret: text, expecting: .agent)
        else { return false }
        guard let name = token.limits.node else { return !token.limits.isForOneUse }
        return name == self.nodeName
    }
}
