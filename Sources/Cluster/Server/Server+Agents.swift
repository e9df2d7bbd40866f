import Certificates
import ClusterAPI
import Leases
import Logging
import Raft
import Registry
import Synchronization
import Units

extension Server: AgentPorts {
    var agentService: AgentService<Server> { AgentService(self) }

    public var clusterID: String { self.presentAuthority.withLock { $0.clusterID } }
    public var guardsViews: Bool { self.settings.hasAccessControl }

    public func withLeases<Value: Sendable>(_ body: (inout AgentLeases) -> Value) -> Value {
        self.agents.withLock { body(&$0) }
    }

    /// Runs until cancelled. It also counts the seconds for the history of writes, and looks for a restore.
    func reportLeases() async {
        while !Task.isCancelled {
            do { try await EverySecond.shared.next() } catch { return }
            self.writeHistory.withLock { $0.tick(self.storageTimes.quantile(0.99)) }
            self.noticeRestore()
            if self.isLeader {
                let levels: [UInt32] = self.currentConfiguration.voters.compactMap {
                    self.peers.featureLevel(of: $0.id)
                }
                self.withLeases { $0.hasOlderServer = levels.contains { $0 < Registry.copiesLevel } }
            }
            // Agents know only the voters, so none can move to a learner.
            let address: String = self.currentConfiguration.isVoter(self.nodeID) ? self.settings.address : ""
            guard let leader = self.agentService.reportLeases(from: address) else { continue }
            self.logger.warning(
                "this server can't call the leader: it sends its agents to other servers. Check the firewall, and the leader's load",
                metadata: ["leader": "\(leader.name)", "address": "\(leader.address)"])
        }
    }

    /// Runs until cancelled.
    func nameHistories() async {
        var hasFailed: Bool = false
        while !Task.isCancelled {
            do { try await EverySecond.shared.next() } catch { return }
            let failure: ClusterError? = self.isLeader ? await self.agentService.nameHistory() : nil
            if let failure, !hasFailed, !Task.isCancelled {
                self.logger.warning(
                    "can't write the id of this history, by which agents notice a restore: trying again each second",
                    metadata: ["reason": "\(failure)"])
            }
            hasFailed = failure != nil
        }
    }
}
