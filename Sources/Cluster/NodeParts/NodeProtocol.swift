import Registry
import Units

/// The numbers that servers and client agents must agree on.
public enum NodeProtocol {
    /// The feature level of this version. 2 added documents. 3 added steady tidying, and the removal of leases from backups.
    /// 4 added the limits on results and on copies in checks, and sealed tokens in prepared queries.
    /// 5 added Vault as the root of the mesh. 6 added copies of rows, and indexes above the log's positions.
    /// 7 added checks that follow a session, or the address of their instance. It also revokes a server with its removal.
    /// And it added links to other datacenters. 8 lets an erasure drop the results of transactions.
    public static let featureLevel: UInt32 = Registry.highestLevel

    /// True for the client agents that greet with the level of 0.6.0, but are older. Only their node's metadata shows that.
    public static func isTooOld(agentVersion version: String) -> Bool {
        version.hasPrefix("0.4.") || version.hasPrefix("0.5.")
    }

    /// The server accepts the lease but answers with this code, without an error text, if the node is not in the catalog.
    public static let unknownNode: UInt32 = 404

    public static let leaseInterval: Nanoseconds = .seconds(2)

    /// Renewals are most of the work of idle servers. So the interval grows with the cluster, to 4 s at about 8,000 agents.
    public static func leaseInterval(for spreadTime: Nanoseconds) -> Nanoseconds {
        Self.leaseInterval + min(Nanoseconds(spreadTime.rawValue / 200_000_000 * 50_000_000), .seconds(2))
    }
}
