import NIOCore
import Units

// Redirects clients whose path is not written like the route, in the same cases as Go's server.
extension HTTPAPI {
    func redirectToCleanPath(_ request: APIRequest) -> APIResponse? {
        if request.has(.keepsPath) { return nil }
        let path = request.cleanPath
        let isClean = path == request.path
        let entry = isClean ? request.received.match.entry : self.routes.entry(for: path)
        if self.routes.lacksSlash(path, entry) { return request.redirection(to: path + [UInt8(ascii: "/")]) }
        return isClean ? nil : request.redirection(to: path)
    }
}

extension APIRequest {
    var cleanPath: [UInt8] {
        self.received.match.entry?.traits.contains(.keepsPath) == true ? self.path : cleanedPath(self.path)
    }

    public func redirection(to path: [UInt8]) -> APIResponse {
        let names = path.split(separator: UInt8(ascii: "/"), omittingEmptySubsequences: false)
        var place = names.map { PercentEncoding.of(String(decoding: $0, as: UTF8.self)) }.joined(separator: "/")
        if let mark = self.target.firstIndex(of: "?") { place += self.target[mark...] }
        var response = APIResponse(status: 301).with("Location", place)
        response.isRouted = false
        guard self.method.isRead else { return response }
        response.body = ByteBuffer(string: "<a href=\"\(escapedForHTML(place))\">Moved Permanently</a>.\n\n")
        return response.with("Content-Type", "text/html; charset=utf-8")
    }
}

public func escapedForHTML(_ text: String) -> String {
    text.replacing("&", with: "&amp;").replacing("<", with: "&lt;").replacing(">", with: "&gt;")
        .replacing("\"", with: "&#34;").replacing("'", with: "&#39;")
}
