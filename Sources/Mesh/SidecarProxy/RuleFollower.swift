import APIAnswers
import APIClient
import Cryptography
import FoundationEssentials
import Logging
import Units

/// Follows the rules of a proxy's service. While the agent refuses the token, the proxy's key stands in for it.
actor RuleFollower {
    private let api: any AgentAPI
    private let service: String
    private let query: [(String, String?)]
    private let logger: Logger
    private var byKey: Task<Void, Never>?

    /// - Parameter proxyID: nil if flags define the proxy.
    init(service: String, proxyID: String?, api: any AgentAPI, logger: Logger) {
        self.service = PercentEncoding.of(service)
        self.query = proxyID == nil ? [] : [("proxy-id", proxyID)]
        (self.api, self.logger) = (api, logger)
    }

    /// Runs until the task is cancelled.
    /// - Parameter leaf: nil until the proxy has its certificate.
    func run(leaf: @Sendable () async -> AgentLeaf?, _ take: @escaping @Sendable (ConnectionRules) async -> Void) async
    {
        let path: String = "/v1/agent/connect/rules/\(self.service)"
        await BlockingQuery(api: self.api, path: path, query: self.query).run(ConnectionRules.self) { rules in
            await self.stopFollowingByKey()
            await take(rules)
        } failed: { error, count in
            self.logger.complain(that: "rules", failed: error, count)
            guard (error as? APIClientError)?.refusal?.status == 403, let leaf = await leaf() else { return }
            await self.follow(by: leaf, take)
        }
        await self.stopFollowingByKey()
    }

    private func follow(by leaf: AgentLeaf, _ take: @escaping @Sendable (ConnectionRules) async -> Void) {
        if self.byKey != nil { return }
        let body: [UInt8]
        do {
            let signature: [UInt8] = try PrivateKey(pem: leaf.PrivateKeyPEM).signature(of: LeafProof.message)
            body = Array(
                try JSONEncoder().encode(LeafProof(CertPEM: leaf.CertPEM, Signature: Base64.encode(signature))))
        } catch {
            return self.logger.error(
                "this proxy gets no new intentions: its key can't sign", metadata: ["reason": "\(error)"])
        }
        let path: String = "/v1/internal/connect/rules/\(self.service)"
        let follower = BlockingQuery(api: self.api, path: path, query: self.query, body: body)
        self.byKey = Task { [logger] in
            await follower.run(ConnectionRules.self, take) { logger.complain(that: "rules", failed: $0, $1) }
        }
    }

    private func stopFollowingByKey() async {
        let task: Task<Void, Never>? = self.byKey.take()
        task?.cancel()
        await task?.value
    }
}
