import ClusterAPI
import Forwarding
import Gzip
import HTTPAPI
import NIOCore
import Units
import WebUI

/// The web interface. All its pages are one HTML file. Its scripts read the address and ask this API like every other
/// client, so nothing here depends on the caller.
enum PageHandlers {
    /// Browsers may run only our own scripts and styles, and send data only to this agent.
    private static let policy =
        "default-src 'none'; script-src 'self'; style-src 'self'; img-src data:; connect-src 'self'; "
        + "base-uri 'none'; form-action 'none'; frame-ancestors 'none'"

    private struct File {
        var type: String
        var body: CachedBody
    }

    private static let files: [String: File] = {
        var files: [String: File] = [:]
        var place = 0
        while let file = web_ui_file(place)?.pointee {
            let name = String(cString: file.name)
            var bytes = ByteBuffer(bytes: UnsafeRawBufferPointer(start: file.bytes, count: file.size))
            // People on slow lines wait for these files.
            if name != "index.html" { bytes = ByteBuffer(string: shortened(String(buffer: bytes))) }
            let body = CachedBody(bytes, compressed: GzipWriter.pack(bytes))
            files[name] = File(type: String(cString: file.type), body: body)
            place += 1
        }
        return files
    }()

    /// Leaves out indentation, and comments that have their lines for themselves. That saves a sixth of the compressed size. Line
    /// numbers stay. So no string of a script may have several lines.
    private static func shortened(_ source: String) -> String {
        var isInComment = false
        return source.split(separator: "\n", omittingEmptySubsequences: false).map { line -> Substring in
            let text = line.drop { $0 == " " }
            guard isInComment || text.hasPrefix("/*") else { return text.hasPrefix("// ") ? "" : text }
            let end = text.firstRange(of: "*/")?.upperBound
            isInComment = end == nil
            return text[(end ?? text.endIndex)...]
        }.joined(separator: "\n")
    }

    /// FNV-1a hash of all files. It is a part of their addresses, so browsers can keep them until they change.
    private static let version: String = {
        var hash: UInt64 = 0xCBF2_9CE4_8422_2325
        for (_, file) in files.sorted(by: { $0.key < $1.key }) {
            for byte in file.body.plain.readableBytesView { hash = (hash ^ UInt64(byte)) &* 0x0000_0100_0000_01B3 }
        }
        return String(hash, radix: 36)
    }()

    /// - Parameters:
    ///   - rest: the path after the content path.
    ///   - others: the linked datacenters.
    static func answer(
        _ rest: ArraySlice<UInt8>, _ settings: WebUISettings, datacenter: String, others: [String],
        hasAccessLists: Bool, hasMetrics: Bool
    ) -> APIResponse {
        let parts = String(decoding: rest, as: UTF8.self).split(separator: "/")
        if parts.count == 3, parts[0] == "assets", let file = self.files[String(parts[2])] {
            // While servers are upgraded, a page may get its files from another version. Then they must not be kept.
            let isCurrent = parts[1] == self.version
            var response = self.response(file.type, file.body.plain)
            response.cached = file.body
            return response.with("Cache-Control", isCurrent ? "public, max-age=31536000, immutable" : "no-store")
        }
        // Without access control the first answer needs no token, so browsers ask for it while scripts load.
        // With links, the page may be about another datacenter.
        let isEarly: Bool = !hasAccessLists && others.isEmpty
        var page = String(buffer: self.files["index.html"]?.body.plain ?? ByteBuffer())
        for (name, value) in [
            ("path", settings.contentPath), ("files", "\(settings.contentPath)assets/\(self.version)/"),
            ("datacenter", datacenter), ("others", others.joined(separator: " ")),
            ("access", hasAccessLists ? "on" : "off"),
            ("dashboard", settings.serviceDashboard), ("metrics", hasMetrics ? "on" : "off"),
            ("early", isEarly ? "preload" : "none"),
        ] { page.replace("{{\(name)}}", with: escapedForHTML(value)) }
        // The address of a login's end contains its code, so no browser may keep that page.
        return self.response("text/html; charset=utf-8", ByteBuffer(string: page))
            .with("Cache-Control", parts == ["oidc", "callback"] ? "no-store" : "no-cache")
    }

    private static func response(_ type: String, _ body: ByteBuffer) -> APIResponse {
        APIResponse(body: body).with("Content-Type", type).with("Content-Security-Policy", self.policy)
            .with("X-Content-Type-Options", "nosniff").with("Referrer-Policy", "no-referrer")
    }
}

extension HTTPAPI {
    /// The answer to a request for the web interface. Nil for all other requests. Paths are not cleaned, because names of
    /// services may contain anything.
    func webPage(_ request: APIRequest) throws(APIError) -> APIResponse? {
        guard let settings = self.settings.webUI, !request.isFromAgent else { return nil }
        let root = settings.contentPath.utf8
        let isRead = request.method == .get || request.method == .head
        if isRead, root.count > 1, request.path.elementsEqual(root.dropLast()) || request.path.elementsEqual("/".utf8) {
            return request.redirection(to: Array(root))
        }
        guard request.path.starts(with: root) else { return nil }
        if request.method == .options { return APIResponse.empty.with("Allow", "OPTIONS,GET") }
        try self.refuseForeignName(request)
        if !isRead {
            return APIResponse.text(405, "method \(request.method.name) not allowed").with("Allow", "OPTIONS,GET")
        }
        // Only servers know the suspended links.
        let links: [String]? = self.datacenters?.statuses.dropFirst().map { $0.name }
        return PageHandlers.answer(
            request.path.dropFirst(root.count), settings, datacenter: self.cluster.identity.datacenter,
            others: links ?? self.cluster.otherDatacenters,
            hasAccessLists: self.callers.isEnabled, hasMetrics: self.settings.metrics != nil)
    }
}
