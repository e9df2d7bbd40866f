import ClusterAPI
import Diagnosis
import Logging
import NodeParts
import Protocol
import Raft
import SwiftProtobuf
import Synchronization
import Transport
import Units

/// Old images of removed servers can be a quorum by their own logs. Their leader halts when a server of the real cluster refuses it.
struct RemovalFinder: RepeatedJob {
    let server: Server
    var rounds = OutlivedRounds()

    mutating func work() async {
        let isOutlived: Bool = await self.leadsAndIsOutlived()
        guard self.rounds.note(isOutlived: isOutlived) else { return }
        self.server.life.withLock { $0.isOutlived = true }
        self.server.halt("this server was removed from the cluster")
        self.server.logger.error("\(self.server.findingAsOutlived.logLine)")
    }

    private func leadsAndIsOutlived() async -> Bool {
        guard self.server.isLeader, self.server.isRunning else { return false }
        for member in self.server.currentConfiguration.allMembers
        where member.id != self.server.nodeID && !self.server.isConnected(to: member.id) {
            guard await self.isOutlived(at: member.address), self.server.isLeader,
                // A leader that the others have just removed has no quorum.
                (try? await self.server.view(.consistent, timeout: .seconds(1))) != nil
            else { continue }
            return true
        }
        return false
    }

    private func isOutlived(at address: String) async -> Bool {
        do throws(TransportError) {
            _ = try await self.server.pool.call(.with { $0.status = PeerStatus() }, to: address, timeout: .seconds(2))
        } catch {
            if case .refused(_, _, .outlived) = error { return true }
        }
        return false
    }
}

extension Server {
    var findingAsOutlived: Finding {
        Finding(
            "node-refused", .critical, subjects: [self.identity.nodeName],
            summary:
                "This server was removed from the cluster, and has led a second one from an old disk. It serves nothing now.",
            remedy:
                "Switch it off, and the servers that have followed it. Each joins again with an empty data directory and a new join token.",
            command: "sudo systemctl stop serai")
    }
}
