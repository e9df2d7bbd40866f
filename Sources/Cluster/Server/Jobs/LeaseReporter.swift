import ClusterAPI
import Leases
import Logging
import Raft
import Registry
import Synchronization

/// Tells the leader which agents have renewed their leases here. It also counts the seconds for the history of writes, and
/// looks for a restore.
struct LeaseReporter: RepeatedJob {
    let server: Server

    func work() {
        let server: Server = self.server
        server.writeHistory.withLock { $0.tick(server.storageTimes.quantile(0.99)) }
        server.noticeRestore()
        let configuration: Configuration = server.currentConfiguration
        // Agents know only the voters, so none can move to a learner.
        let address: String = configuration.isVoter(server.nodeID) ? server.settings.address : ""
        guard let leader = server.agentService.reportLeases(from: address) else { return }
        server.logger.warning(
            "this server can't call the leader: it sends its agents to other servers. Check the firewall, and the leader's load",
            metadata: ["leader": "\(leader.name)", "address": "\(leader.address)"])
    }
}
