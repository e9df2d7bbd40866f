import ClusterAPI
import NodeParts
import Protocol
import Raft
import RaftRecovery
import Storage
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
        if self.isAlone { return }
        let content: [UInt8] = LeftCluster.content(cluster: self.clusterID, addresses: self.otherServers)
        // A full disk must not keep a server from leaving.
        try? await self.files.run { [path = self.leavingFile, directory = self.settings.dataDirectory] in
            let files = PosixFileSystem()
            try files.write(path, at: 0, content)
            try files.sync(path)
            try files.syncDirectory(ServerFiles.logDirectory(directory))
        }
        var request = PeerRaftAdmin()
        request.kind = .remove
        request.nodeID = self.nodeID.rawValue
        do {
            try await self.raftAdmin(request)
        } catch {
            // The answer may have been lost.
            guard await self.isOutside() == true else { throw error }
        }
        self.life.withLock { $0.hasLeft = true }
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
