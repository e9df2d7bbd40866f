import NIOCore
import Units

/// Decides which request follows a redirect, by the rules of Go's client:
///
/// - After 301, 302 and 303, the next request is a GET without a body; HEAD stays HEAD. After 307 and 308, the same
///   request is repeated.
/// - A response without Location is final.
/// - Credentials and cookies are sent only to the first host and its subdomains. After any other host, they are no longer sent.
/// - The caller's Host header is kept while the redirects are relative.
/// - A redirect may lead from https to http, but then there is no Referer.
/// - There are at most ten requests.
struct RedirectTrail {
    private static let longest = 10
    private static let sensitive = ["Authorization", "Www-Authenticate", "Cookie", "Cookie2", "Proxy-Authorization"]

    /// Nil for a Unix socket.
    private let first: String?
    private var isStripped = false
    private var requests = 1
    private let ownReferer: Bool

    init(_ request: WebRequest) {
        self.first = request.url.host?.asciiLowercased
        self.ownReferer = request.headers.contains(name: "Referer")
    }

    /// Nil when the response is final.
    mutating func next(after response: WebResponse, to request: WebRequest) throws(WebError) -> WebRequest? {
        guard [301, 302, 303, 307, 308].contains(response.status.code),
            let location = response.headers.first(name: "Location"), !location.isEmpty
        else { return nil }
        if self.requests >= Self.longest { throw .redirected(Self.longest) }
        self.requests += 1
        var next = request
        next.url = try request.url.resolving(location)
        if response.status.code < 304 {
            if request.method != "HEAD" { next.method = "GET" }
            next.body = ByteBuffer()
            for name in ["Content-Type", "Content-Encoding", "Content-Language", "Content-Location"] {
                next.headers.remove(name: name)
            }
        }
        if WebURL.isAbsolute(location) { next.headers.remove(name: "Host") }
        if !self.isAtHome(next.url.host?.asciiLowercased) { self.isStripped = true }
        if self.isStripped { for name in Self.sensitive { next.headers.remove(name: name) } }
        self.refer(&next, from: request.url)
        return next
    }

    private func refer(_ next: inout WebRequest, from page: WebURL) {
        if self.ownReferer { return }
        next.headers.remove(name: "Referer")
        guard page.host != nil, page.scheme == .http || next.url.scheme == .https else { return }
        next.headers.add(name: "Referer", value: "\(page.scheme.rawValue)://\(page.authority)\(page.target)")
    }

    /// True for the first host and its subdomains.
    private func isAtHome(_ host: String?) -> Bool {
        guard let host, let first = self.first else { return host == self.first }
        return host == first || !host.contains(":") && host.hasSuffix("." + first)
    }
}
