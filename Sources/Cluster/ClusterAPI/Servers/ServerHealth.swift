import Protocol
import Units

/// A server in the Raft configuration, with the leader's information about it.
public struct ServerHealth: Sendable, Equatable {
    public var member: PeerMember
    public var isVoter: Bool
    public var isLeader: Bool
    public var lastIndex: UInt64
    /// The time since its last answer to the leader. One day if it has never answered.
    public var lastContact: Nanoseconds
    /// True after the server's disk has lost entries. It does not vote until it has recovered them.
    public var isQuarantined: Bool
    /// True if it lacks an entry that was committed some seconds ago, as with a full disk.
    public var isStalled: Bool
    /// The number of entries by which it is behind the leader.
    public var lag: UInt64
    /// The time of its last change between healthy and unhealthy, in milliseconds since 1970. Nil if the leader was
    /// elected only a moment ago.
    public var stableSince: UInt64?

    /// Voters first, in the order of the configuration.
    public static func all(_ status: PeerRaftStatus) -> [ServerHealth] {
        var seen: Set<UInt64> = []
        var servers: [ServerHealth] = []
        let configuration = status.configuration
        for (members, isVoter) in [
            (configuration.voters, true), (configuration.outgoing, true), (configuration.learners, false),
        ] {
            for member in members where seen.insert(member.id).inserted {
                servers.append(ServerHealth(member, isVoter: isVoter, status))
            }
        }
        return servers
    }

    private init(_ member: PeerMember, isVoter: Bool, _ status: PeerRaftStatus) {
        let progress = status.progress.first { $0.id == member.id }
        let day: UInt64 = 86_400_000
        self.member = member
        self.isVoter = isVoter
        self.isLeader = member.id == status.leader
        self.lastIndex = self.isLeader ? status.lastIndex : progress?.matchIndex ?? 0
        self.lastContact = self.isLeader ? .zero : .milliseconds(min(progress?.lastContactMs ?? day, day))
        self.isQuarantined = progress?.quarantined ?? false
        self.isStalled = progress?.isStalled ?? false
        self.stableSince = status.stability.first { $0.id == member.id }?.sinceMs
        self.lag = status.lastIndex > self.lastIndex ? status.lastIndex - self.lastIndex : 0
    }

    public func isReachable(_ settings: AutopilotSettings) -> Bool {
        let longest = settings.lastContactThreshold
        return self.lastContact <= (longest == .zero ? AutopilotSettings.standardContact : longest)
    }

    public func isHealthy(_ settings: AutopilotSettings) -> Bool {
        let most = settings.maxTrailingLogs
        return self.isReachable(settings) && !self.isQuarantined && !self.isStalled
            && self.lag <= (most == 0 ? AutopilotSettings.standardTrailing : most)
    }
}
