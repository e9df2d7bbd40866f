import Units

/// What a node reports about itself after each step.
package struct NodeStatus: Equatable {
    package enum Role: UInt8 { case follower, candidate, leader }
    package var role: Role
    package var term: UInt64
    package var leader: NodeID?
    package var commit: UInt64
    package var last: UInt64
    /// The index of the configuration that the node reports to use.
    package var configuration: UInt64
    /// The index up to which the node reports its log to be on disk.
    package var persisted: UInt64

    package init(
        role: Role, term: UInt64, leader: NodeID?, commit: UInt64, last: UInt64, configuration: UInt64,
        persisted: UInt64
    ) {
        (self.role, self.term, self.leader) = (role, term, leader)
        (self.commit, self.last, self.configuration, self.persisted) = (commit, last, configuration, persisted)
    }
}
