import AgentConfig
import LocalAgent
import Statsd
import Synchronization

/// Sends the node's metrics to statsd.
final class StatsdPart: NodePart {
    private let sender: StatsdSender
    private let filters: Mutex<[String]>
    private let collect: @Sendable () async -> [Metric]
    private let task = BackgroundTask()

    init(_ node: NodeContext, collect: @escaping @Sendable () async -> [Metric]) {
        let settings: StatsdSettings = node.configuration.telemetry
        self.sender = StatsdSender(settings, hostName: AgentConfiguration.Machine.current.hostName, logger: node.logger)
        self.filters = Mutex(settings.filters)
        self.collect = collect
    }

    func start() { self.task.start { await self.sender.run(filters: { self.filters.withLock { $0 } }, self.collect) } }

    func prepareReload(to new: AgentConfiguration) -> ReloadStep? {
        { self.filters.withLock { $0 = new.telemetry.filters } }
    }

    func stop(_ stage: StopStage) { if stage == .serving { self.task.cancel() } }
}
