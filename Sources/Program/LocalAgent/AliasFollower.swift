import ClusterAPI
import HealthChecks
import Protocol
import Registry
import Synchronization
import Threads
import Units

/// Follows the health of another node, or of a service on it, in the catalog.
final class AliasFollower: RunningCheck {
    typealias Sink = @Sendable (HealthStatus, String) async -> Void

    private let node: FollowedNode
    private let target: AliasTarget
    private let own: (node: String, check: String)
    private let pause: Nanoseconds
    private let sink: Sink
    private let task = Mutex<Task<Void, Never>?>(nil)

    /// How many failures in a row are not reported. The first may just be a change of leader.
    private static let silentFailures = 1
    private static let backoff: Backoff = .init(from: .seconds(1), to: .seconds(48))

    /// - Parameters:
    ///   - own: the alias check itself. It must be ignored, or it would repeat itself.
    ///   - pause: the minimum time between two reads of the catalog.
    init(
        target: AliasTarget, own: (node: String, check: String), cluster: any NodeAPI, pause: Nanoseconds,
        sink: @escaping Sink
    ) {
        self.node = FollowedNode(name: target.node, cluster: cluster)
        self.target = target
        self.own = own
        self.pause = pause
        self.sink = sink
    }

    deinit { self.stop() }

    func start() {
        // The task must not keep a reference to the follower, because the follower's end ends the task.
        let (node, target, own, pause, sink) = (self.node, self.target, self.own, self.pause, self.sink)
        let task = Task { await AliasFollower.run(node, target, own, pause, sink) }
        self.task.withLock { $0 = task }
    }

    func stop() { self.task.withLock { $0 }?.cancel() }

    private static func run(
        _ node: FollowedNode, _ target: AliasTarget, _ own: (node: String, check: String), _ pause: Nanoseconds,
        _ sink: Sink
    ) async {
        var seen: LogIndex?
        var failures = 0
        while !Task.isCancelled {
            var wait = pause
            do throws(ClusterError) {
                let found = try await node.health(after: seen)
                failures = 0
                seen = found.index
                let checks = found.checks.filter { $0.node != own.node || ByteKey($0.id) != ByteKey(own.check) }
                let (status, output) = target.verdict(of: checks) { found.services.contains(ByteKey(target.service)) }
                if Task.isCancelled { return }
                await sink(status, output)
            } catch {
                if Task.isCancelled { return }
                failures += 1
                // Read the catalog again at once, in case something has changed in the meantime.
                seen = nil
                if failures > self.silentFailures {
                    await sink(.critical, "Failure checking aliased node or service: \(error)")
                }
                wait = max(pause, self.backoff.pause(after: failures))
            }
            do { try await Task.sleep(nanoseconds: wait.rawValue) } catch { return }
        }
    }
}

/// The health of one node in the catalog.
private struct FollowedNode: Sendable {
    struct Health: Sendable {
        /// The state's applied index.
        var index: LogIndex
        var checks: [LogCheck]
        /// The ids of the node's services, and "" if the node exists.
        var services: Set<ByteKey>
    }

    let name: String
    let cluster: any NodeAPI

    /// The wait is short enough to notice soon when no server confirms the state anymore.
    private static let longestWait = Nanoseconds.seconds(20)
    /// This is longer than a client agent's server takes to confirm an unchanged state.
    private static let longestSilence = Nanoseconds.seconds(60)

    /// Returns at once if `index` is nil. Otherwise it returns when something may have changed since, or after a while.
    func health(after index: LogIndex?) async throws(ClusterError) -> Health {
        let topic = ViewTopic.node(named: self.name)
        if let index { try await self.cluster.waitForChange(of: topic, after: index, timeout: Self.longestWait) }
        let found = try await self.cluster.view(of: topic, timeout: .seconds(10))
        // The node's current health is unknown.
        if found.unconfirmed > Self.longestSilence { throw .noServers }
        let registry = found.view.registry
        return Health(
            index: registry.appliedIndex, checks: registry.checks(onNode: self.name).value.map(\.message),
            services: Set(
                registry.nodeServices(self.name).value.map { $0.services.map { ByteKey($0.id) } + [ByteKey("")] } ?? [])
        )
    }
}
