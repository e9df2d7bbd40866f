import APIClient
import KubeClient
import Logging
import NIOCore

/// An agent's API with the token that the operator keeps for custom resources.
public actor ResourceAccess: AgentAPI {
    private let agent: Trusting<APIClient>
    private let keys: ChartKeys
    /// Nil until the Secret is read, and after the servers have refused its token.
    private var token: String?

    /// - Parameter agent: the host of an agent's HTTPS, with a port unless that is 8501.
    public init(agent: String, caFile: String, namespace: String, kube: KubeClient, logger: Logger) {
        self.agent = Trusting(agent: agent, caFile: caFile)
        self.keys = ChartKeys(namespace: namespace, kube: kube, logger: logger)
    }

    public func respond(
        _ method: HTTPVerb, _ path: String, query: [(String, String?)], body: [UInt8]?, timeout: TimeAmount
    ) async throws -> AgentReply {
        var client: APIClient = try await self.agent.client()
        let token: String =
            if let known = self.token { known } else { try await self.keys.token(in: ChartKeys.resourcesSecret) }
        (self.token, client.token) = (token, token)
        let reply: AgentReply = try await client.respond(method, path, query: query, body: body, timeout: timeout)
        if reply.refusal?.cause == .aclNotFound, self.token == token { self.token = nil }
        return reply
    }
}
