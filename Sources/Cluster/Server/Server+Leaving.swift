import ClusterAPI
import Files
import Logging
import NodeParts
import Protocol
import Raft
import RaftRecovery
import Synchronization
import Units

// How a server leaves the cluster.
extension Server {
    /// Exists from before the request to leave until the log is moved aside, or the server is known to be a member still.
    var leavingFile: String { "\(ServerFiles.logDirectory(self.settings.dataDirectory))/leaving" }

    private var isAlone: Bool {
        self.loop.published.withLock { published in
            published.configuration.isEmpty
                || published.configuration.voters.map(\.id) == [self.nodeID] && !published.configuration.isJoint
        }
    }

    /// Why this server must go on, in words for the operator. Nil if there is a quorum both with it and without it.
    public func refusalToLeave() async -> String? {
        if self.isAlone { return nil }
        if (try? await self.view(.consistent, timeout: Attempts.holdTime)) != nil {
            return await self.quorumLoss(without: self.nodeID).map {
                "this server can't leave, and keeps running: \($0)"
            }
        }
        if await self.isOutside() == true { return nil }
        return
            "No cluster leader: this server can't leave, and keeps running. Bring back a quorum of the servers, or use "
            + "serai operator raft recover. SIGTERM stops it"
    }

    /// Leaves the Raft configuration, so that the remaining servers don't have to wait for this one. The last voter
    /// can't leave. After `stop`, the old log is moved aside, so the next start joins as a new server.
    public func leave() async throws(ClusterError) {
        if self.isAlone || self.life.withLock({ $0.hasLeft }) { return }
        let wasLed: Bool = self.leader != nil
        await self.writeLeavingFile(servers: [])
        var request = PeerRaftAdmin()
        request.kind = .remove
        request.nodeID = self.nodeID.rawValue
        // Other servers may leave at the same time, and pass the leadership on.
        let end: Instant = SystemClock.now() + .seconds(20)
        var attempts: Int = 0
        while true {
            do throws(ClusterError) {
                try await self.raftAdmin(request)
                break
            } catch {
                // The answer may have been lost.
                let isOutside: Bool? = await self.isOutside()
                if isOutside == true { break }
                if self.isAlone { return }
                attempts += 1
                guard attempts < 4, SystemClock.now() < end, isOutside == false || self.leader != nil else {
                    throw error
                }
                try? await Task.sleep(nanoseconds: 300_000_000)
            }
        }
        self.life.withLock { $0.hasLeft = true }
        // A server that was out before may have writes that the cluster lacks.
        guard wasLed, self.conflict == nil else { return }
        let path: String = "\(ServerFiles.logDirectory(self.settings.dataDirectory))/\(LeftCluster.completed)"
        await self.writeMark(Array(self.clusterID.utf8), to: path)
    }

    /// - Parameter servers: addresses of the cluster, besides those in the configuration.
    func writeLeavingFile(servers: [String]) async {
        let content: [UInt8] = LeftCluster.content(cluster: self.clusterID, addresses: servers + self.otherServers)
        await self.writeMark(content, to: self.leavingFile)
    }

    /// A full disk must not keep a server from leaving.
    private func writeMark(_ content: [UInt8], to path: String) async {
        do {
            try await self.files.run { try OpenFile.replace(path, by: content, via: "\(path).new") }
        } catch {
            self.logger.warning(
                "the leave is not recorded: empty the data directory before this server starts again",
                metadata: ["path": "\(path)", "error": "\(error)"])
        }
    }

    /// Nil while nobody can tell.
    func isOutside() async -> Bool? {
        let survey = await self.surveyOthers()
        if survey.isRemoved { return true }
        let own = Survivor(await self.statusHere(), id: self.nodeID, place: "", cluster: self.clusterID)
        guard let leader = (survey.servers + [own]).first(where: { $0.leader == $0.id }), leader.quorums.count == 1
        else { return nil }
        return !leader.members.contains { $0.id == own.id }
    }
}
