import ClusterAPI
import Registry
import Units

/// Raises the level of a cluster with old data to the base level.
struct LevelRaiser: RepeatedJob {
    let server: Server

    func work() async {
        guard self.server.isLeader, let view = self.server.currentView,
            view.reading({ $0.featureLevel }) < Registry.baseLevel
        else { return }
        _ = await self.server.raiseFeatureLevel(to: Registry.baseLevel, within: .seconds(5))
    }
}
