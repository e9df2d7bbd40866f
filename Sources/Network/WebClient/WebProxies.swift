import FoundationEssentials
import Units

/// Chooses the proxy for a URL from `HTTP_PROXY`, `HTTPS_PROXY` and `NO_PROXY`, by the rules of Go's client. The names may
/// be in small letters. This machine itself is never reached through a proxy.
public struct WebProxies: Sendable {
    /// The proxies, by the scheme of the request. An unusable value fails the requests that need it.
    private var proxies: [WebURL.Scheme: Result<WebURL, WebError>] = [:]
    private var exceptions: [Exception] = []

    /// The proxies in the environment with which the process was started.
    public static let ofProcess = WebProxies(ProcessInfo.processInfo.environment)

    public init(_ variables: [String: String] = [:]) {
        func value(_ name: String) -> String? {
            [name, name.asciiLowercased].compactMap { variables[$0] }.first { !$0.isEmpty }
        }
        for (scheme, name) in [(WebURL.Scheme.http, "HTTP_PROXY"), (.https, "HTTPS_PROXY")] {
            self.proxies[scheme] = value(name).map { Self.proxy($0, name) }
        }
        self.exceptions = (value("NO_PROXY") ?? "").split(separator: ",").compactMap { Exception($0) }
    }

    /// Nil for a direct connection.
    public func proxy(for url: WebURL) throws(WebError) -> WebURL? {
        guard let proxy = self.proxies[url.scheme], let host = url.host?.asciiLowercased else { return nil }
        let address = IPAddress(String(host.prefix { $0 != "%" })).map(plainBytes)
        let isDirect = (Self.thisMachine + self.exceptions).contains { $0.covers(host, address, url.port) }
        return isDirect || host == "localhost" ? nil : try proxy.get()
    }

    private static let thisMachine = ["127.0.0.0/8", "::1"].compactMap { Exception($0[...]) }

    /// The error shows no part of the value, which may contain a password.
    private static func proxy(_ text: String, _ name: String) -> Result<WebURL, WebError> {
        let whole = text.contains("://") ? text : "http://" + text
        // After an unescaped `/`, the beginning of a password would be taken for the port.
        guard let url = try? WebURL(whole), url.host != nil, !WebURL.withoutUser(whole).contains("@") else {
            let form = "http://[USER:PASSWORD@]HOST:PORT or https://…, with signs in the password percent-encoded"
            return .failure(.unsendable("the variable \(name) must have the form \(form)"))
        }
        return .success(url)
    }
}

/// One element of `NO_PROXY`.
private struct Exception: Sendable {
    private enum Hosts {
        case all
        case network([UInt8], bits: Int)
        /// The suffix begins with a dot. `example.com` means this name, too; `.example.com` and `*.example.com` don't.
        case domain(suffix: String, withItself: Bool)
    }

    private var hosts = Hosts.all
    private var port: Int?

    /// Nil for what can't be read. Go ignores that, too.
    init?(_ element: Substring) {
        var host = String(element.filter { !$0.isWhitespace }).asciiLowercased
        if host == "*" { return }
        if let slash = host.firstIndex(of: "/") {
            guard let bytes = IPAddress(String(host[..<slash]))?.bytes,
                let bits = decimal(host[slash...].utf8.dropFirst()), bits <= bytes.count * 8
            else { return nil }
            self.hosts = .network(bytes, bits: bits)
            return
        }
        if IPAddress(host) == nil, !host.hasSuffix("]"), let colon = host.lastIndex(of: ":") {
            guard let port = decimal(host[colon...].utf8.dropFirst()) else { return nil }
            (host, self.port) = (String(host[..<colon]), port)
        }
        if host.hasPrefix("["), host.hasSuffix("]") { host = String(host.dropFirst().dropLast()) }
        if host.isEmpty { return nil }
        if let bytes = IPAddress(host).map(plainBytes) {
            self.hosts = .network(bytes, bits: bytes.count * 8)
            return
        }
        if host.hasPrefix("*.") { host.removeFirst() }
        let isName = !host.hasPrefix(".")
        self.hosts = .domain(suffix: isName ? "." + host : host, withItself: isName)
    }

    /// - Parameter address: nil if the host is a name. Names are not resolved.
    func covers(_ host: String, _ address: [UInt8]?, _ port: Int) -> Bool {
        if let own = self.port, own != port { return false }
        switch self.hosts {
        case .all: return true
        case .network(let bytes, let bits):
            guard let address, address.count == bytes.count else { return false }
            return (0..<bits).allSatisfy { (address[$0 / 8] ^ bytes[$0 / 8]) & (0x80 >> UInt8($0 % 8)) == 0 }
        case .domain(let suffix, let withItself):
            return address == nil && (host.hasSuffix(suffix) || withItself && host == suffix.dropFirst())
        }
    }
}

/// `::ffff:10.0.0.1` is `10.0.0.1` (RFC 4291 §2.5.5.2).
private func plainBytes(_ address: IPAddress) -> [UInt8] {
    let bytes = address.bytes
    return bytes.starts(with: [0, 0, 0, 0, 0, 0, 0, 0, 0, 0, 0xFF, 0xFF]) ? Array(bytes.suffix(4)) : bytes
}
