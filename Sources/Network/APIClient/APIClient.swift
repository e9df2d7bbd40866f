import Files
import Glibc
import NIOCore
import NIOPosix
import NIOSSL
import Synchronization
import Units
import WebClient

/// Reaches an agent's HTTP API over the network or a Unix socket. Copies share their connections.
public struct APIClient: AgentAPI {
    /// Scheme and authority, without a path.
    public let base: String
    public var token: String?
    /// `user:password` for HTTP basic authentication.
    public var credentials: String?
    public var datacenter: String?
    /// True to let any server answer a GET request.
    public var stale = false
    /// Follows `connection refused` in the text of an error.
    public var adviceWithoutAgent = ""
    /// Follows the text of an error about the agent's certificate.
    public var adviceWithoutTrust = ""
    /// Sees each complete response before the caller does.
    public var observe: @Sendable (AgentReply) -> Void = { _ in }
    private let connections: Connections

    /// The largest accepted response in bytes. Lists of all objects may be large.
    private static let bodyMax = 1 << 30

    /// - Parameters:
    ///   - serverName: the name in the agent's certificate, if it differs from the host.
    ///   - tls: is called for the first request, and only for https. Its errors reach the caller unchanged.
    public init(
        base: String, serverName: String? = nil,
        tls: @escaping @Sendable () throws -> TLSConfiguration = { WebClient.Settings().tls }
    ) {
        self.base = base
        self.connections = Connections {
            var settings = WebClient.Settings()
            settings.connectTimeout = .seconds(5)
            if base.hasPrefix("https://") {
                settings.tls = try tls()
                settings.serverName = serverName
            }
            return WebClient(settings: settings)
        }
    }

    public func respond(
        _ method: HTTPVerb, _ path: String, query: [(String, String?)], body: [UInt8]?, timeout: TimeAmount
    ) async throws -> AgentReply {
        try await self.respond(method, path, query: query, timeout: timeout) { request in
            if let body { request.body = ByteBuffer(bytes: body) }
        }
    }

    /// The same with a body that is read while it is sent.
    public func respond(
        _ method: HTTPVerb, _ path: String, query: [(String, String?)] = [], upload: Upload, timeout: TimeAmount
    ) async throws -> AgentReply {
        try await self.respond(method, path, query: query, timeout: timeout) { $0.upload = upload }
    }

    private func respond(
        _ method: HTTPVerb, _ path: String, query: [(String, String?)], timeout: TimeAmount,
        fill: (inout WebRequest) -> Void
    ) async throws -> AgentReply {
        let client = try self.connections.client()
        do {
            var request = try self.request(method, path, query)
            fill(&request)
            request.timeout = timeout
            let reply = try await Self.collect(try await client.send(request), upTo: Self.bodyMax)
            self.observe(reply)
            return reply
        } catch {
            throw self.failure(method, path, error)
        }
    }

    /// Sends a GET request whose body is read as a stream. Throws `APIClientError.refused` if the status is not 200.
    /// - Parameters:
    ///   - timeout: the limit until the response begins. The body has no limit.
    ///   - failing: the beginning of a refusal's text.
    public func stream(
        _ path: String, query: [(String, String?)] = [], timeout: TimeAmount, failing: String
    ) async throws -> WebResponse {
        let client = try self.connections.client()
        let refused: AgentReply
        do {
            var request = try self.request(.GET, path, query)
            request.headTimeout = timeout
            let response = try await client.send(request)
            if response.status == .ok { return response }
            refused = try await Self.collect(response, upTo: 1 << 20)
        } catch {
            throw self.failure(.GET, path, error)
        }
        throw APIClientError.refused(AgentRefusal(status: refused.status, text: refused.text), failing: failing)
    }

    /// The beginning of an id, for the text of an error. The user may have given a secret in its place.
    public static func shortened(_ id: String) -> String { id.count > 12 ? id.prefix(8) + "…" : id }

    private func request(
        _ method: HTTPVerb, _ path: String, _ query: [(String, String?)]
    ) throws(WebError) -> WebRequest {
        var parameters = query
        if let datacenter { parameters.append(("dc", datacenter)) }
        if self.stale, method == .GET { parameters.append(("stale", nil)) }
        let text = parameters.map { name, value in
            value.map { name + "=" + PercentEncoding.of($0) } ?? name
        }.joined(separator: "&")
        let separator = text.isEmpty ? "" : path.contains("?") ? "&" : "?"
        var request = WebRequest(method.rawValue, try WebURL(self.base + path + separator + text))
        if let token { request.headers.add(name: "X-Consul-Token", value: token) }
        if let credentials {
            request.headers.add(name: "Authorization", value: "Basic " + Base64.encode(credentials.utf8))
        }
        return request
    }

    private static func collect(_ response: WebResponse, upTo most: Int) async throws -> AgentReply {
        AgentReply(
            status: response.status.code, headers: response.headers.all.map { ($0.name, $0.value) },
            body: Array(try await response.body.collect(upTo: most).readableBytesView))
    }

    private func failure(_ method: HTTPVerb, _ target: String, _ error: any Error) -> APIClientError {
        let tokens = "/v1/acl/token/"
        let path = String(target.prefix { $0 != "?" })
        let shown = path.hasPrefix(tokens) ? tokens + Self.shortened(String(path.dropFirst(tokens.count))) : path
        return .unanswered(
            request: "\(method.rawValue) \(self.base)\(shown)", reason: self.reason(error), cause: Self.cause(of: error)
        )
    }

    private static func cause(of error: any Error) -> APIClientError.ConnectionFailure {
        switch error {
        case WebError.unanswered, WebError.cutOff: .closedByAgent
        case let error as WebError where error.isCertificateOutOfDate: .certificateOutOfDate
        case let error as WebError where error.isInvalidCertificate: .invalidCertificate
        default: .other
        }
    }

    private func reason(_ error: any Error) -> String {
        switch error {
        case let connection as NIOConnectionError:
            return connection.connectionErrors.first.map { self.reason($0.error) } ?? "no such host \(connection.host)"
        case let io as IOError where io.errnoCode == ECONNREFUSED:
            return "connection refused" + self.adviceWithoutAgent
        case let io as IOError:
            return systemReason(io.errnoCode).lowercased()
        case WebError.unreachable(let cause), WebError.insecure(let cause), WebError.broken(let cause):
            return self.reason(cause)
        case NIOSSLError.handshakeFailed(let cause) where "\(cause)".contains("CERTIFICATE_VERIFY_FAILED"):
            return "the agent's certificate has expired, or is signed by an unknown authority" + self.adviceWithoutTrust
        case NIOSSLError.handshakeFailed(let cause) where "\(cause)".contains("WRONG_VERSION_NUMBER"):
            return "the port does not speak TLS\nIf it is the HTTP port, use http:// in the address."
        case WebError.unanswered where self.base.hasPrefix("http://"):
            return "the agent closed the connection\nIf this is the HTTPS port, use https:// in the address."
        case WebError.unanswered, WebError.cutOff:
            return "the agent closed the connection"
        default:
            return "\(error)"
        }
    }
}

/// Makes the `WebClient` when it is first needed.
private final class Connections: Sendable {
    private let make: @Sendable () throws -> WebClient
    private let made = Mutex<WebClient?>(nil)

    init(_ make: @escaping @Sendable () throws -> WebClient) { self.make = make }

    func client() throws -> WebClient {
        try self.made.withLock { made in
            let client = try made ?? self.make()
            made = client
            return client
        }
    }
}
