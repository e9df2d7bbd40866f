import Units

/// Where proxies send the traces of requests, by the protocol of OpenTelemetry.
public struct Tracing: Sendable, Equatable {
    public var host: String
    public var port: Int
    /// How many requests are traced if the caller has not decided it.
    public var percent: Double

    private static let address = "opentelemetry_address"
    private static let share = "opentelemetry_percent"

    /// Reads `Config` of the `proxy-defaults`. Nil if it names no collector.
    init?(_ config: EntryFields) {
        let text = config.text(Self.address)
        guard let colon = text.lastIndex(of: ":"), let port = Int(text[text.index(after: colon)...]),
            (1...65_535).contains(port)
        else { return nil }
        let host = text[..<colon]
        self.host = String(host.hasPrefix("[") && host.hasSuffix("]") ? host.dropFirst().dropLast() : host)
        self.port = port
        let share = config.decimal(Self.share)
        self.percent = config.has(Self.share) && (0...100).contains(share) ? share : 100
    }

    fileprivate static let fields = (address: Self.address, share: Self.share)
}

extension EntryChecks {
    mutating func tracing(_ config: EntryFields, at path: String) {
        let fields = Tracing.fields
        if config.has(fields.address) {
            let tracing = Tracing(config)
            self.demand(
                tracing.map { Self.isHost($0.host) || IPAddress($0.host) != nil } ?? false, path + fields.address,
                "must be a host with a port, such as \"collector.example.com:4317\"")
        }
        self.demand(
            (0...100).contains(config.decimal(fields.share)), path + fields.share, "must be a percentage")
    }
}
