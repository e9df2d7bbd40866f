import Sockets
import Units

/// The address of a page: where to connect and what to request.
///
/// `URLComponents` escapes a part twice if it has both an escape and a character such as `[` or `|`: `?x[]=1&y=%2F` asks for
/// `y=%252F`. It changed the query or the password of 4 of 30 sample URLs in this way, so a check would request another page.
public struct WebURL: Sendable, Equatable {
    public enum Scheme: String, Sendable {
        case http
        case https
    }

    public enum Place: Sendable, Equatable {
        /// The host has no brackets. The port is nil when the URL has none.
        case host(String, port: Int?)
        case socket(path: String)
    }

    public var scheme: Scheme
    /// `name:password` before the host, as it was written.
    public var user: String?
    public var place: Place
    /// Path and query as they are sent: never empty, without blanks, control characters or non-ASCII characters.
    public var target: String

    /// Parses `http://…`, `https://…` and `http+unix://PATH/…`. The path of the socket must be percent-encoded. A port
    /// without a host means this machine.
    public init(_ text: String) throws(WebError) {
        let (scheme, rest) = Self.scheme(of: text[...]) ?? ("", text[...])
        guard let known = Scheme(rawValue: scheme == "http+unix" ? "http" : scheme) else {
            throw .unsendable("unsupported protocol scheme " + quoted(scheme))
        }
        guard rest.utf8.starts(with: "//".utf8) else { throw .unsendable("http: no Host in request URL") }
        let tail = rest.utf8.dropFirst(2)
        let end = tail.firstIndex { "/?#".utf8.contains($0) } ?? tail.endIndex
        var authority = Substring(tail[..<end])
        self.scheme = known
        if let at = authority.utf8.lastIndex(of: UInt8(ascii: "@")) {
            self.user = String(authority[..<at])
            authority = authority[authority.utf8.index(after: at)...]
        }
        let place = scheme == "http+unix" ? .socket(path: PercentEncoding.decoded(authority)) : try Self.host(authority)
        self.place = place
        self.target = Self.target(of: Substring(tail[end...]))
    }

    /// The URL without user name and password, for display. It works for invalid URLs, too.
    public static func withoutUser(_ url: String) -> String {
        guard let scheme = url.firstRange(of: "://") else { return url }
        let rest = url[scheme.upperBound...]
        let authority = rest.utf8.prefix { !"/?#".utf8.contains($0) }
        guard let at = authority.lastIndex(of: UInt8(ascii: "@")) else { return url }
        return String(url[..<scheme.upperBound] + rest[rest.utf8.index(after: at)...])
    }

    /// Host and port as in the Host header.
    public var authority: String {
        switch self.place {
        case .socket: "localhost"
        case .host(let host, let port):
            // A zone id is meaningful only on this machine (RFC 6874 §4).
            (host.utf8.contains(UInt8(ascii: ":")) ? "[\(host.prefix { $0 != "%" })]" : host)
                + (port.map { ":\($0)" } ?? "")
        }
    }

    /// The address to connect to, with the scheme's default port if the URL has none.
    public var address: String {
        if case .host(_, port: nil) = self.place { return "\(self.authority):\(self.port)" }
        return self.authority
    }

    var port: Int {
        if case .host(_, let port?) = self.place { return port }
        return self.scheme == .https ? 443 : 80
    }

    /// The host name or IP address; nil for a Unix socket.
    public var host: String? {
        if case .host(let host, _) = self.place { return host }
        return nil
    }

    // MARK: - Parts

    /// The scheme in lower case and the text after its colon; nil when the text does not begin with a scheme.
    private static func scheme(of text: Substring) -> (String, Substring)? {
        guard let colon = text.utf8.firstIndex(of: UInt8(ascii: ":")), let first = text.utf8.first,
            (0x61...0x7A).contains(first | 0x20)
        else { return nil }
        let name = text[..<colon]
        let isName = name.utf8.allSatisfy {
            (0x30...0x39).contains($0) || (0x61...0x7A).contains($0 | 0x20) || "+-.".utf8.contains($0)
        }
        return isName ? (String(name).asciiLowercased, text[text.utf8.index(after: colon)...]) : nil
    }

    private static func host(_ authority: Substring) throws(WebError) -> Place {
        var host = authority
        var port = Substring()
        if authority.utf8.first == UInt8(ascii: "["), let close = authority.utf8.firstIndex(of: UInt8(ascii: "]")) {
            host = authority[..<close].dropFirst()
            port = authority[authority.utf8.index(after: close)...]
        } else if let colon = authority.utf8.firstIndex(of: UInt8(ascii: ":")) {
            host = authority[..<colon]
            port = authority[colon...]
        }
        if host.isEmpty, port.isEmpty { throw .unsendable("http: no Host in request URL") }
        let name = PercentEncoding.decoded(host)
        guard name.utf8.allSatisfy({ $0 > 0x20 && $0 != 0x7F }) else {
            throw .unsendable("invalid character in host name " + quoted(name))
        }
        var number: Int?
        if port.utf8.count > 1 || !port.isEmpty && port.utf8.first != UInt8(ascii: ":") {
            guard port.utf8.first == UInt8(ascii: ":"), let value = decimal(port.utf8.dropFirst()), value <= 65_535
            else {
                throw .unsendable("invalid port \(quoted(port)) after host")
            }
            number = value
        }
        return .host(name.isEmpty ? "localhost" : InternationalName.ascii(name), port: number)
    }

    /// Percent-encodes all characters that a URL must not contain. Existing escapes stay unchanged.
    private static func target(of rest: Substring) -> String {
        let digits = Array("0123456789ABCDEF".utf8)
        var target: [UInt8] = rest.utf8.first == UInt8(ascii: "/") ? [] : [UInt8(ascii: "/")]
        var isPath: Bool = true
        for byte in rest.utf8.prefix(while: { $0 != UInt8(ascii: "#") }) {
            // Consul sends a query as it is written.
            isPath = isPath && byte != UInt8(ascii: "?")
            if byte <= 0x20 || byte >= 0x7F || isPath && "\"<>\\^`{|}".utf8.contains(byte) {
                target += [UInt8(ascii: "%"), digits[Int(byte >> 4)], digits[Int(byte & 15)]]
            } else {
                target.append(byte)
            }
        }
        return String(decoding: target, as: UTF8.self)
    }
}

// MARK: - References

extension WebURL {
    /// True when the reference has a scheme.
    static func isAbsolute(_ reference: String) -> Bool { self.scheme(of: reference[...]) != nil }

    /// The URL that `reference` means on this page (RFC 3986 §5.2).
    func resolving(_ reference: String) throws(WebError) -> WebURL {
        if Self.isAbsolute(reference) { return try WebURL(reference) }
        if reference.utf8.starts(with: "//".utf8) { return try WebURL(self.scheme.rawValue + ":" + reference) }
        var url = self
        let path = self.target.utf8.prefix { $0 != UInt8(ascii: "?") }
        switch reference.utf8.first {
        case nil, UInt8(ascii: "#"): break
        case UInt8(ascii: "?"): url.target = Self.target(of: Substring(path) + reference)
        case UInt8(ascii: "/"): url.target = Self.withoutDots(Self.target(of: reference[...]))
        default:
            let folder = path.lastIndex(of: UInt8(ascii: "/")).map { path[...$0] } ?? path
            url.target = Self.withoutDots(Self.target(of: Substring(folder) + reference))
        }
        return url
    }

    /// Changes `/a/./b/../c` to `/a/c` (RFC 3986 §5.2.4).
    private static func withoutDots(_ target: String) -> String {
        let path = target.utf8.prefix { $0 != UInt8(ascii: "?") }
        let query = target.utf8[path.endIndex...]
        var parts: [Substring] = []
        let all = path.dropFirst().split(separator: UInt8(ascii: "/"), omittingEmptySubsequences: false)
        for (place, part) in all.enumerated() {
            let isLast = place == all.count - 1
            switch Substring(part) {
            case "..":
                _ = parts.popLast()
                if isLast { parts.append("") }
            case ".": if isLast { parts.append("") }
            case let name: parts.append(name)
            }
        }
        return "/" + parts.joined(separator: "/") + String(Substring(query))
    }
}
