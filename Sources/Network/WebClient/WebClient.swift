import NIOCore
import NIOPosix
import NIOSSL
import Sockets
import Units

/// Sends HTTP requests. Each request uses a new connection, which is closed after the response. The client keeps
/// nothing open, so it needs no shutdown.
public struct WebClient: Sendable {
    /// Throws unless the certificates of a server are trusted. They are in DER, and its own is the first.
    public typealias Trust = @Sendable ([[UInt8]]) throws -> Void

    public struct Settings: Sendable {
        public var tls = TLSConfiguration.ofMachine
        /// Decides instead of `tls.trustRoots`. The server's name is checked all the same.
        public var trust: Trust?
        /// None by default. As in Go, an https proxy is checked with the same CAs as the server.
        public var proxies = WebProxies()
        /// The name that an https server must prove with its certificate; nil for the host in the URL.
        public var serverName: String?
        /// The time limit for establishing a connection, including name resolution.
        public var connectTimeout = TimeAmount.seconds(10)
        /// Follows redirects by the rules of Go's client (`RedirectTrail`).
        public var followsRedirects = false
        /// Refuses redirects from https to http, which would lose the encryption.
        public var staysEncrypted = false
        /// Lets an https server choose HTTP/2, except for an upload.
        public var offersHTTP2: Bool = false
        public var limits = ReplyLimits()

        public init() {}
    }

    private let group: any EventLoopGroup
    private let settings: Settings
    private let http1: Offer
    /// Nil unless the settings offer HTTP/2.
    private let http2: Offer?

    /// The TLS setups with one list of protocols.
    private struct Offer: Sendable {
        let security: Security
        /// For a server that has only an IP address and is behind a proxy. SwiftNIO SSL would look for the proxy's address.
        /// It is also used for the names of `ServerName.needsOwnCheck`. Nil if the settings check no names.
        let tunnelled: Security?

        init(_ protocols: [String], _ settings: TLSConfiguration) {
            var tls: TLSConfiguration = settings
            tls.applicationProtocols = protocols
            // Send the TLS close message, but do not wait for that of the server.
            tls.shutdownTimeout = .zero
            self.security = Security(tls)
            let checksNames: Bool = tls.certificateVerification == .fullVerification
            tls.certificateVerification = .noHostnameVerification
            self.tunnelled = checksNames ? Security(tls) : nil
        }
    }

    public init(group: any EventLoopGroup = MultiThreadedEventLoopGroup.singleton, settings: Settings = Settings()) {
        self.group = group
        self.settings = settings
        self.http1 = Offer(["http/1.1"], settings.tls)
        self.http2 = settings.offersHTTP2 ? Offer(["h2", "http/1.1"], settings.tls) : nil
    }

    /// Returns as soon as the response's header has arrived, whatever its status. Throws `WebError`. If the task is
    /// cancelled, it throws `CancellationError` and closes the connection.
    public func send(_ request: WebRequest) async throws -> WebResponse {
        let end = request.timeout.map(Self.deadline)
        let headEnd = request.headTimeout.map(Self.deadline)
        var trail = RedirectTrail(request)
        var request = request
        while true {
            let response = try await self.exchange(request, end: end, headEnd: headEnd)
            guard self.settings.followsRedirects, let next = try trail.next(after: response, to: request) else {
                return response
            }
            if self.settings.staysEncrypted, request.url.scheme == .https, next.url.scheme != .https {
                throw WebError.unsendable("redirected from https to \(next.url.scheme.rawValue)")
            }
            request = next
        }
    }

    /// Reads the files that TLS needs for this URL. Without this, the first request does it.
    public func prepare(for url: WebURL) {
        let proxy: WebURL? = try? self.settings.proxies.proxy(for: url)
        _ = try? self.handshake(url, self.http2, as: self.settings.serverName, isBehindProxy: proxy != nil)
        if let proxy { _ = try? self.handshake(proxy, nil, as: nil, isBehindProxy: false) }
    }

    private func exchange(
        _ request: WebRequest, end: NIODeadline?, headEnd: NIODeadline?
    ) async throws -> WebResponse {
        let url = request.url
        let proxy = try self.settings.proxies.proxy(for: url)
        let http2: Offer? = url.scheme == .https && request.upload == nil ? self.http2 : nil
        var plan = Exchange.Plan(
            url: url, head: try request.head(for: url.scheme == .http ? proxy : nil), body: request.body,
            reader: ReplyReader(answering: request.method, limits: self.settings.limits),
            tls: try self.handshake(url, http2, as: self.settings.serverName, isBehindProxy: proxy != nil),
            connectTimeout: min(self.settings.connectTimeout, Self.longest), end: end, headEnd: headEnd)
        plan.upload = request.upload
        if http2 != nil { plan.http2 = (request, self.settings.limits) }
        if let proxy {
            plan.proxy = Exchange.Proxy(url: proxy, tls: try self.handshake(proxy, nil, as: nil, isBehindProxy: false))
            if url.scheme == .https {
                let agent = request.headers.first(name: "User-Agent")
                plan.proxy?.tunnel = try Tunnel.request(to: url, through: proxy, as: agent)
            }
        }
        let loop = self.group.next()
        let answered = loop.makePromise(of: WebResponse.self)
        let exchange = Exchange(plan, loop, answered)
        return try await withTaskCancellationHandler {
            loop.execute { exchange.start() }
            return try await answered.futureResult.get()
        } onCancel: {
            loop.execute { exchange.end(CancellationError()) }
        }
    }

    /// Nil without TLS.
    /// - Parameter http2: nil to offer only HTTP/1.1.
    private func handshake(
        _ url: WebURL, _ http2: Offer?, as name: String?, isBehindProxy: Bool
    ) throws(WebError) -> Handshake? {
        guard url.scheme == .https else { return nil }
        let offer: Offer = http2 ?? self.http1
        let name = name ?? url.host
        let address = name.map { String($0.prefix { $0 != "%" }) }.flatMap { IPAddress($0) == nil ? nil : $0 }
        if let address, isBehindProxy, let tunnelled = offer.tunnelled {
            return Handshake(context: try tunnelled.context(), address: address, trust: self.settings.trust)
        }
        if let name, ServerName.needsOwnCheck(name), let tunnelled = offer.tunnelled {
            return Handshake(context: try tunnelled.context(), name: name, trust: self.settings.trust)
        }
        // SNI does not allow an IP address (RFC 6066 §3).
        return Handshake(
            context: try offer.security.context(), name: address == nil ? name : nil, trust: self.settings.trust)
    }

    /// 100 years. A longer time would not fit into a deadline.
    private static let longest = TimeAmount.hours(24 * 365 * 100)

    private static func deadline(_ timeout: TimeAmount) -> NIODeadline { .now() + min(timeout, self.longest) }
}
