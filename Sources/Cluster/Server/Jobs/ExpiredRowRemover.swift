import ClusterAPI
import Protocol
import Registry
import Units

/// Each log entry removes a few expired tombstones and lock delays. Transactions can make them faster than that, and an idle
/// cluster has no entries. So the leader writes entries without effect while many rows are overdue.
struct ExpiredRowRemover<Ports: JobPorts>: RepeatedJob {
    let server: Ports
    /// The newest time in the log, and when this job first saw it. The log's clock runs on from there.
    var seen: (logTime: UInt64, at: Instant) = (0, .start)
    var pause: Nanoseconds? { .seconds(5) }

    mutating func work() async throws {
        while !Task.isCancelled, self.server.isLeader, case let count = self.entriesNeeded(), count > 0 {
            if let failure = await self.write(count) { throw failure }
        }
    }

    private mutating func entriesNeeded() -> Int {
        guard let registry = self.server.currentView?.registry else { return 0 }
        let now: Instant = self.server.surroundings.now()
        if registry.newestWallTime != self.seen.logTime { self.seen = (registry.newestWallTime, now) }
        return registry.entriesToTidy(at: self.seen.logTime &+ now.since(self.seen.at).rawValue)
    }

    /// - Returns: why a write has failed.
    private func write(_ count: Int) async -> ClusterError? {
        await withTaskGroup(of: ClusterError?.self) { [server = self.server] group in
            for _ in 0..<count {
                group.addTask {
                    var command: LogCommand = .init()
                    command.sessionDestroy = LogSessionDestroy()
                    do throws(ClusterError) {
                        _ = try await server.propose(command, identity: "leader", timeout: .seconds(10))
                        return nil
                    } catch {
                        return error
                    }
                }
            }
            return await group.reduce(nil) { $0 ?? $1 }
        }
    }
}
