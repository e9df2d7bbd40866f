import Logging
import NodeParts
import Raft
import RaftRecovery
import Transport
import Units

/// Stores each newer generation that this server hears of, and obeys it.
struct GenerationFollower: ServerJob {
    let server: Server

    func run() async {
        let news = AsyncStream.makeStream(of: Void.self, bufferingPolicy: .bufferingNewest(1))
        self.server.generations.observe { news.continuation.yield() }
        news.continuation.yield()
        var stored: Generation? = self.server.newestGenerationAtStart
        var hasHalted: Bool = self.server.isSupersededAtStart
        for await _ in news.stream {
            let successor = self.server.generations.successor
            if hasHalted, successor == nil, let own = self.server.generations.own {
                guard await self.store(own) else { continue }
                self.server.logger.notice("this server goes on again after \(own)")
                self.server.restart {}
                return
            }
            hasHalted = successor != nil
            if let successor { self.server.halt(for: successor) }
            if let newest = self.server.generations.newest, newest != stored {
                stored = await self.store(newest) ? newest : stored
            }
            guard let successor else { continue }
            if successor.invites(self.server.nodeID), stored == successor, await self.server.secureFiles() == nil,
                self.server.rejoin()
            {
                return
            }
            if successor.survivor.id == self.server.nodeID {
                self.server.logger.error(
                    """
                    this server is from before its own recovery, and serves nothing any more. If the recovered cluster runs, use \
                    serai operator raft rejoin. If you have gone back from that recovery, stop all nodes, remove DATA/generation on each, and start them
                    """)
                continue
            }
            self.server.logger.error(
                """
                this server is from before \(successor), and serves nothing any more. To join as a new server, run: \
                \(Shell.line("serai operator raft rejoin -data-dir \(path: self.server.settings.dataDirectory)"))
                """)
        }
    }

    private func store(_ newest: Generation) async -> Bool {
        do {
            let isInherited: Bool = !newest.isRecovery && newest == self.server.generations.own
            try await self.server.files.run {
                // In the other order, a crash would leave an heir superseded.
                if isInherited { try self.server.generationFiles.write(newest, to: .log) }
                try self.server.generationFiles.write(newest, to: .newest)
            }
            return true
        } catch {
            self.server.logger.error("a restart will forget \(newest)", metadata: ["reason": "\(error)"])
            return false
        }
    }
}
