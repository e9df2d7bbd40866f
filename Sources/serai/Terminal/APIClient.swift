import FoundationEssentials
import Glibc
import NIOCore
import NIOPosix
import Synchronization
import Units
import WebClient

enum HTTPVerb: String {
    case GET
    case PUT
    case POST
    case DELETE
}

struct APIResponse: Sendable {
    var status: Int
    var headers: [String: String]
    var body: [UInt8]

    var text: String { String(decoding: self.body, as: UTF8.self) }

    func decoded<Value: Decodable>(_ type: Value.Type) throws -> Value {
        do {
            return try JSONDecoder().decode(type, from: Data(self.body))
        } catch {
            throw CommandFailure("Error reading the agent's answer: \(error)")
        }
    }
}

/// A client for an agent's HTTP API. The command line sends one request at a time.
struct APIClient: Sendable {
    /// Scheme and authority, without a path.
    var base: String
    var token: String?
    /// `user:password` for HTTP basic authentication.
    var credentials: String?
    var datacenter: String?
    var stale: Bool
    var tls: TLSFiles

    /// The largest accepted response in bytes. Lists of all objects may be large.
    private static let bodyMax = 1 << 30
    private static let shared = Mutex<WebClient?>(nil)

    /// Sends a request and returns the response, whatever its status is.
    /// - Parameter timeout: the limit for the complete response.
    func send(
        _ method: HTTPVerb, _ path: String, query: [(String, String?)] = [], body: [UInt8]? = nil,
        timeout: TimeAmount = .seconds(60)
    ) async throws -> APIResponse {
        let client = try self.http()
        do {
            var request = try self.request(method, path, query, body.map(ByteBuffer.init(bytes:)))
            request.timeout = timeout
            let response = try await client.send(request)
            let collected = try await response.body.collect(upTo: Self.bodyMax)
            let answer: APIResponse = APIResponse(
                status: response.status.code, headers: Self.headers(response),
                body: Array(collected.readableBytesView))
            LeaderWarning.show(for: answer)
            return answer
        } catch {
            throw self.failure(method, path, error)
        }
    }

    /// Sends a request and throws `Unexpected response code: …` if the status is not 200. That includes 404.
    func demand(
        _ method: HTTPVerb, _ path: String, query: [(String, String?)] = [], body: [UInt8]? = nil,
        failing prefix: String
    ) async throws -> APIResponse {
        let response = try await self.send(method, path, query: query, body: body)
        guard response.status == 200 else {
            throw CommandFailure(
                "\(prefix): Unexpected response code: \(response.status) (\(Self.trimmed(response.text)))")
        }
        return response
    }

    static func trimmed(_ text: String) -> String { text.trimmed }

    /// Sends a request whose response is read as a stream.
    /// - Parameter timeout: the limit until the response begins. The body has no limit.
    func open(
        _ method: HTTPVerb, _ path: String, query: [(String, String?)], body: ByteBuffer?, timeout: TimeAmount
    ) async throws -> WebResponse {
        let client = try self.http()
        do {
            var request = try self.request(method, path, query, body)
            request.headTimeout = timeout
            return try await client.send(request)
        } catch {
            throw self.failure(method, path, error)
        }
    }

    private func request(
        _ method: HTTPVerb, _ path: String, _ query: [(String, String?)], _ body: ByteBuffer?
    ) throws(WebError) -> WebRequest {
        var parameters = query
        if let datacenter { parameters.append(("dc", datacenter)) }
        if self.stale, method == .GET { parameters.append(("stale", nil)) }
        let text = parameters.map { name, value in
            value.map { name + "=" + PercentEncoding.of($0) } ?? name
        }.joined(separator: "&")
        var request = WebRequest(method.rawValue, try WebURL(self.base + path + (text.isEmpty ? "" : "?" + text)))
        if let token { request.headers.add(name: "X-Consul-Token", value: token) }
        if let credentials {
            request.headers.add(
                name: "Authorization", value: "Basic " + Data(credentials.utf8).base64EncodedString())
        }
        if let body { request.body = body }
        return request
    }

    private func http() throws -> WebClient {
        try Self.shared.withLock { client in
            if let client { return client }
            var settings = WebClient.Settings()
            settings.connectTimeout = .seconds(5)
            if self.base.hasPrefix("https://") {
                settings.tls = try self.tls.configuration()
                settings.serverName = self.tls.serverName
            }
            let made = WebClient(settings: settings)
            client = made
            return made
        }
    }

    private static func headers(_ response: WebResponse) -> [String: String] {
        Dictionary(response.headers.all.map { ($0.name.lowercased(), $0.value) }) { first, _ in first }
    }

    private func failure(_ method: HTTPVerb, _ path: String, _ error: any Error) -> CommandFailure {
        let tokens = AccessKind.token.path + "/"
        let shown = path.hasPrefix(tokens) ? tokens + AccessKind.shortened(String(path.dropFirst(tokens.count))) : path
        return CommandFailure("Error querying agent: \(method.rawValue) \(self.base)\(shown): \(Self.reason(error))")
    }

    private static func reason(_ error: any Error) -> String {
        switch error {
        case let connection as NIOConnectionError:
            return connection.connectionErrors.first.map { reason($0.error) } ?? "no such host \(connection.host)"
        case let io as IOError where io.errnoCode == ECONNREFUSED:
            return "connection refused\nIs an agent running there? \(Serai.programName) agent -dev starts one; "
                + "use -http-addr or CONSUL_HTTP_ADDR for another address."
        case let io as IOError:
            return String(cString: strerror(io.errnoCode)).lowercased()
        case WebError.unreachable(let cause), WebError.insecure(let cause), WebError.broken(let cause):
            return self.reason(cause)
        case WebError.unanswered, WebError.cutOff:
            return "the agent closed the connection"
        default:
            return "\(error)"
        }
    }
}
