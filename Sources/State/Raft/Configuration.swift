import Units

/// A server as the log describes it. The configuration contains its name and address, so the log alone tells every
/// server how to reach the others.
public struct Member: Sendable, Equatable, Hashable {
    public var id: NodeID
    public var name: String
    /// `host:port` of the server's RPC listener.
    public var address: String

    public init(id: NodeID, name: String = "", address: String = "") {
        self.id = id
        self.name = name
        self.address = address
    }
}

/// The voters and the learners. All lists are sorted by id. `voters` and `learners` have no common members. `outgoing`
/// holds the old voters of a joint configuration (dissertation §4.3) and may share members with both; it is nil outside
/// of a joint configuration.
public struct Configuration: Sendable, Equatable {
    public var voters: [Member]
    public var outgoing: [Member]?
    public var learners: [Member]

    public init(voters: [Member], outgoing: [Member]? = nil, learners: [Member] = []) {
        self.voters = voters.sorted { $0.id < $1.id }
        self.outgoing = outgoing?.sorted { $0.id < $1.id }
        self.learners = learners.sorted { $0.id < $1.id }
    }

    public static let empty = Configuration(voters: [])

    public var isJoint: Bool { self.outgoing != nil }
    public var isEmpty: Bool { self.voters.isEmpty }

    /// All members without duplicates, sorted by id.
    public var allMembers: [Member] {
        var members = self.voters
        for member in (self.outgoing ?? []) + self.learners where !members.contains(where: { $0.id == member.id }) {
            members.append(member)
        }
        return members.sorted { $0.id < $1.id }
    }

    /// The members that `next` lacks, except those replaced under the same name and address: their disks may only be late.
    public func members(removedBy next: Configuration) -> [Member] {
        let present: [Member] = next.allMembers
        return self.allMembers.filter { old in
            !next.contains(old.id) && !present.contains { $0.name == old.name && $0.address == old.address }
        }
    }

    public func isVoter(_ id: NodeID) -> Bool {
        self.voters.contains { $0.id == id } || (self.outgoing ?? []).contains { $0.id == id }
    }
    public func contains(_ id: NodeID) -> Bool { self.member(id) != nil }
    public func member(_ id: NodeID) -> Member? {
        self.voters.first { $0.id == id } ?? self.outgoing?.first { $0.id == id } ?? self.learners.first { $0.id == id }
    }
}
