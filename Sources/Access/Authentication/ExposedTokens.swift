import Units

/// Remembers which machines have sent a token unencrypted, so that the log names each only once an hour.
public struct ExposedTokens: Sendable {
    private var named: [String: Instant] = [:]

    public static let interval = Nanoseconds.seconds(3600)
    /// While so many machines have been named within an hour, further ones are not.
    public static let addressesMax = 256

    public init() {}

    public mutating func isNews(_ address: String, now: Instant) -> Bool {
        if let last = self.named[address], now.since(last) < Self.interval { return false }
        if self.named.count >= Self.addressesMax {
            self.named = self.named.filter { now.since($0.value) < Self.interval }
            if self.named.count >= Self.addressesMax { return false }
        }
        self.named[address] = now
        return true
    }
}
