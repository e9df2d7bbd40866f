import Units

/// Converts an agent's address to a URL.
public enum Endpoint {
    /// Returns the scheme and authority for an `address` in Consul's forms: `host:port`, `http://…`, `https://…`,
    /// `unix://path`.
    public static func base(of address: String, secure: Bool) throws -> String {
        var text = address
        while text.hasSuffix("/") { text.removeLast() }
        if text.hasPrefix("unix://") {
            return "http+unix://" + PercentEncoding.of(text.dropFirst("unix://".count))
        }
        // When TLS was requested, the token must never be sent without it.
        if secure, text.hasPrefix("http://") { return "https://" + text.dropFirst("http://".count) }
        if text.hasPrefix("http://") || text.hasPrefix("https://") { return text }
        if text.contains("://") {
            throw CommandFailure(
                "Error connecting to agent: Unknown protocol scheme: \(address.prefix { $0 != ":" }) "
                    + "(http, https and unix are known)")
        }
        return (secure ? "https://" : "http://") + text
    }
}
