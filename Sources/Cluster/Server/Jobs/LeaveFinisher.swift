import Logging
import NodeParts
import RaftRecovery
import Storage

/// A server may have ended while it left. This finds out whether it was removed, and then joins as a new server.
struct LeaveFinisher: ServerJob {
    let server: Server

    func run() async {
        let path = self.server.leavingFile
        guard (try? await self.server.files.run { try PosixFileSystem().size(path) }) != nil else { return }
        while (try? await Task.sleep(nanoseconds: 500_000_000)) != nil {
            guard self.server.isRunning, let isOutside = await self.isOutside() else { continue }
            if isOutside {
                self.server.logger.notice("this server had left the cluster before this start")
                self.server.rejoin()
            } else {
                try? await self.server.files.run { try PosixFileSystem().remove(path) }
            }
            return
        }
    }

    /// The other servers may have moved since the leave. They refuse this one, so only `retry_join` tells their addresses.
    private func isOutside() async -> Bool? {
        if let known: Bool = await self.server.isOutside() { return known }
        let open: [String] = self.server.connectedAddresses
        let places: [String] = await self.server.places([]).filter { $0 != self.server.ownAddress }
        defer { PeerSearch(self.server).close(Set(places).subtracting(open)) }
        return await self.server.survey(of: places).isRemoved ? true : nil
    }
}
