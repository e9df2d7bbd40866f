import Authentication
import ClusterAPI
import Units

/// The leader removes tokens that have expired.
struct ExpiredTokenRemover<Ports: JobPorts>: RepeatedJob {
    let server: Ports
    var tokens: ExpiredTokens = .init()
    var pause: Nanoseconds? { .seconds(30) }

    /// Writes one command after the other, so that the leader can do other work in between. The rest has time until the next
    /// round.
    mutating func work() async throws {
        // The tokens hold on to the state of the last round.
        if !self.server.isLeader { self.tokens = ExpiredTokens() }
        for _ in 0..<1000 {
            guard self.server.isLeader, try await self.removeSome() else { return }
        }
    }

    /// - Returns: false if nothing is left.
    private mutating func removeSome() async throws -> Bool {
        guard let registry = self.server.currentView?.registry,
            let command = self.tokens.removal(from: registry, at: self.server.wallTime)
        else {
            return false
        }
        // A token that only seems to have expired works again when the clock is set right.
        if await self.server.compareClocks().doubtsOwn { return false }
        try await self.server.write(command)
        return true
    }
}
