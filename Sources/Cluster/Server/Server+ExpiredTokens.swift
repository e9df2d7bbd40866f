import Authentication
import ClusterAPI
import Synchronization
import Units

extension Server {
    /// Runs until cancelled.
    func removeExpiredTokens() async {
        var tokens = ExpiredTokens()
        while !Task.isCancelled {
            do { try await Task.sleep(nanoseconds: 30_000_000_000) } catch { return }
            // One command after the other, so that the leader can do other work in between. The rest has time until the next
            // round.
            for _ in 0..<1000 {
                guard self.isLeader, await self.removeSome(&tokens) else { break }
            }
        }
    }

    /// - Returns: false if nothing is left, or if the removal failed. The next round repeats it.
    private func removeSome(_ tokens: inout ExpiredTokens) async -> Bool {
        let registry = self.loop.published.withLock { $0.registry }
        guard let command = tokens.removal(from: registry, at: SystemClock.wallTime()) else { return false }
        // A token that only seems to have expired works again when the clock is set right.
        if await self.compareClocks().doubtsOwn { return false }
        let result = try? await self.propose(command, identity: self.identity.nodeName, timeout: .seconds(10))
        return result != nil
    }
}
