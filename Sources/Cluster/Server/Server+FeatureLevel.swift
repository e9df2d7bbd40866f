import ClusterAPI
import Logging
import NodeParts
import Protocol
import Raft
import Registry
import Synchronization
import Transport
import Units

// The feature level determines what entries, snapshots and messages may contain, because a server would stop at an unknown
// command. It never decreases, so servers of the previous release can't return after an increase above `Registry.baseLevel`.
// Therefore a new cluster starts with the highest level that all its servers have, while an upgraded cluster gets a higher
// one only when a request first needs it.

extension Server {
    /// True while a cluster that this process has helped to create has no level. It has no release to return to.
    private var isOfNewCluster: Bool {
        self.life.withLock { $0.hasBegunEmpty }
            && self.loop.published.withLock { !$0.registry.hasDocuments && $0.registry.appliedIndex.rawValue <= 1_000 }
    }

    func raiseFeatureLevelOfNewCluster() async {
        while !Task.isCancelled, self.isOfNewCluster {
            if self.isLeader { _ = await self.raiseFeatureLevel(to: Registry.baseLevel, within: .seconds(5)) }
            do { try await Task.sleep(nanoseconds: 50_000_000) } catch { return }
        }
    }

    /// On the leader: succeeds once the cluster has this level and the base level. For a higher level than that, all members
    /// must have introduced themselves with it.
    public func raiseFeatureLevel(to level: UInt32, within time: Nanoseconds) async -> PeerResponse {
        let (wanted, end): (UInt32, Instant) = (max(level, Registry.baseLevel), SystemClock.now() + time)
        repeat {
            let isNew: Bool = self.isOfNewCluster
            if self.loop.published.withLock({ $0.registry.featureLevel }) >= wanted { return Self.acknowledged }
            let known: UInt32? = self.commonFeatureLevel
            let common: UInt32 = known ?? (isNew ? 0 : Registry.baseLevel)
            if common >= wanted {
                var command = LogCommand()
                command.setFeatureLevel.level = isNew ? common : wanted
                do throws(ClusterError) {
                    _ = try await self.propose(command, identity: self.identity.nodeName, timeout: .seconds(5))
                    self.logger.notice(
                        "feature level raised", metadata: ["level": "\(command.setFeatureLevel.level)"])
                    return Self.acknowledged
                } catch {
                    self.logger.debug("the feature level was not raised", metadata: ["reason": "\(error)"])
                }
            } else if known != nil {
                break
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
