import ClusterAPI
import Logging
import NodeParts
import Protocol
import Raft
import Registry
import Synchronization
import Transport
import Units

// The feature level determines what entries, snapshots and messages may contain. It is the highest one that all servers
// of the cluster support, because a server would stop at an unknown command. It never decreases, so servers of older
// versions can't return after an increase. Therefore a new cluster starts with the highest level, while an upgraded
// cluster gets it only when a request first needs it.

extension Server {
    /// A new cluster has nothing to return to, so its level is raised immediately. Returns when a level is
    /// set that has documents, or when the log is no longer new. So an upgrade leaves a small cluster its way back, too.
    func raiseFeatureLevelOfNewCluster() async {
        let newest: UInt64 = 1_000
        while !Task.isCancelled {
            let registry = self.registry
            if registry.hasDocuments || registry.appliedIndex.rawValue > newest { return }
            if self.isLeader { _ = await self.raiseFeatureLevel(within: .seconds(5)) }
            do { try await Task.sleep(nanoseconds: 50_000_000) } catch { return }
        }
    }

    /// On the leader: raises the level to the highest one that all members support. Members must introduce themselves first.
    /// Success means only that the cluster has documents. Who needs a higher level must read it afterwards.
    public func raiseFeatureLevel(within time: Nanoseconds) async -> PeerResponse {
        let end = SystemClock.now() + time
        repeat {
            let present = self.loop.published.withLock { $0.registry.featureLevel }
            if present >= NodeProtocol.featureLevel { return Self.acknowledged }
            let common = self.commonFeatureLevel
            if let common, common <= present, present >= Registry.documentsLevel { return Self.acknowledged }
            if let level = common, level > present {
                var command = LogCommand()
                command.setFeatureLevel.level = level
                do throws(ClusterError) {
                    _ = try await self.propose(command, identity: self.identity.nodeName, timeout: .seconds(5))
                    self.logger.notice("feature level raised", metadata: ["level": "\(level)"])
                    continue
                } catch {
                    self.logger.debug("the feature level was not raised", metadata: ["reason": "\(error)"])
                }
            }
            do { try await Task.sleep(nanoseconds: 20_000_000) } catch { break }
        } while SystemClock.now() < end && self.isLeader
        return .failure(.unavailable, DocumentStore.olderServers)
    }

    /// Nil until all members have introduced themselves.
    private var commonFeatureLevel: UInt32? {
        let members = self.loop.published.withLock { $0.configuration.allMembers }
        var lowest = NodeProtocol.featureLevel
        for member in members where member.id != self.nodeID {
            guard let level = self.peers.featureLevel(of: member.id) else { return nil }
            lowest = min(lowest, level)
        }
        return members.isEmpty ? nil : lowest
    }
}
