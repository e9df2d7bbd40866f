import Authentication
import ClusterAPI
import Units

/// The leader removes tokens that have expired.
struct ExpiredTokenRemover: RepeatedJob {
    let server: Server
    var tokens: ExpiredTokens = ExpiredTokens()
    var pause: Nanoseconds? { .seconds(30) }

    /// Writes one command after the other, so that the leader can do other work in between. The rest has time until the next
    /// round.
    mutating func work() async {
        // The tokens hold on to the state of the last round.
        if !self.server.isLeader { self.tokens = ExpiredTokens() }
        for _ in 0..<1000 {
            guard self.server.isLeader, await self.removeSome() else { return }
        }
    }

    /// - Returns: false if nothing is left, or if the removal failed. The next round repeats it.
    private mutating func removeSome() async -> Bool {
        guard let command = self.tokens.removal(from: self.server.registry, at: SystemClock.wallTime()) else {
            return false
        }
        // A token that only seems to have expired works again when the clock is set right.
        if await self.server.compareClocks().doubtsOwn { return false }
        let result = try? await self.server.propose(
            command, identity: self.server.identity.nodeName, timeout: .seconds(10))
        return result != nil
    }
}
