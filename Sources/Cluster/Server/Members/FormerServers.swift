import Raft
import Units

/// The servers that have left the committed configuration. Their old disks could form a quorum again, so the leader revokes them.
/// Each server derives this list from its Raft log, because a leader may die between a removal and its revocation.
/// From `Registry.revokingRemovalsLevel` on, the removal itself revokes.
///
/// A replacement at the same address is left to `ReplacementFinder`, because its disk may only be late.
public struct FormerServers: Sendable {
    /// The index of the newest configuration that was read.
    public private(set) var index: LogIndex = .zero
    /// Some of them may have been revoked since that configuration.
    public private(set) var members: [Member] = []
    /// That configuration.
    private var known: Configuration = .empty

    public init() {}

    /// Reads all configurations that were committed since the last call.
    /// - Parameter configuration: the one in effect at an index, and its own index. Before the log's start it is the oldest one.
    public mutating func advance(
        to commit: LogIndex, configuration: (LogIndex) -> (Configuration, LogIndex), isRevoked: (NodeID) -> Bool
    ) {
        var unread: [(configuration: Configuration, index: LogIndex)] = []
        var end: LogIndex = commit
        while case (let found, let index) = configuration(end), index > self.index, index <= end {
            unread.append((found, index))
            end = LogIndex(index.rawValue - 1)
        }
        for (configuration, index) in unread.reversed() {
            self.members += self.known.members(removedBy: configuration)
            self.members.removeAll { configuration.contains($0.id) || isRevoked($0.id) }
            self.known = configuration
            self.index = index
        }
    }
}
