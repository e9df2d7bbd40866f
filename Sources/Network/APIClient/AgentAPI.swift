import NIOCore

public enum HTTPVerb: String, Sendable {
    case GET
    case PUT
    case POST
    case DELETE
}

/// An agent's HTTP API, as its clients see it. `APIClient` reaches a real agent; tests have their own.
public protocol AgentAPI: Sendable {
    /// Sends a request and returns the response, whatever its status is. Cancelling the task ends the request.
    /// - Parameters:
    ///   - path: already percent-encoded. It may have a query of its own.
    ///   - timeout: the limit for the complete response.
    func respond(
        _ method: HTTPVerb, _ path: String, query: [(String, String?)], body: [UInt8]?, timeout: TimeAmount
    ) async throws -> AgentReply
}

extension AgentAPI {
    /// Returns the response, whatever its status is.
    public func send(
        _ method: HTTPVerb, _ path: String, query: [(String, String?)] = [], body: [UInt8]? = nil,
        timeout: TimeAmount = .seconds(60)
    ) async throws -> AgentReply {
        try await self.respond(method, path, query: query, body: body, timeout: timeout)
    }

    /// Throws `APIClientError.refused` if the status is not 200. That includes 404.
    /// - Parameter failing: the beginning of the error's text.
    public func demand(
        _ method: HTTPVerb, _ path: String, query: [(String, String?)] = [], body: [UInt8]? = nil,
        timeout: TimeAmount = .seconds(60), failing: String
    ) async throws -> AgentReply {
        let reply = try await self.send(method, path, query: query, body: body, timeout: timeout)
        try reply.demandSuccess(failing: failing)
        return reply
    }

    /// Sends one request and decodes the response. For programs that log their errors: a refusal's text is cut.
    /// - Parameter body: nil for a GET request. Otherwise the request is a POST.
    public func ask<Value: Decodable>(
        _ type: Value.Type, _ path: String, query: [(String, String?)] = [], body: [UInt8]? = nil,
        timeout: TimeAmount = .seconds(30)
    ) async throws -> (value: Value, reply: AgentReply) {
        let reply = try await self.send(body == nil ? .GET : .POST, path, query: query, body: body, timeout: timeout)
        try reply.demandSuccess(mostBytes: 1024)
        return (try reply.decoded(type), reply)
    }
}
