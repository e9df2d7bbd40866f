import Certificates
import NIOCore
import NodeParts
import Transport
import Units
import Views

/// The settings of an agent's link to its servers.
public struct AgentLinkSettings: Sendable {
    public var dataDirectory: String
    public var nodeName: String
    public var datacenter = "dc1"
    /// True if this node talks only to other nodes of a drill.
    public var isDrill: Bool = false
    public var advertiseAddress: String
    public var serverPort = 8300
    /// Where clients reach the HTTP API of this agent, for its certificate.
    public var servedNames = ServedNames.none
    public var httpPort = 8500
    public var dnsPort = 8600
    /// The servers' RPC addresses, `host:port`.
    public var join: [String]
    public var search: (any JoinSearch)?
    /// The time after which an agent ends if it has found no server since its start. Nil for no limit.
    public var joinTime: Nanoseconds?
    /// An agent's join token. Nil when the agent already has a certificate.
    public var joinToken: Secret?
    /// The file from which the token was read. It is part of the error if the file was missing.
    public var joinTokenFile: String?
    /// Reads the join token again, for each attempt to join. It may block.
    public var readJoinToken: (@Sendable () throws -> Secret?)?
    /// Returns the JWT that replaces the join token. It is called for each attempt to get the first certificate.
    public var introduction: (@Sendable () async throws -> JoinProof)?
    /// Returns the id of the cluster whose CA goes with the JWT, or nil if that is unknown. It may block.
    public var trustedCluster: @Sendable () -> String? = { nil }
    /// False to disable this node's network coordinates.
    public var hasCoordinates = true
    public var transport = TransportSettings()
    /// The event loops of the cluster's own connections. Nil to share those of clients.
    public var clusterLoops: (any EventLoopGroup)?
    public var views = ViewSettings()
    /// Ends the process after an error that a retry can't solve.
    public var fatal: @Sendable (String) -> Void
    /// The agent stands still in this before each round of a search. For a process with thousands of agents.
    public var beforeSearch: (@Sendable () async -> Void)?

    public init(
        dataDirectory: String, nodeName: String, advertiseAddress: String, join: [String],
        fatal: @escaping @Sendable (String) -> Void
    ) {
        self.dataDirectory = dataDirectory
        self.nodeName = nodeName
        self.advertiseAddress = advertiseAddress
        self.join = join
        self.fatal = fatal
        // Longer than any interval of the lease, which keeps the connection alive.
        self.transport.keepAliveInterval = .milliseconds(4500)
        self.transport.reconnectsOnDemand = true
    }

    func proof() async throws -> JoinProof {
        if let introduction { return try await introduction() }
        guard let joinToken else { throw TransportError.joinRefused(self.tokenLack) }
        return try JoinProof(token: joinToken.exposed)
    }

    var tokenLack: String {
        "no certificate yet, and "
            + (self.joinTokenFile.map { "join_token_file \(Secret.shown(path: $0)) does not exist" }
                ?? "no join token: set join_token_file (`serai cluster token` creates a token)")
    }
}
