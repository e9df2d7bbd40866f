import ClusterAPI
import NodeParts
import Units
import Views

/// Frees the rows of topics that no agent follows, and the differences that all have got.
struct UnusedViewRemover: RepeatedJob {
    let server: Server
    var pause: Nanoseconds? { .seconds(30) }

    func work() async {
        await self.server.viewCache.removeUnused(at: SystemClock.now())
        self.server.watches.releaseSpareRoom()
    }
}
