import ClusterAPI
import Registry
import Units

/// Passes on each new state of a topic.
struct ViewFollower: Sendable {
    let cluster: any NodeAPI
    let topic: ViewTopic

    /// Runs until its task is cancelled.
    /// - Parameters:
    ///   - receive: called with nil once if no state is available. The receiver then continues with what it has.
    ///   - failed: called with each error, and with nil when a state has come again.
    func follow(_ receive: @Sendable (Registry?) async -> Void, failed: @Sendable (ClusterError?) async -> Void) async {
        var isFirst = true
        var hasFailed = false
        while !Task.isCancelled {
            do throws(ClusterError) {
                let seen = try await self.look(receive)
                if hasFailed { await failed(nil) }
                (isFirst, hasFailed) = (false, false)
                try await self.cluster.waitForChange(of: self.topic, after: seen, timeout: .seconds(60))
            } catch {
                if Task.isCancelled { return }
                await failed(error)
                if isFirst { await receive(nil) }
                (isFirst, hasFailed) = (false, true)
                try? await Task.sleep(for: .milliseconds(500))
            }
        }
    }

    func state(within time: Nanoseconds = .seconds(2)) async throws(ClusterError) -> Registry {
        try await self.cluster.view(of: self.topic, timeout: time).view.registry
    }

    /// Releases the state before waiting. Otherwise everything that is replaced in the meantime would stay in memory.
    private func look(_ receive: (Registry?) async -> Void) async throws(ClusterError) -> LogIndex {
        let registry = try await self.state()
        await receive(registry)
        return registry.appliedIndex
    }
}
