import Units

/// What a node reports about itself after each step.
public struct NodeStatus: Equatable {
    public enum Role: UInt8 { case follower, candidate, leader }
    public var role: Role
    public var term: UInt64
    public var leader: NodeID?
    public var commit: UInt64
    public var last: UInt64
    /// The index of the configuration that the node reports to use.
    public var configuration: UInt64
    /// The index up to which the node reports its log to be on disk.
    public var persisted: UInt64

    public init(
        role: Role, term: UInt64, leader: NodeID?, commit: UInt64, last: UInt64, configuration: UInt64,
        persisted: UInt64
    ) {
        (self.role, self.term, self.leader) = (role, term, leader)
        (self.commit, self.last, self.configuration, self.persisted) = (commit, last, configuration, persisted)
    }
}
