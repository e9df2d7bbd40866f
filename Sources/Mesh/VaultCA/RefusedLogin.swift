import ClusterAPI
import JSON
import Units

/// Keeps a wrong secret from locking its AppRole. By default, Vault locks a role after five refusals, and forgets them after 15
/// minutes without a login (developer.hashicorp.com/vault/docs/concepts/user-lockout).
public struct RefusedLogin: Sendable {
    /// The parameters of the last refused logins of one role. Vault counts them together.
    private let refused: [[String: JSONValue]]
    private let complaint: String
    private let count: Int
    /// The refusals that Vault still counts.
    private let recent: Int
    private let time: Instant

    /// The pauses before the same secret is sent again. Three attempts leave one for a mended file or another leader.
    private static let pauses: [Nanoseconds] = [.seconds(5), .seconds(60), Self.memory]
    private static let memory: Nanoseconds = .seconds(16 * 60)

    public init(_ parameters: [String: JSONValue], _ complaint: String, after last: RefusedLogin?, at now: Instant) {
        let earlier: RefusedLogin? = last.flatMap { $0.refused.last?["role_id"] == parameters["role_id"] ? $0 : nil }
        let others: [[String: JSONValue]] = earlier?.refused.filter { $0 != parameters } ?? []
        self.refused = Array(others.suffix(4)) + [parameters]
        (self.complaint, self.time, self.count) = (complaint, now, (earlier?.count ?? 0) + 1)
        self.recent = (earlier.map { now < $0.time + Self.memory ? $0.recent : 0 } ?? 0) + 1
    }

    /// Throws Vault's refusal again while the same parameters must wait, or while one more refusal would lock the role.
    public func demandTurn(for parameters: [String: JSONValue], at now: Instant) throws(ClusterError) {
        let pause: Nanoseconds = Self.pauses[min(self.count, Self.pauses.count) - 1]
        if self.refused.contains(parameters), now < self.time + pause { throw .vault(self.complaint) }
        if self.recent >= 4, self.refused.last?["role_id"] == parameters["role_id"], now < self.time + Self.memory {
            throw .vault(self.complaint)
        }
    }
}
