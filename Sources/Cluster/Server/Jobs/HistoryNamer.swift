import ClusterAPI
import Logging

/// The leader gives each history an id, by which agents notice a restore.
struct HistoryNamer: RepeatedJob {
    let server: Server
    var hasFailed: Bool = false

    mutating func work() async {
        let failure: ClusterError? = self.server.isLeader ? await self.server.agentService.nameHistory() : nil
        if let failure, !self.hasFailed, !Task.isCancelled {
            self.server.logger.warning(
                "can't write the id of this history, by which agents notice a restore: trying again each second",
                metadata: ["reason": "\(failure)"])
        }
        self.hasFailed = failure != nil
    }
}
