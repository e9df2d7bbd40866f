import Protocol
import Raft
import Registry
import Units

extension Replica {
    /// The state that operators see. Only a leader fills in the progress and contact times of the members.
    public func status(at now: Instant) -> PeerRaftStatus {
        var status = PeerRaftStatus()
        status.configuration = PeerConfiguration(self.shownConfiguration)
        status.configurationIndex = self.raft.configurationIndex.rawValue
        status.leader = self.raft.leader?.rawValue ?? 0
        status.term = self.raft.term.rawValue
        status.commit = self.raft.commitIndex.rawValue
        status.applied = self.registry.appliedIndex.rawValue
        status.lastIndex = self.raft.lastIndex.rawValue
        status.lastTerm = self.raft.lastTerm.rawValue
        status.quarantined = self.raft.isQuarantined
        guard self.isLeader else { return status }
        for member in self.raft.configuration.allMembers {
            var progress = PeerPeerProgress()
            progress.id = member.id.rawValue
            if member.id == self.id {
                progress.matchIndex = self.raft.lastIndex.rawValue
            } else if let known = self.raft.progress(of: member.id) {
                (progress.matchIndex, progress.quarantined) = (known.usableIndex.rawValue, known.isQuarantined)
                progress.isStalled = known.usableIndex < self.duties?.committed.earlier ?? .zero
                let contact = self.raft.lastContact(with: member.id)
                progress.lastContactMs = contact.map { now.since($0).rawValue / 1_000_000 } ?? UInt64.max
            }
            status.progress.append(progress)
        }
        return status
    }

    /// A leader shows a new voter as a learner until its promotion is committed. Before that, an election still needs a majority of
    /// the former voters. An operator who saw three voters and stopped one of the first two would be left without a leader.
    private var shownConfiguration: Configuration {
        let newest: Configuration = self.raft.configuration
        guard self.isLeader, self.registry.appliedTerm == self.raft.term else { return newest }
        let committed: Configuration = self.raft.configuration(at: self.raft.commitIndex).0
        let settled: [NodeID] = (committed.outgoing ?? committed.voters).map(\.id) + [self.id]
        return Configuration(
            voters: newest.voters.filter { settled.contains($0.id) }, outgoing: newest.outgoing,
            learners: newest.learners + newest.voters.filter { !settled.contains($0.id) })
    }
}

extension PeerMember {
    public init(_ member: Member) {
        self.init()
        self.id = member.id.rawValue
        self.name = member.name
        self.address = member.address
    }

    public var member: Member { Member(id: NodeID(self.id), name: self.name, address: self.address) }
}

extension PeerConfiguration {
    public init(_ configuration: Configuration) {
        self.init()
        self.voters = configuration.voters.map { PeerMember($0) }
        self.learners = configuration.learners.map { PeerMember($0) }
        self.joint = configuration.isJoint
        self.outgoing = (configuration.outgoing ?? []).map { PeerMember($0) }
    }

    public var configuration: Configuration {
        Configuration(
            voters: self.voters.map(\.member), outgoing: self.joint ? self.outgoing.map(\.member) : nil,
            learners: self.learners.map(\.member))
    }
}
