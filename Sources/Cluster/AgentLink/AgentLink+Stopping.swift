import ClusterAPI
import Protocol
import Synchronization
import Transport
import Units

// An agent that stops has last reports for its servers, and may leave. Without servers, each of these would wait for its timeout.
extension AgentLink {
    /// Renews the lease a last time, so that a restart has all of its time. If no server does that soon, all calls fail from now
    /// on, also those that wait.
    /// - Parameter timeLimit: how long to try. Nil for as short as is safe.
    /// - Returns: nil if a server works, or else why none does.
    public func prepareToStop(timeLimit: Nanoseconds? = nil) async -> ClusterError? {
        let (connections, core): (Connections?, LinkCore) = self.state.withLock { ($0.connections, $0.core) }
        let time: Nanoseconds = timeLimit ?? (core.isAway ? .milliseconds(500) : LinkCore.leaseTimeout)
        if let connections, await self.findsServer(core, connections, within: time) { return nil }
        self.state.withLock { $0.hasGivenUp = true }
        self.wakeCalls()
        for address in connections?.pool.addresses ?? [] { connections?.pool.close(address) }
        return core.withoutServer
    }

    private func findsServer(_ core: LinkCore, _ connections: Connections, within time: Nanoseconds) async -> Bool {
        await withTaskGroup(of: Bool.self) { group in
            group.addTask {
                try? await Task.sleep(nanoseconds: time.rawValue)
                return false
            }
            for address in Set(core.candidates.addresses + [core.server].compactMap { $0 }) {
                group.addTask {
                    // The server in use has a head start, and usually nobody else is asked.
                    var isDue: Bool = core.server == nil || core.server == address
                    while !Task.isCancelled {
                        if isDue,
                            case .success(let answer) = await self.askLease(of: address, isFirst: false, connections),
                            answer.error.isEmpty
                        {
                            return true
                        }
                        isDue = true
                        try? await Task.sleep(nanoseconds: 200_000_000)
                    }
                    return false
                }
            }
            defer { group.cancelAll() }
            return await group.next() ?? false
        }
    }
}
