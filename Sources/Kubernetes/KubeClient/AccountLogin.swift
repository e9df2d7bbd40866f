import APIClient
import JSON
import KubeMapping
import Logging
import NIOCore
import Units

/// An agent's API with the token that a service account gets by a login. It logs in again when half of the token's life is
/// over, or when the token was deleted. An earlier token is left to expire, because streams may still use it.
public actor AccountLogin: AgentAPI {
    private struct Token: Sendable {
        let secret: String
        let renewal: ContinuousClock.Instant
        let expiry: ContinuousClock.Instant
    }

    private let agent: Trusting<APIClient>
    private let method: String
    private let tokenFile: String
    private let meta: [String: String]
    private let logger: Logger
    private var renewing: Outage
    private var current: Token?
    private var pending: Task<Token, any Error>?

    /// - Parameters:
    ///   - agent: the host of an agent's HTTPS, with a port unless that is 8501.
    ///   - meta: tells the operator whose token it is.
    public init(
        agent: String, caFile: String, method: String, tokenFile: String, meta: [String: String] = [:],
        logger: Logger = Logger(label: "login")
    ) {
        self.agent = Trusting(agent: agent, caFile: caFile)
        self.method = method
        self.tokenFile = tokenFile
        self.meta = meta
        self.logger = logger
        self.renewing = Outage("renewing the token", logger: logger)
    }

    /// The secret of the present token. It changes with a renewal, which only a call brings about.
    public func token() async throws -> String {
        if let current, .now < current.renewal { return current.secret }
        if let pending { return try await pending.value.secret }
        let login: Task<Token, any Error> = Task { try await self.renewed() }
        self.pending = login
        return try await withTaskCancellationHandler {
            try await login.value.secret
        } onCancel: {
            login.cancel()
        }
    }

    /// A client with the present token and CAs.
    public func client() async throws -> APIClient {
        var client: APIClient = try await self.agent.client()
        client.token = try await self.token()
        return client
    }

    public func respond(
        _ method: HTTPVerb, _ path: String, query: [(String, String?)], body: [UInt8]?, timeout: TimeAmount
    ) async throws -> AgentReply {
        let client: APIClient = try await self.client()
        let reply: AgentReply = try await client.respond(method, path, query: query, body: body, timeout: timeout)
        guard reply.refusal?.cause == .aclNotFound else { return reply }
        if self.current?.secret == client.token { self.current = nil }
        return try await self.client().respond(method, path, query: query, body: body, timeout: timeout)
    }

    /// Deletes the present token. If that fails, the token expires.
    public func logOut() async {
        guard let token = self.current else { return }
        self.current = nil
        do {
            var client: APIClient = try await self.agent.client()
            client.token = token.secret
            let reply: AgentReply = try await client.send(.POST, "/v1/acl/logout", timeout: .seconds(2))
            if reply.refusal?.cause != .aclNotFound { try reply.demandSuccess(mostBytes: 1024) }
        } catch {
            self.logger.warning(
                "the logout has failed, so the token stays until it expires", metadata: ["reason": "\(error)"])
        }
    }

    /// Without servers, the present token serves until it expires.
    private func renewed() async throws -> Token {
        defer { self.pending = nil }
        let token: Token
        do {
            token = try await self.logIn()
            self.renewing.end()
        } catch {
            guard let current, .now < current.expiry else { throw error }
            self.renewing.note(error)
            token = Token(secret: current.secret, renewal: .now + .seconds(5), expiry: current.expiry)
        }
        self.current = token
        return token
    }

    private func logIn() async throws -> Token {
        let began: ContinuousClock.Instant = .now
        let request: [String: JSONValue] = [
            "AuthMethod": .string(self.method), "BearerToken": .string(try await MountedFile.read(self.tokenFile)),
            "Meta": JSONValue(texts: self.meta),
        ]
        let reply: AgentReply = try await self.agent.client().demand(
            .POST, "/v1/acl/login", body: JSONValue(request).encoded(), timeout: .seconds(10),
            failing: "The login with the auth method \(self.method) fails")
        guard let json = try? JSONValue.parse(reply.body), let secret = json["SecretID"].text else {
            throw APIClientError.unreadable(reason: "a login gave no token")
        }
        // Both times are from the servers' clock, so ours may be wrong.
        var life: Duration = .seconds(3650 * 86_400)
        if let start = json["CreateTime"].text.flatMap(RFC3339.parse),
            let end = json["ExpirationTime"].text.flatMap(RFC3339.parse), end > start
        {
            life = .nanoseconds(end - start)
        }
        return Token(secret: secret, renewal: began + life / 2, expiry: began + life)
    }
}

extension Trusting<APIClient> {
    /// - Parameter agent: the host of an agent's HTTPS, with a port unless that is 8501.
    public convenience init(agent: String, caFile: String) {
        let base: String = "https://" + agent + (agent.contains(":") && !agent.hasSuffix("]") ? "" : ":8501")
        self.init(caFile: caFile) { tls in APIClient(base: base) { tls } }
    }
}
