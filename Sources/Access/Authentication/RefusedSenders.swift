import ClusterAPI
import Units

/// The clients that keep sending unknown tokens, for `serai doctor`.
public struct RefusedSenders {
    private struct Key: Hashable {
        var agent: String
        var address: String
    }

    /// A person who mistypes a token does it less often.
    private static let fewest: Int = 5
    /// After this time without a refusal, a client is forgotten.
    private static let memory: Nanoseconds = .seconds(10)
    private static let mostClients: Int = 64

    private var refusals: [Key: (count: Int, last: Instant)] = [:]

    public init() {}

    public mutating func note(_ sender: TokenSender, at now: Instant) {
        if sender.address.isEmpty { return }
        let key: Key = .init(agent: sender.agent, address: String(sender.address.prefix(64)))
        self.refusals = self.refusals.filter { now.since($0.value.last) < Self.memory }
        guard self.refusals[key] != nil || self.refusals.count < Self.mostClients else { return }
        self.refusals[key] = ((self.refusals[key]?.count ?? 0) + 1, now)
    }

    /// The refused senders, in the order of their addresses.
    public func all(at now: Instant) -> [(sender: TokenSender, count: Int)] {
        self.refusals.filter { $0.value.count >= Self.fewest && now.since($0.value.last) < Self.memory }
            .sorted { $0.key.address < $1.key.address }
            .map { (TokenSender(address: $0.key.address, agent: $0.key.agent), $0.value.count) }
    }
}
