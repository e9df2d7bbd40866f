import DequeModule
import Units

// Slow disks make writes slow, but must not stop them. Nothing here decides what is committed or read.
extension RaftNode {
    /// How long the oldest write has waited for the disk; zero if there is none.
    private func diskWait(at now: Instant) -> Nanoseconds { self.batches.first.map { now.since($0.sentAt) } ?? .zero }

    /// True when the disk has not answered for too long. Such a server starts no election.
    func isStalled(at now: Instant) -> Bool { self.diskWait(at: now) > self.settings.storageStallMax }

    // MARK: - Followers

    /// An acceptance waits for the disk. Without another answer meanwhile, the leader would take a slow follower for a dead
    /// one, and step down. After ten times `storageStallMax` the disk counts as dead, and the server with it.
    func owesSignOfLife(at now: Instant) -> Bool {
        let wait: Nanoseconds = self.diskWait(at: now)
        return wait > self.settings.heartbeatInterval && wait.rawValue < 10 * self.settings.storageStallMax.rawValue
            && !self.isWritingHardState
    }

    // MARK: - The leader

    /// A write can wait behind an earlier one and two writes of the promise. So of two equal disks, one can seem four times
    /// as fast as the other.
    private static let fasterBy: UInt64 = 6

    /// A voter has the entries up to `index` on its disk.
    mutating func noteCopy(on peer: NodeID, through index: LogIndex, at now: Instant) {
        for position in self.batches.indices.reversed() {
            if self.batches[position].firstCopy != nil { return }
            guard self.batches[position].lastIndex <= index else { continue }
            guard self.configuration.isVoter(peer) else { return }
            self.batches[position].firstCopy = (peer, now.since(self.batches[position].sentAt))
        }
    }

    /// If this disk is stalled: another voter that has written the same entries much faster. If that one has fallen silent, any
    /// other takes over once this disk counts as dead.
    func fasterVoter(_ leader: LeaderState, at now: Instant) -> NodeID? {
        guard self.isStalled(at: now), let copy = self.batches.first?.firstCopy else { return nil }
        let wait: UInt64 = self.diskWait(at: now).rawValue
        guard let contact = self.lastContact(with: copy.peer), now.since(contact) < self.settings.electionTimeoutMin
        else { return wait < 10 * self.settings.storageStallMax.rawValue ? nil : self.bestHeir(leader, at: now) }
        return copy.took.rawValue * Self.fasterBy <= wait ? copy.peer : nil
    }

    // MARK: - Elections

    /// The wait doubles at most so often.
    private static let doublingsMax: Int = 3

    /// How long to wait for the result of an election in which this server has just voted. The voters may have slow disks,
    /// so the time doubles with each election that has brought no leader.
    mutating func waitForResult() -> Nanoseconds {
        defer { self.failedElections = min(self.failedElections + 1, Self.doublingsMax) }
        return Nanoseconds(self.randomElectionTimeout().rawValue << UInt64(self.failedElections))
    }

    /// A request or a vote leaves only when term and vote are durable. If that took long, the election begins only now, and
    /// the other voters may need twice as long.
    mutating func prolongElection(afterWriting took: Nanoseconds, at now: Instant) {
        guard took > self.settings.heartbeatInterval else { return }
        let others: UInt64 = min(2 * took.rawValue, self.settings.electionTimeoutMin.rawValue << Self.doublingsMax)
        self.electionDeadline = max(self.electionDeadline, now + self.randomElectionTimeout() + Nanoseconds(others))
    }
}
