import Certificates
import ClusterAPI
import NIOCore
import NodeParts
import Replica
import Storage
import Transport
import Units

/// The settings that a server starts with.
public struct ServerSettings: Sendable {
    public var dataDirectory: String
    public var nodeName: String
    public var datacenter = "dc1"
    /// True if this node talks only to other nodes of a drill.
    public var isDrill: Bool = false
    /// The IP address that the RPC listener binds to.
    public var bindAddress = "0.0.0.0"
    /// The IP address where others reach this server. It is written into the configuration.
    public var advertiseAddress: String
    public var serverPort = 8300
    /// Where clients reach the HTTP API of this server, for its certificate.
    public var servedNames = ServedNames.none
    /// The served names that the operator has added. No client agent gets them.
    public var reservedNames = ServedNames.none
    /// The domains of DNS. Client agents get only the names of their own nodes in them.
    public var domains: [String] = []
    /// 0 means that there is no listener.
    public var httpPort = 8500
    public var dnsPort = 8600
    /// The number of servers that found the cluster together. 0 means that this one founds none.
    public var expect = 0
    /// RPC addresses (`host:port`) where this server looks for others. Its own address may be among them.
    public var join: [String] = []
    public var search: (any JoinSearch)?
    /// The server stops if it looks for a cluster and no other server answers within this time. Nil means that it looks
    /// forever.
    public var joinTime: Nanoseconds?
    /// The text of a server's join token. Nil once `cluster.key` exists.
    public var joinToken: Secret?
    /// The file that should contain the token. Error messages name it if it does not exist.
    public var joinTokenFile: String?
    /// If true, the writes of other nodes need the rights of their tokens.
    public var hasAccessControl: Bool = false
    /// False if this server does not measure its network coordinates.
    public var hasCoordinates = true
    /// How long the journal of changes goes back.
    public var journalRetention = Nanoseconds.seconds(24 * 3600)
    /// The size of the old values that the journal keeps.
    public var journalBudget: ByteCount = .mebibytes(64)
    /// The least `DeregisterCriticalServiceAfter` of a check that no agent manages.
    public var minimumDeregisterAfter: Nanoseconds = .seconds(60)
    public var replica = ReplicaSettings()
    /// Applies from the founding on, until other settings are stored.
    public var autopilot = AutopilotSettings()
    public var storage = StorageSettings()
    public var transport = TransportSettings()
    /// The event loops of the cluster's own connections. Nil to share those of clients.
    public var clusterLoops: (any EventLoopGroup)?
    /// The same for those between servers.
    public var raftLoop: (any EventLoopGroup)?
    /// Ends the process after an error that no server may continue from. The text is the reason.
    public var fatal: @Sendable (String) -> Void
    /// Asks the owner of this server to stop it and to start a new one. It must return at once.
    public var restart: @Sendable () -> Void = {}

    public init(
        dataDirectory: String, nodeName: String, advertiseAddress: String, fatal: @escaping @Sendable (String) -> Void
    ) {
        self.dataDirectory = dataDirectory
        self.nodeName = nodeName
        self.advertiseAddress = advertiseAddress
        self.fatal = fatal
    }

    /// Where this server looks for others, for messages. Empty if it looks nowhere.
    var joinNames: [String] { self.join + (self.search?.names ?? []) }

    /// The address of this server's RPC listener.
    var address: String {
        self.advertiseAddress.contains(":")
            ? "[\(self.advertiseAddress)]:\(self.serverPort)" : "\(self.advertiseAddress):\(self.serverPort)"
    }
}
