import AgentConfig
import LocalAgent

/// One part of a server or client agent. It gets all that it needs through `init`, and does nothing before `start`.
/// `NodeAssembly.swift` has the list of all parts.
protocol NodePart: Sendable {
    /// Returns when the parts after this one may start.
    func start() async throws
    /// Checks a new configuration, and reads the files that it names. This call may block, and must change nothing.
    /// - Returns: the step that applies the configuration. It runs only if no part has refused.
    func prepareReload(to new: AgentConfiguration) throws -> ReloadStep?
    func metrics() async -> [Metric]
    /// Each stage is called once, also if the part has not started.
    func stop(_ stage: StopStage) async
}

extension NodePart {
    func start() {}
    func prepareReload(to new: AgentConfiguration) -> ReloadStep? { nil }
    func metrics() -> [Metric] { [] }
    func stop(_ stage: StopStage) {}
}

typealias ReloadStep = @Sendable () async -> Void

/// The stages in which a node stops. In each, the last part comes first.
enum StopStage: Sendable {
    /// The node ends its own work. It is still a member, and serves requests.
    case work
    /// The node has left the cluster or handed over its leadership. Now it stops serving requests.
    case serving
    /// The server or the link has stopped. So no request to the cluster is pending, and waiting for a task is quick even
    /// without a quorum.
    case resources
}

extension [any NodePart] {
    func start() async throws {
        for part in self { try await part.start() }
    }

    func metrics() async -> [Metric] {
        var metrics: [Metric] = []
        for part in self { metrics += await part.metrics() }
        return metrics
    }

    func stop(_ stage: StopStage) async {
        for part in self.reversed() { await part.stop(stage) }
    }
}

/// A part that is only a task. The stop cancels the task, and does not wait for it.
struct Job: NodePart {
    private let end: StopStage
    private let work: @Sendable () async -> Void
    private let task: BackgroundTask = .init()

    init(until end: StopStage = .work, _ work: @escaping @Sendable () async -> Void) {
        self.end = end
        self.work = work
    }

    func start() { self.task.start(self.work) }

    func stop(_ stage: StopStage) {
        if stage == self.end { self.task.cancel() }
    }
}
