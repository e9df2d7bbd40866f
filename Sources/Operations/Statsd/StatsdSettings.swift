/// The keys of `telemetry` that say where metrics are sent, and under which names.
public struct StatsdSettings: Sendable, Equatable {
    /// `host:port`. "" for none.
    public var statsd: String = ""
    /// The address of DogStatsD: like `statsd`, or `unix://PATH`.
    public var dogstatsd: String = ""
    /// `name:value`, for each metric of DogStatsD.
    public var tags: [String] = []
    /// The prefix replaces `consul` in the names.
    public var prefix: String = "consul"
    /// False to put the host's name into the names of statsd's gauges.
    public var omitsHostName: Bool = false
    /// The beginnings of names, each after `+` to allow or `-` to block.
    public var filters: [String] = []
    public var allowsByDefault: Bool = true

    public init() {}

    /// The longest filter that fits decides.
    func allows(_ name: String) -> Bool {
        let fitting: [String] = self.filters.filter {
            ($0.hasPrefix("+") || $0.hasPrefix("-")) && name.hasPrefix($0.dropFirst())
        }
        // Of two filters with the same beginning, the one that blocks counts.
        return fitting.max { ($0.count, $0) < ($1.count, $1) }?.hasPrefix("+") ?? self.allowsByDefault
    }
}
