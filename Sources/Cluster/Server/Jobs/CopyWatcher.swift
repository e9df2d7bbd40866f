import ClusterAPI
import Diagnosis
import NodeParts
import Protocol
import Raft
import SwiftProtobuf
import Transport
import Units

/// Halts this server if it is a copy of one that runs.
struct CopyWatcher: ServerJob {
    let server: Server
    /// This server's address in the log that its start has found.
    let formerAddress: String?

    func run() async {
        // The only server of a cluster has no peer that would refuse its copy.
        if let address = self.formerAddress, address != self.server.ownAddress {
            _ = await self.server.pool.ask(.with { $0.status = PeerStatus() }, of: address, timeout: .seconds(3))
            PeerSearch(self.server).close([address])
        }
        while self.server.identities.refusal == nil {
            guard (try? await EverySecond.shared.next()) != nil else { return }
        }
        self.server.halt("this server is a copy of one that runs")
    }
}

extension ServerSettings {
    var findingAsCopy: Finding { .copy(named: self.nodeName, in: self.dataDirectory, isServer: true) }
}

extension Server {
    public var copyRemarks: Remarks {
        let findings: [Finding?] = [self.findingOfOldMachines, .refused(copies: self.identities.refusedCopies)]
        return Remarks(findings: findings.compactMap { $0 }, notes: [])
    }

    public var copyHosts: [String] { self.identities.refusedCopies.map { $0.host } }

    /// The `IdentityGuard.Search` of this server.
    func findOriginal(_ question: PeerOriginalQuestion) async -> String? {
        await self.statusOfOthers(
            .with { $0.original = question }, timeout: IdentityGuard.pingTimeout + .milliseconds(200)
        )
        .first(where: \.status.hasOriginalHost)?.status.originalHost
    }
}
