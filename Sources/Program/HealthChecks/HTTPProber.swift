import Gzip
import NIOCore
import Units
import WebClient

/// Passing for 2xx, warning for 429, critical for everything else (see Consul's health check definitions).
public struct HTTPProbe: Probe, Equatable {
    public struct Header: Sendable, Equatable {
        public var name: String
        public var values: [String]

        public init(name: String, values: [String]) {
            self.name = name
            self.values = values
        }
    }

    /// `http://…` or `https://…`.
    public var url: String
    public var method: String
    public var headers: [Header]
    public var body: String
    public var followsRedirects: Bool
    public var tls: ProbeTLS
    public var expectation: HTTPExpectation

    public init(
        url: String, method: String = "GET", headers: [Header] = [], body: String = "", followsRedirects: Bool = true,
        tls: ProbeTLS = ProbeTLS(), expectation: HTTPExpectation = HTTPExpectation()
    ) {
        self.expectation = expectation
        self.url = url
        self.method = method
        self.headers = headers
        self.body = body
        self.followsRedirects = followsRedirects
        self.tls = tls
    }

    /// A redirect can lead to https.
    public var mayUseTLS: Bool { true }

    public func prober(plan: CheckPlan, group: any EventLoopGroup) -> any Prober {
        HTTPProber(probe: self, plan: plan, group: group)
    }

    /// A URL without its password and tokens. It works for invalid URLs, too.
    public static func shown(_ url: String) -> String { Redaction.of(url) }
}

/// Requests one URL repeatedly, each time over a new connection. A service that only serves existing connections is down.
struct HTTPProber: Prober {
    private let target: HTTPProbe
    private let plan: CheckPlan
    private let client: WebClient
    private let request: Result<WebRequest, WebError>
    /// The URL without its secrets, because everybody can read the check's output.
    private let shown: String

    static let userAgent = "Consul Health Check"
    static let accept = "text/plain, text/*, */*"
    /// Gzip can grow a thousandfold, and other checks wait while it is unpacked.
    private static let unpackedMax: Int = 16 << 20

    /// - Parameter sidecar: gets the request in place of the URL's host.
    init(probe: HTTPProbe, plan: CheckPlan, group: any EventLoopGroup, sidecar: HostPort? = nil) {
        self.target = probe
        self.plan = plan
        self.shown = HTTPProbe.shown(probe.url)
        var settings = WebClient.Settings()
        settings.tls = probe.tls.configuration
        settings.serverName = probe.tls.serverName
        settings.connectTimeout = plan.timeout.timeAmount
        settings.followsRedirects = probe.followsRedirects
        settings.offersHTTP2 = true
        if sidecar == nil { settings.proxies = .ofProcess }
        self.client = WebClient(group: group, settings: settings)
        self.request = Result { () throws(WebError) in
            var request = WebRequest(probe.method, try WebURL(probe.url))
            for header in probe.headers {
                for value in header.values { request.headers.add(name: header.name, value: value) }
            }
            for (name, value) in [("User-Agent", HTTPProber.userAgent), ("Accept", HTTPProber.accept)]
            where !request.headers.contains(name: name) { request.headers.add(name: name, value: value) }
            // Go's client asks for gzip under these conditions.
            if probe.method != "HEAD", !["Accept-Encoding", "Range"].contains(where: request.headers.contains(name:)) {
                request.headers.add(name: "Accept-Encoding", value: "gzip")
            }
            if let sidecar {
                let host: String = request.url.authority
                if !request.headers.contains(name: "Host") { request.headers.add(name: "Host", value: host) }
                request.url.place = .host(sidecar.host, port: sidecar.port)
            }
            request.body = ByteBuffer(string: probe.body)
            request.timeout = plan.timeout.timeAmount
            return request
        }
        if case .success(let request) = self.request { self.client.prepare(for: request.url) }
    }

    func probe() async -> ProbeResult {
        do {
            return try await self.ask(try self.request.get())
        } catch {
            let address = (try? self.request.get())?.url.address ?? ""
            let reason = HTTPProber.reason(error, dialling: address)
            return ProbeResult(status: .critical, output: "\(self.verb) \"\(self.shown)\": \(reason)")
        }
    }

    private var title: String { "HTTP \(self.target.method) \(self.shown)" }

    /// `Get`: Go's client writes the method of a failed request in this form.
    private var verb: String { "\(self.target.method.prefix(1))\(self.target.method.dropFirst().lowercased())" }

    private func ask(_ request: WebRequest) async throws -> ProbeResult {
        let response = try await self.client.send(request)
        var tail = OutputTail(limit: self.plan.outputLimit)
        var search: HTTPExpectation.Search = self.target.expectation.search
        do {
            try await Self.read(response) { piece in
                tail.append(piece)
                search.read(piece)
            }
        } catch {
            // The status has been received. An interrupted or endless body does not change it.
        }
        let status: HealthStatus = self.target.expectation.status(for: UInt(response.status.code))
        let lacksText: Bool = status == .passing && !search.isFound
        let result: String = response.status.text + (lacksText ? ", but without the expected text." : "")
        return ProbeResult(
            status: lacksText ? .critical : status, output: "\(self.title): \(result) Output: \(tail.text)",
            isRelayed: response.headers.contains(name: "x-envoy-upstream-service-time"))
    }

    /// Passes the body on in pieces, unpacked.
    private static func read(_ response: WebResponse, _ take: (ByteBufferView) -> Void) async throws {
        guard response.headers.first(name: "Content-Encoding")?.asciiLowercased == "gzip" else {
            for try await buffer in response.body { take(buffer.readableBytesView) }
            return
        }
        var (reader, left): (GzipReader?, Int) = (GzipReader(), Self.unpackedMax)
        for try await buffer in response.body {
            var input: [UInt8] = Array(buffer.readableBytesView)
            while !input.isEmpty, let member = reader {
                member.feed(input)
                while let piece = try member.next() {
                    take(ByteBuffer(bytes: piece).readableBytesView)
                    left -= piece.count
                    if left <= 0 { return }
                }
                guard member.isAtEnd else { break }
                // A body may consist of several members (RFC 1952 §2.2).
                (input, reader) = (member.rest, GzipReader())
                left -= 1024
                if left <= 0 { return }
            }
        }
    }

    /// Why a request got no response, in words that fit after the URL.
    /// - Parameter address: included when no connection was established.
    static func reason(_ error: any Error, dialling address: String? = nil) -> String {
        guard let error = error as? WebError else { return ConnectFailure.reason(error) }
        switch error {
        case .timedOut: return "context deadline exceeded"
        case .unreachable(let cause):
            return address.flatMap { ConnectFailure.dialling($0, cause) } ?? ConnectFailure.reason(cause)
        case .insecure(let cause): return ConnectFailure.reason(cause)
        case .broken(let cause as IOError): return "read: \(ConnectFailure.text(of: cause))"
        case .malformed(let text): return "net/http: HTTP/1.x transport connection broken: \(text)"
        case .proxy(let proxy, let cause): return "proxyconnect tcp: \(self.reason(cause, dialling: proxy))"
        case .unsendable, .broken, .unanswered, .cutOff, .redirected, .tooLong: return error.description
        }
    }
}
