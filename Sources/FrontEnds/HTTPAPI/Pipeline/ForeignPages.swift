import AccessPolicy
import ClusterAPI
import Units

// A browser lets every web page send requests to every address, and a page can choose where its own name points. So a page from
// elsewhere could use this API with the rights of whoever looks at it. Such a write has an `Origin`, which programs don't send.
// Such a read has only the page's name in `Host`. A page can't pass for this agent over HTTPS, and it knows no token.

extension HTTPAPI {
    /// Refuses to show the web interface under a foreign name.
    public func refuseForeignName(_ request: APIRequest) throws(APIError) {
        if !self.isOwn(request.host) { throw .foreignName(request.host) }
    }

    /// Refuses a read that a foreign web page may have sent. At loopback, programs need no public name. Elsewhere, its headers
    /// tell a browser from a program.
    /// - Returns: false if a server must be asked who the caller is.
    func checkHost(ofRead request: APIRequest) throws(APIError) -> Bool {
        let headers: RequestHeaders = request.received.headers
        // Nearly all requests name an address, or a name without a dot such as localhost.
        guard headers.host.utf8.contains(UInt8(ascii: ".")),
            !headers.host.utf8.allSatisfy({ $0 >= UInt8(ascii: ".") && $0 <= UInt8(ascii: ":") }),
            request.method.isRead, !request.isFromAgent, !request.client.isEncrypted,
            request.client.isAtLoopback || headers.seemsBrowser
        else { return true }
        let name: String = Self.name(in: headers.host)
        // Nobody can register these in the public DNS.
        if !name.contains(".") || [".localhost", ".local", ".internal", ".svc"].contains(where: name.hasSuffix) {
            return true
        }
        if self.isOwn(headers.host) || self.isOpen(to: headers.pageOrigin) { return true }
        // A page can make up a token, and some routes never look at it. The down policy gives an unknown one no `.token`.
        if !request.token.isEmpty, !self.callers.awaitsFirstServer {
            guard let caller = request.identified ?? self.callers.known(request.token) else { return false }
            if caller.kind == .token || caller.kind == .recovery { return true }
        }
        throw .foreignName(headers.host)
    }

    /// Refuses a write that a foreign web page sends.
    func refuseForeignPage(_ request: APIRequest) throws(APIError) {
        let page = request.pageOrigin
        if request.isFromAgent || self.isOpen(to: page) { return }
        if !self.isOwn(request.host) { throw .foreignName(request.host) }
        let authority = page.split(separator: "/", maxSplits: 2).dropFirst().joined()
        if equalsIgnoringCase(authority.utf8, request.host.utf8) { return }
        if self.settings.allowedHosts.contains(Self.name(in: authority)) { return }
        throw APIError(
            403,
            "A web page from \(page) may not change anything here. If it is this agent's web interface, add "
                + "\"\(Self.name(in: authority))\" to http_config.allowed_hosts")
    }

    /// True if the operator has opened the API to this page with the header that browsers ask for.
    private func isOpen(to page: String) -> Bool {
        self.settings.responseHeaders.contains { header in
            equalsIgnoringCase(header.name.utf8, "access-control-allow-origin".utf8)
                && (header.value == "*" || header.value == page)
        }
    }

    /// True for names that nobody outside the cluster can point here. Programs may leave out the header.
    private func isOwn(_ host: String) -> Bool {
        let name = Self.name(in: host)
        if name.isEmpty || name == "localhost" || IPAddress(name) != nil { return true }
        return name == self.cluster.identity.nodeName.asciiLowercased || name.hasSuffix(".\(self.settings.domain)")
            || self.settings.allowedHosts.contains(name)
    }

    /// `Serai.example.com.:8500` → `serai.example.com`, `[::1]:8500` → `::1`
    private static func name(in host: String) -> String {
        if host.hasPrefix("[") { return String(host.dropFirst().prefix { $0 != "]" }) }
        let name = String(host.prefix { $0 != ":" }).asciiLowercased
        return name.hasSuffix(".") ? String(name.dropLast()) : name
    }
}

extension APIError {
    fileprivate static func foreignName(_ host: String) -> APIError {
        APIError(
            403,
            "This agent does not respond as \"\(host)\", because any web page could have made this name point here. If "
                + "the name is yours, add it to http_config.allowed_hosts")
    }
}
