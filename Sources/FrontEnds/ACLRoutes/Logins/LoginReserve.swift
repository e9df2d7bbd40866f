import AccessPolicy
import Threads

/// Tokens beyond the `MaxTokens` of a method, so that one identity can't stop the logins of all others.
///
/// Only methods whose tokens expire and have names get one. Identities share it by those names, which come from proven claims.
struct LoginReserve {
    private struct Share {
        let quota: Quota
        /// Each ends with its token. Times are in nanoseconds since 1970.
        var taken: [(end: UInt64, reservation: Quota.Reservation)] = []
    }

    private struct Key: Hashable {
        let method: UInt64
        let size: Int
    }

    /// One identity gets half of it, and a second greedy one a quarter.
    private static let smallest: Int = 64
    private var shares: [Key: Share] = [:]

    static func exists(for method: AuthMethod) -> Bool { method.tokenLife > 0 && !method.tokenNameFormat.isEmpty }

    /// False if this identity has had its share.
    mutating func take(for name: String, of method: AuthMethod, at now: UInt64) -> Bool {
        let key = Key(method: method.createIndex, size: max(method.tokenLimit / 2, Self.smallest))
        let quota: Quota = self.shares[key]?.quota ?? Quota(limit: key.size)
        guard let reservation = quota.reserve(for: Owner(token: name, address: "")) else { return false }
        self.shares[key, default: Share(quota: quota)].taken.append((now + method.tokenLife, reservation))
        return true
    }

    mutating func releaseExpired(at now: UInt64) {
        for key in Array(self.shares.keys) {
            let count: Int = self.shares[key]?.taken.prefix { $0.end <= now }.count ?? 0
            self.shares[key]?.taken.removeFirst(count)
            if self.shares[key]?.taken.isEmpty == true { self.shares[key] = nil }
        }
    }
}
