import Logging
import NIOCore
import NIOHTTP1
import Units

/// The log entry for a request at level debug, in Consul's wording. It is created only if that level is active.
struct RequestLogEntry {
    private let method: String
    private let target: String
    private let client: String
    private let began = NIODeadline.now()

    init(_ head: HTTPRequestHead, from address: SocketAddress?, routes: RouteTable) {
        self.method = head.method.rawValue
        self.target = Self.withoutSecrets(head.uri, routes)
        self.client = address.map { "\($0.clientText):\($0.port ?? 0)" } ?? ""
    }

    /// Nil if the text lacks the mark. Compares bytes, because an accent after the mark would make it another letter.
    private static func hiding(after mark: String, in text: Substring) -> Substring? {
        text.utf8.firstRange(of: mark.utf8).map { Substring(text.utf8[..<$0.upperBound]) + "<hidden>" }
    }

    func log(_ status: Int, to logger: Logger) {
        let time = Nanoseconds(UInt64(max(0, (NIODeadline.now() - self.began).nanoseconds)))
        logger.debug(
            "Request finished",
            metadata: [
                "method": "\(self.method)", "url": "\(self.target)", "from": "\(self.client)",
                "latency": "\(GoDuration.format(time))", "status": "\(status)",
            ])
    }

    private static func withoutSecrets(_ target: String, _ routes: RouteTable) -> String {
        // Identity providers send browsers back to the web interface with a code for one login.
        if let shown = self.hiding(after: "/oidc/callback?", in: target[...]) { return String(shown) }
        let parts = target.split(separator: "?", maxSplits: 1, omittingEmptySubsequences: false)
        let path = Array(PercentEncoding.decoded(parts[0]).utf8)
        let shown = routes.secretStart(in: path).map { String(decoding: path[..<$0], as: UTF8.self) + "<hidden>" }
        let query = parts.dropFirst().first?.split(separator: "&", omittingEmptySubsequences: false).map { part in
            let name = part.prefix { $0 != "=" }
            if PercentEncoding.decoded(name).lowercased().hasSuffix("token") { return name + "=<hidden>" }
            return self.hiding(after: "token=", in: part) ?? part
        }
        return (shown ?? String(parts[0])) + (query.map { "?" + $0.joined(separator: "&") } ?? "")
    }
}
