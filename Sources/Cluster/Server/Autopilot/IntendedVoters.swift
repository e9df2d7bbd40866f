import Registry
import Units

/// The number of voters that the operator wants. A join alone never raises it, because the new server may be a replacement.
///
/// A number that is too low does little harm: a removed server returns by itself. With one that is too high, dead servers keep
/// their votes.
public enum IntendedVoters {
    public static let kind: String = "voters"
    private static let name: String = "intended"
    /// Two voters survive no failure, so autopilot never goes below three.
    public static let minimum: Int = 3
    /// An odd number of voters that stays healthy for this long is no step of a replacement.
    public static let growthTime: Nanoseconds = .seconds(300)

    /// Nil if the number has come with a backup, or is from before a recovery.
    static func stored(in registry: Registry) -> Int? {
        guard let document = registry.document(Self.kind, Self.name).value, document.modifyIndex > registry.restoreIndex
        else { return nil }
        return Int(String(decoding: document.body, as: UTF8.self).prefix { $0 != " " })
    }

    /// The index makes it differ from a restored document with the same number.
    static func document(_ count: Int, in registry: Registry) -> Document {
        Document(kind: Self.kind, name: Self.name, body: Array("\(count) \(registry.restoreIndex)".utf8))
    }

    /// The number that counts from now on.
    /// - Parameters:
    ///   - stored: nil in a new cluster, and after an upgrade, a restore or a recovery.
    ///   - expected: the leader's `bootstrap_expect`.
    public static func next(after stored: Int?, expected: Int, servers: [DeadServers.Candidate]) -> Int {
        let voters: [DeadServers.Candidate] = servers.filter(\.isVoter)
        var count: Int = voters.count
        if let stored {
            let hasGrown: Bool = !count.isMultiple(of: 2) && voters.allSatisfy { $0.isHealthy(for: Self.growthTime) }
            // Autopilot never goes below the stored number. So fewer voters are the work of an operator.
            // Four of five are half of a replacement, and three of five are a smaller cluster.
            if !hasGrown { count = min(stored, count | 1) }
        } else if count.isMultiple(of: 2) {
            count = expected >= Self.minimum && expected <= count ? expected : count - 1
        }
        return max(count, Self.minimum)
    }
}
