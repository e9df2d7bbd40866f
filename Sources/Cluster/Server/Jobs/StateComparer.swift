import ClusterAPI
import FoundationEssentials
import Protocol
import Raft
import Registry
import Replica
import SwiftProtobuf
import Units

/// Compares the hash of this server's state with those of the others, and stops a server that a quorum contradicts.
///
/// A hash in the log stops every server that has another one, at each start. So the leader writes its own only when a quorum has it.
struct StateComparer<Ports: MemberPorts>: RepeatedJob {
    let server: Ports
    let directory: String
    /// The last index whose hash a quorum has confirmed.
    var confirmed: LogIndex = .zero
    var written: LogIndex = .zero
    /// The applied index and the last remembered one in the round before. The others have reached them by now.
    var before: (applied: LogIndex, remembered: LogIndex) = (.zero, .zero)
    /// The first index at which this server has differed from the leader, without a quorum for either.
    var dispute: (index: LogIndex, since: Instant)?

    /// For so long, a missing server may still show that the leader is the one that differs.
    private static var patience: Nanoseconds { .seconds(10) }

    mutating func work() async throws {
        guard let view = self.server.currentView else { return }
        let present: (applied: LogIndex, remembered: LogIndex) = view.reading {
            ($0.appliedIndex, $0.latestRememberedHash?.index ?? .zero)
        }
        let before: (applied: LogIndex, remembered: LogIndex) = exchange(&self.before, with: present)
        if before.remembered > (self.server.isLeader ? self.written : self.confirmed),
            let hash = await self.compare(at: before.remembered),
            self.server.isLeader
        {
            let command: LogCommand = .with {
                ($0.stateHash.atIndex, $0.stateHash.hash) = (before.remembered.rawValue, .init(hash))
            }
            _ = try await self.server.propose(command, identity: "leader", timeout: .seconds(10))
            self.written = before.remembered
        } else if present.applied == before.applied, present.applied > self.confirmed {
            // A quiet cluster may need days to reach the next remembered hash.
            _ = await self.compare(at: present.applied)
        }
    }

    /// - Returns: this server's hash, if a quorum has it.
    private mutating func compare(at index: LogIndex) async -> [UInt8]? {
        guard self.server.leader != nil, let own = self.server.stateHash(at: index) else { return nil }
        var hashes: [NodeID: [UInt8]] = [self.server.nodeID: own]
        for other in await self.server.statusOfOthers(.with { $0.hashIndex = index.rawValue }, timeout: .seconds(1))
        where !other.status.stateHash.isEmpty {
            hashes[other.member.id] = Array(other.status.stateHash)
        }
        let verdict = HashVerdict(
            on: self.server.nodeID, hashes: hashes, leader: self.server.leader?.member.id,
            in: self.server.currentConfiguration)
        switch verdict {
        case .confirmed:
            self.confirmed = max(self.confirmed, index)
            if self.dispute?.index ?? index <= index { self.dispute = nil }
            return own
        case .outvoted:
            self.server.stop(
                "its state at entry \(index) differs from that of a quorum. Move its log aside, and it joins as a new server:\n  "
                    + ServerFiles.putLogAside(of: self.server.nodeID, in: self.directory))
        case .againstLeader:
            let now: Instant = self.server.surroundings.now()
            self.dispute = self.dispute ?? (index, now)
            guard now.since(self.dispute?.since ?? now) >= Self.patience else { break }
            self.server.stop(
                "its state at entry \(index) differs from the leader's, and no quorum has either. Start all servers, so that one decides"
            )
        case .undecided: break
        }
        return nil
    }
}

extension MemberPorts {
    /// Nil unless the state is at this index now, or remembers its hash.
    public func stateHash(at index: LogIndex) -> [UInt8]? {
        self.currentView?.reading { $0.rememberedHash(at: index) ?? ($0.appliedIndex == index ? $0.combinedHash : nil) }
    }
}
