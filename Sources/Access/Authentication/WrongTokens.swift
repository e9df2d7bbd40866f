import ClusterAPI
import Units

/// Counts the unknown tokens of each address. It never sees a valid token, so it can't lock out anybody.
public struct WrongTokens {
    /// This many unknown tokens at once are answered normally, and then one more in each pause.
    public static let most: UInt64 = 100
    public static let pause = Nanoseconds.seconds(1)

    private struct Source: Hashable {
        /// Clients of different agents can have the same private address.
        var agent: String
        /// An IPv4 address, or the first 8 bytes of an IPv6 address, because one client usually has all that follow.
        var network: [UInt8]

        init?(_ sender: TokenSender) {
            guard let bytes = IPAddress(sender.address)?.bytes else { return nil }
            // A dual-stack socket shows IPv4 addresses in IPv6 form.
            let isMapped = bytes.starts(with: Array(repeating: 0, count: 10) + [0xFF, 0xFF])
            self.agent = sender.agent
            self.network = Array(isMapped ? bytes.suffix(4) : bytes.prefix(8))
        }
    }

    /// When each source may again send `most` unknown tokens at once. A time in the past means the same as no entry.
    private var free: RecentTable<Source, Instant>
    public private(set) var recent: RefusedSenders = .init()

    public init(limit: Int = 8_192) { self.free = RecentTable(limit: limit) }

    /// An unknown token has arrived.
    /// - Returns: true if its sender has sent too many.
    public mutating func note(_ sender: TokenSender, at now: Instant) -> Bool {
        guard let source = Source(sender) else { return false }
        self.recent.note(sender, at: now)
        let free = max(self.free[source] ?? now, now)
        if free.since(now).rawValue > Self.pause.rawValue * (Self.most - 1) { return true }
        self.free[source] = free + Self.pause
        return false
    }
}
