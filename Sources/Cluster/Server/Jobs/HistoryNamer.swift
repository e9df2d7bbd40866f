import ClusterAPI

/// The leader gives each history an id, by which agents notice a restore.
struct HistoryNamer: RepeatedJob {
    let server: Server

    func work() async throws {
        if self.server.isLeader, let failure = await self.server.agentService.nameHistory() { throw failure }
    }
}
