import Admission
import Certificates
import ClusterAPI
import Logging
import Protocol
import Raft
import Registry
import Threads
import Transport
import Units

/// The leader removes servers that are shut out, revokes former ones, and removes old records of joins.
struct AdmissionKeeper<Ports: MemberPorts>: RepeatedJob {
    let server: Ports
    let warnings: LogThrottle = .init()
    /// The indexes of the shut-outs and of the joins when they were last dealt with.
    var obeyed: UInt64?
    var counted: UInt64?
    var seconds: Int = 0

    mutating func work() async throws {
        self.seconds += 1
        guard self.server.isLeader, let view = self.server.currentView else { return }
        await self.revokeFormerServers(view.registry)
        let (shutOuts, joins): (UInt64, UInt64) = view.reading { registry in
            (
                registry.documentIndex(ShutOut.kind),
                max(registry.documentIndex(Join.kind), registry.documentIndex(KnownToken.kind))
            )
        }
        if shutOuts != self.obeyed, await self.removeShutOutServers(view.registry) { self.obeyed = shutOuts }
        guard joins != self.counted, self.seconds.isMultiple(of: 60) else { return }
        for kind in [Join.kind, KnownToken.kind] {
            try await self.server.remove(
                Ledger(view.registry).surplus(of: kind, now: UnixSeconds(Int64(self.server.wallTime / 1_000_000_000))),
                of: kind)
        }
        self.counted = joins
    }

    private func revokeFormerServers(_ registry: Registry) async {
        var removed: [Member] = self.server.formerServers.members
        // A shut-out decides about its server, because an operator can undo it.
        removed.removeAll { registry.isRevoked($0.id) || Ledger(registry).shutOut($0.id) != nil }
        for old in removed {
            guard self.server.isLeader, !self.server.currentConfiguration.contains(old.id) else { continue }
            await self.server.revoke(old, by: "leader")
        }
    }

    /// - Returns: true if nothing is left to do.
    private func removeShutOutServers(_ registry: Registry) async -> Bool {
        let waiting = Ledger(registry).shutOuts.filter { $0.role == .server && !registry.isRevoked($0.nodeID) }
        guard let server = waiting.first else { return true }
        var failure: String?
        if self.server.currentConfiguration.contains(server.nodeID) {
            failure = ServerRemoval.obstacle(
                to: [server.nodeID], among: ServerHealth.all(await self.server.statusHere()))
            if failure == nil {
                var request = PeerRaftAdmin()
                (request.kind, request.nodeID) = (.remove, server.nodeID.rawValue)
                let response = await self.server.remove(request, by: "operator")
                if !response.error.isEmpty { failure = response.error }
            }
        } else {
            await self.server.revoke(Member(id: server.nodeID, name: server.node, address: ""), by: "operator")
        }
        guard let failure else { return false }
        if self.server.isLeader, self.warnings.isNew(failure, of: server.id) {
            self.server.logger.warning(
                "a server that is shut out is still a member",
                metadata: ["name": "\(server.node)", "reason": "\(failure)"])
        }
        return false
    }
}
