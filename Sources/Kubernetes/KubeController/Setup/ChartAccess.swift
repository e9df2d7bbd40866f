import APIClient
import Certificates
import Cryptography
import JSON
import KubeClient
import KubeMapping
import Logging
import NIOCore
import Units

/// Writes the auth methods, policies, binding rules and DNS token of one Kubernetes. A second run writes nothing.
public struct ChartAccess: Sendable {
    public struct Logins: Sendable {
        let jwksURL: String
        let jwksCA: String?
        let lifetime: Nanoseconds

        /// - Parameter jwksCA: in PEM. Nil for the system's CAs.
        public init(jwksURL: String, jwksCA: String?, lifetime: Nanoseconds) {
            self.jwksURL = jwksURL
            self.jwksCA = jwksCA
            self.lifetime = lifetime
        }
    }

    /// The description of the chart's objects. The operator's own binding rules have another one, and stay.
    private static let mark: String = "managed-by=serai-chart"

    private let plan: AccessPlan
    private let logins: Logins
    private let kube: KubeClient
    private let serai: any AgentAPI
    private let logger: Logger

    public init(_ plan: AccessPlan, logins: Logins, kube: KubeClient, serai: any AgentAPI, logger: Logger) {
        self.plan = plan
        self.logins = logins
        self.kube = kube
        self.serai = serai
        self.logger = logger
    }

    /// Only warns of an outage, because the upgrade that follows may be its repair.
    public func applyIfPossible() async throws {
        do { try await self.apply(ownsServers: false, seconds: 15) } catch {
            if error is SetupFailure { throw error }
            self.logger.warning("access will be set up after the rollout", metadata: ["reason": "\(error)"])
        }
    }

    /// - Parameter ownsServers: true also brings the servers' join token and the CA up to date.
    public func apply(ownsServers: Bool, seconds: Int = 240) async throws {
        let keys = ChartKeys(namespace: self.plan.namespace, kube: self.kube, logger: self.logger)
        try await repeatSetup("setting up access", seconds: seconds, logger: self.logger) {
            // The methods come first, because they claim the cluster's name.
            for method in self.plan.methods { try await self.writeMethod(method) }
            try await self.writeDNSToken(keys.dnsToken())
            if self.plan.syncs { _ = try await self.writePolicy(self.plan.syncName, self.plan.syncPolicy) }
            for method in self.plan.methods {
                try await self.writeRules(of: method)
                for token in try await self.list("tokens?authmethod=\(method)") {
                    if self.plan.revokes(token) { try await self.delete("token", token["AccessorID"]) }
                }
            }
            if ownsServers { try await keys.follow(self.serai) }
        }
    }

    private func writeMethod(_ name: String) async throws {
        let system: JSONValue = try await self.kube.get("/api/v1/namespaces/kube-system") ?? .null
        guard let uid = system["metadata"]["uid"].text else { throw SetupFailure("kube-system does not exist") }
        let owner: JSONValue = .string("\(Self.mark) kube-system=\(uid)")
        let old: JSONValue? = try await self.find("auth-method/\(name)")
        if let old, old["Description"] != owner {
            throw SetupFailure(
                """
                The auth method \(name) belongs to another Kubernetes, or was made by hand. Choose another clusterName. \
                If nobody uses the method any more: serai acl auth-method delete -name \(name)
                """)
        }
        let algorithms: [String] = ["RS256", "ES256", "ES384", "ES512"]
        var config: [String: JSONValue] = [
            "JWKSURL": .string(self.logins.jwksURL), "BoundAudiences": .array([.string("serai")]),
            "JWTSupportedAlgs": .array(algorithms.map(JSONValue.string)),
            "ClaimMappings": JSONValue(texts: AccessPlan.claims),
        ]
        config["JWKSCACert"] = self.logins.jwksCA.map(JSONValue.string)
        var method: [String: JSONValue] = [
            "Name": .string(name), "Type": .string("jwt"), "Description": owner,
            "MaxTokenTTL": .string(GoDuration.format(self.logins.lifetime)),
            "TokenNameFormat": .string(AccessPlan.tokenNameFormat),
        ]
        if let old, old["Config"].fields == config, method.allSatisfy({ old[$0.key] == $0.value }) { return }
        method["Config"] = JSONValue(config)
        method["MaxTokens"] = old?.fields["MaxTokens"]
        try await self.put(old == nil ? "auth-method" : "auth-method/\(name)", JSONValue(method), about: name)
    }

    /// Returns the policy's id.
    private func writePolicy(_ name: String, _ rules: String) async throws -> String {
        var path: String = "policy"
        if let old = try await self.find("policy/name/\(name)"), let id = old["ID"].text {
            guard old["Description"].text == Self.mark else {
                throw SetupFailure("The policy \(name) was made by hand. Rename it, or choose another clusterName")
            }
            if old["Rules"].text == rules { return id }
            path = "policy/\(id)"
        }
        let policy = JSONValue(texts: ["Name": name, "Description": Self.mark, "Rules": rules])
        guard let id = try await self.put(path, policy, about: name)["ID"].text else {
            throw APIClientError.unreadable(reason: "a policy has no id")
        }
        return id
    }

    /// Deletes the tokens of earlier Secrets.
    private func writeDNSToken(_ secret: String) async throws {
        let policy: String = try await self.writePolicy("k8s-dns-\(self.plan.clusterName)", AccessPlan.dnsPolicy)
        // The accessor follows from the secret, so that a later run finds the token.
        let hash: [UInt8] = SHA256.hash("accessor \(secret)".utf8).bytes
        let groups: [Range<Int>] = [0..<4, 4..<6, 6..<8, 8..<10, 10..<16]
        let accessor: String = groups.map { Hex.encode(Array(hash[$0])) }.joined(separator: "-")
        let tokens: [JSONValue] = try await self.list("tokens?policy=\(policy)")
        if !tokens.contains(where: { $0["AccessorID"].text == accessor }) {
            let token: [String: JSONValue] = [
                "AccessorID": .string(accessor), "SecretID": .string(secret), "Description": .string(Self.mark),
                "Policies": .array([JSONValue(texts: ["ID": policy])]),
            ]
            // The token has another policy after a change of the cluster's name.
            let old: AgentReply = try await self.serai.send(.GET, "/v1/acl/token/\(accessor)", timeout: .seconds(15))
            try await self.put(old.status == 200 ? "token/\(accessor)" : "token", JSONValue(token), about: "DNS")
        }
        for token in tokens where token["Description"].text == Self.mark && token["AccessorID"].text != accessor {
            try await self.delete("token", token["AccessorID"])
        }
    }

    /// Adds before it deletes, so that a name that stays granted can always log in.
    private func writeRules(of method: String) async throws {
        var surplus: [JSONValue] = try await self.list("binding-rules?authmethod=\(method)")
        for rule in self.plan.rules where rule.method == method {
            let fields: [String: String] = [
                "AuthMethod": method, "Description": Self.mark, "Selector": rule.selector,
                "BindType": rule.bindType, "BindName": rule.bindName,
            ]
            if let index = surplus.firstIndex(where: { old in fields.allSatisfy { old[$0.key].text == $0.value } }) {
                surplus.remove(at: index)
            } else {
                try await self.put("binding-rule", JSONValue(texts: fields), about: rule.selector)
            }
        }
        for rule in surplus where rule["Description"].text == Self.mark {
            try await self.delete("binding-rule", rule["ID"])
        }
    }

    // MARK: - Requests below /v1/acl

    private func find(_ path: String) async throws -> JSONValue? {
        do { return try await self.serai.setupCall(.GET, "/v1/acl/\(path)") } catch {
            guard (error as? APIClientError)?.refusal?.status == 404 else { throw error }
            return nil
        }
    }

    private func list(_ path: String) async throws -> [JSONValue] {
        try await self.serai.setupCall(.GET, "/v1/acl/\(path)").elements
    }

    @discardableResult
    private func put(_ path: String, _ object: JSONValue, about subject: String) async throws -> JSONValue {
        let written: JSONValue = try await self.serai.setupCall(.PUT, "/v1/acl/\(path)", object)
        self.logger.info("wrote \(path): \(subject)")
        return written
    }

    private func delete(_ kind: String, _ id: JSONValue) async throws {
        guard let id = id.text else { throw APIClientError.unreadable(reason: "a \(kind) has no id") }
        _ = try await self.serai.setupCall(.DELETE, "/v1/acl/\(kind)/\(id)")
        self.logger.info("deleted \(kind)/\(id)")
    }
}

extension AgentAPI {
    func setupCall(_ method: HTTPVerb, _ path: String, _ body: JSONValue? = nil) async throws -> JSONValue {
        let reply: AgentReply = try await self.demand(
            method, path, body: body?.encoded(), timeout: .seconds(15), failing: "\(method.rawValue) \(path)")
        return try JSONValue.parse(reply.body)
    }
}
