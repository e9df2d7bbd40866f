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
///
/// A server without a leader may have a `ReturnPermit`. It hears that in a refusal, and joins as a new server.
struct RemovalFinder: RepeatedJob {
    let server: Server
    var rounds = OutlivedRounds()
    var invitations = OutlivedRounds()
    var secondsWithoutLeader: Int = 0
    /// The servers that have allowed a return in the last round.
    var inviting: [String] = []

    mutating func work() async throws {
        if self.server.life.withLock({ $0.lastStep != nil }) { return }
        self.secondsWithoutLeader = self.server.leader == nil ? self.secondsWithoutLeader + 1 : 0
        self.inviting = self.secondsWithoutLeader >= 2 ? await self.serversThatAllowReturn() : []
        if self.invitations.note(isOutlived: !self.inviting.isEmpty), self.server.leader == nil {
            self.server.logger.notice("this server was removed while it was down, and may return")
            await self.server.writeLeavingFile(servers: self.inviting)
            return try await self.server.rejoin(losing: self.server.conflict?.entries)
        }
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
            let code: RefusalCode? = await self.refusal(at: member.address)
            guard code == .outlived || code == .mayReturn, self.server.isLeader,
                // A leader that the others have just removed has no quorum.
                (try? await self.server.view(.consistent, timeout: .seconds(1))) != nil
            else { continue }
            return true
        }
        return false
    }

    /// If all peers of this server were replaced, only `retry_join` leads to the cluster.
    private func serversThatAllowReturn() async -> [String] {
        if self.server.loop.published.withLock({ $0.halted != nil }) { return [] }
        let open: [String] = self.server.pool.addresses
        var addresses: Set<String> = Set(self.inviting)
        if addresses.isEmpty {
            addresses = Set(open)
            if self.server.isRunning, self.secondsWithoutLeader.isMultiple(of: 5) {
                addresses.formUnion(await self.server.places([]))
            }
            addresses.remove(self.server.ownAddress)
        }
        let asked: Set<String> = addresses
        defer { PeerSearch(self.server).close(asked.subtracting(open)) }
        return await withTaskGroup(of: String?.self) { group in
            for address in asked {
                group.addTask { await self.refusal(at: address) == .mayReturn ? address : nil }
            }
            return await group.reduce(into: [String]()) { if let address = $1 { $0.append(address) } }
        }
    }

    private func refusal(at address: String) async -> RefusalCode? {
        do throws(TransportError) {
            _ = try await self.server.pool.call(.with { $0.status = PeerStatus() }, to: address, timeout: .seconds(2))
        } catch {
            if case .refused(_, _, let code) = error { return code }
        }
        return nil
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
