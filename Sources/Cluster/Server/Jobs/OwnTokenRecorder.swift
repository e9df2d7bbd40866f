import Admission
import Certificates
import ClusterAPI
import NodeParts
import Raft

/// Nobody admits the servers that create a cluster, so each server records its own token once it is a member.
struct OwnTokenRecorder: ServerJob {
    let server: Server

    func run() async {
        guard let terms = self.server.joinTerms else { return }
        let me = Newcomer(name: self.server.identity.nodeName, id: self.server.nodeID, role: .server)
        while (try? await Task.sleep(nanoseconds: 100_000_000)) != nil {
            guard self.server.currentView != nil, self.server.currentConfiguration.contains(self.server.nodeID),
                (try? await self.server.gate.record(me, with: terms)) != nil
            else { continue }
            let directory = self.server.settings.dataDirectory
            try? await self.server.files.run { try FirstKey.forgetTerms(in: directory) }
            return
        }
    }
}
