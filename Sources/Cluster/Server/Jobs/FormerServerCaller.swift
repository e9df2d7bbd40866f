import Certificates
import ClusterAPI
import Raft
import RaftRecovery
import Synchronization
import Transport
import Units

/// A lost server usually calls the survivor, and learns of the recovery so. A server that was recovered itself calls nobody, so the
/// leader calls them all.
struct FormerServerCaller: RepeatedJob {
    let server: Server
    /// The end of the search. It never moves back, because a clock may have been behind at the recovery.
    private var end: Instant = .start
    /// True until the first round, if this server is the survivor.
    private var hasRecovered: Bool
    var pause: Nanoseconds? { .seconds(5) }

    /// How long after a recovery the leader looks for the lost servers.
    private static let lookingTime = Nanoseconds.seconds(30 * 24 * 3600)

    init(server: Server) {
        self.server = server
        self.hasRecovered = server.generations.own?.survivor.id == server.nodeID
    }

    mutating func work() async throws {
        var (returned, second): ([Member], [Member]) = ([], [])
        defer { self.server.life.withLock { ($0.returned, $0.secondCluster) = (returned, second) } }
        guard let own = self.server.generations.own, !self.server.clusters.isDrill else { return }
        let (wall, last): (UInt64, UInt64) = (SystemClock.wallTime(), own.time &+ Self.lookingTime.rawValue)
        if wall < last { self.end = max(self.end, SystemClock.now() + min(Nanoseconds(last - wall), Self.lookingTime)) }
        let members: [Member] = self.server.currentConfiguration.allMembers
        if exchange(&self.hasRecovered, with: false), members.count == 1 {
            self.end = SystemClock.now() + Self.lookingTime
        }
        guard SystemClock.now() < self.end else { return }
        guard own.isRestore && !own.isTakeOver ? self.hasTakenOver(in: own) : self.server.isLeader else {
            guard self.server.isLeader else { return }
            let working: [String] = try await self.server.survey(replaced: own.replaced).servers.filter {
                $0.leader != 0
            }.map(\.place)
            second = own.replaced.filter { working.contains($0.address) }
            return
        }
        let former: [Member] = own.replaced.filter { old in !members.contains { $0.address == old.address } }
        let survey: Survey = await Survey(of: former.map(\.address), through: self.server.pool)
        PeerSearch(self.server).close(Set(former.map(\.address)))
        returned = survey.outdated.compactMap { address in former.first { $0.address == address } }
    }

    /// A restore in a closed network may be an exercise, and must not stop the real servers when that network opens. An agent of the
    /// backup that has come here shows that it is none.
    private func hasTakenOver(in generation: Generation) -> Bool {
        let agents = Set<NodeID>(generation.agentsOfBackup)
        return self.server.life.withLock { $0.listener }?.peers.contains { agents.contains($0.remote.identity.nodeID) }
            == true
    }
}
