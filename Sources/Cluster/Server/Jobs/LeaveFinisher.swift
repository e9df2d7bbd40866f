import Logging
import NodeParts
import Storage

/// A server may have ended while it left. This finds out whether it was removed, and then joins as a new server.
struct LeaveFinisher: ServerJob {
    let server: Server

    func run() async {
        let path = self.server.leavingFile
        guard (try? await self.server.files.run { try PosixFileSystem().size(path) }) != nil else { return }
        while (try? await Task.sleep(nanoseconds: 500_000_000)) != nil {
            guard self.server.isRunning, let isOutside = await self.server.isOutside() else { continue }
            if isOutside {
                self.server.logger.notice("this server had left the cluster before this start")
                self.server.rejoin()
            } else {
                try? await self.server.files.run { try PosixFileSystem().remove(path) }
            }
            return
        }
    }
}
