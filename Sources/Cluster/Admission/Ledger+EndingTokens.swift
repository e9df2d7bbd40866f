import Certificates
import Registry

// Finds the join tokens that a machine template may still need after their end.
extension Ledger {
    /// The valid tokens near their end with which any number of nodes may join, and some have. The first to end is first.
    ///
    /// A token is left out if another one has replaced it. That one has the same role and ends later, and it was made or used
    /// after the last join with the former.
    public func endingTokens(now: UnixSeconds) -> [JoinTerms] {
        let cutoff: UInt64? = self.cutoff
        let valid: [JoinTerms] = self.all(KnownToken.self).map(\.terms).filter { terms in
            guard terms.node == nil, !terms.isForOneUse, terms.expiry > now.rawValue else { return false }
            return terms.pin == (self.pin ?? terms.pin) && self.revocation(of: terms.id, cutoff: cutoff) == nil
        }
        let ending: [JoinTerms] = valid.filter { terms in
            guard terms.isNearItsEnd(now: now), let joined = self.lastJoin(with: terms) else { return false }
            return !valid.contains { other in
                guard other.role == terms.role, other.expiry > terms.expiry else { return false }
                let recorded: UInt64 = self.document(KnownToken.self, other.id)?.modifyIndex ?? 0
                return (self.lastJoin(with: other) ?? recorded) > joined
            }
        }
        return ending.sorted { $0.expiry < $1.expiry }
    }

    /// The index of the newest record of a join with this token.
    private func lastJoin(with terms: JoinTerms) -> UInt64? {
        self.registry.documents(Join.kind, withPrefix: "\(terms.id)/").map(\.modifyIndex).max()
    }
}

extension JoinTerms {
    /// True in the last third of the token's life, but for at most 30 days.
    fileprivate func isNearItsEnd(now: UnixSeconds) -> Bool {
        // Tokens of versions up to 0.3.0 don't say when they were made.
        let usual: Int64 = self.role == .server ? JoinToken.serverLifetime : JoinToken.agentLifetime
        let made: Int64? = JoinToken.timeOfMaking(inID: self.id).map { Int64(clamping: $0 / 1000) }
        let lifetime: Int64 = made.map { self.expiry - $0 } ?? usual
        return self.expiry - now.rawValue <= min(lifetime / 3, 30 * UnixSeconds.day)
    }
}
