import APIClient
import Certificates
import Cryptography
import FoundationEssentials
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
    /// A kubelet updates the file of a Secret up to 90 s late.
    private static let mountSeconds: Int64 = 120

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

    /// - Parameters:
    ///   - ownsServers: true also brings the servers' join token and the CA up to date.
    ///   - checksTokens: false lists the tokens of logins only after the deletion of a binding rule.
    ///   - isRepeated: true leaves the deletion of an earlier token for DNS to a later run, when agents have the new one.
    func reconcile(ownsServers: Bool, checksTokens: Bool, isRepeated: Bool = false) async throws {
        let keys = ChartKeys(namespace: self.plan.namespace, kube: self.kube, logger: self.logger)
        // The methods come first, because they claim the cluster's name.
        for method in self.plan.methods { try await self.writeMethod(method, ownsServers: ownsServers, opens: false) }
        try await self.writeToken(
            keys.dnsToken(), policy: self.plan.dnsName, rules: AccessPlan.dnsPolicy, isMounted: isRepeated)
        if self.plan.syncs { _ = try await self.writePolicy(self.plan.syncName, self.plan.syncPolicy) }
        for method in self.plan.methods {
            let hasDeleted: Bool = try await self.writeRules(of: method)
            try await self.writeMethod(method, ownsServers: ownsServers, opens: true)
            guard hasDeleted || checksTokens else { continue }
            for token in try await self.list("tokens?authmethod=\(method)") where self.plan.revokes(token) {
                try await self.delete("token", token["AccessorID"])
            }
        }
        if ownsServers { try await keys.follow(self.serai) }
    }

    /// True if the servers have neither the pods' auth method nor the policy for DNS.
    func isAbsent() async throws -> Bool {
        guard try await self.find("policy/name/\(self.plan.dnsName)") == nil else { return false }
        return try await self.find("auth-method/\(self.plan.clusterName)") == nil
    }

    /// - Parameter opens: false only creates a missing method, and it admits nobody. A sidecar stops if a method knows its
    ///   account and has no rule for it, so the rules must come in between.
    private func writeMethod(_ name: String, ownsServers: Bool, opens: Bool) async throws {
        let system: JSONValue = try await self.kube.get("/api/v1/namespaces/kube-system") ?? .null
        guard let uid = system["metadata"]["uid"].text else { throw SetupFailure("kube-system does not exist") }
        let owner: JSONValue = .string("\(Self.mark) kube-system=\(uid)")
        let old: JSONValue? = try await self.find("auth-method/\(name)")
        if let old, old["Description"] != owner {
            // The chart's own servers have such a method only from the backup of an earlier Kubernetes.
            guard ownsServers, old["Description"].text?.hasPrefix(Self.mark) == true else {
                throw SetupFailure(
                    """
                    The auth method \(name) belongs to another Kubernetes, or was made by hand. Choose another \
                    clusterName. If nobody uses the method any more: serai acl auth-method delete -name \(name)
                    """)
            }
            if !opens { return }
            // The sync would wait for the TTL of its predecessor's node.
            _ = try await self.serai.setupCall(
                .PUT, "/v1/catalog/deregister", JSONValue(texts: ["Node": self.plan.syncName]))
            self.logger.warning("took over the auth method \(name) from an earlier Kubernetes")
        }
        if old != nil, !opens { return }
        let audience: String = opens ? SidecarPlan.audience : "nobody-\(uid)"
        let algorithms: [String] = ["RS256", "ES256", "ES384", "ES512"]
        var config: [String: JSONValue] = [
            "JWKSURL": .string(self.logins.jwksURL), "BoundAudiences": .array([.string(audience)]),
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
        let prefix: String = "# datacenter "
        let heading: String = prefix + self.plan.datacenter + "\n"
        if let old = try await self.find("policy/name/\(name)"), let id = old["ID"].text {
            guard old["Description"].text == Self.mark else {
                throw SetupFailure("The policy \(name) was made by hand. Rename it, or choose another clusterName")
            }
            let stored: String = old["Rules"].text ?? ""
            let hasHeading: Bool = stored.hasPrefix(prefix)
            if (hasHeading ? String(stored.drop { $0 != "\n" }.dropFirst()) : stored) == rules { return id }
            if hasHeading, !stored.hasPrefix(heading), !self.plan.datacenter.isEmpty {
                throw SetupFailure(
                    """
                    The policy \(name) belongs to a Kubernetes of the same name in another datacenter. Give both the same \
                    sync.enabled and mesh.resources, or install with another clusterName. If that one is gone, delete the policy
                    """)
            }
            path = "policy/\(id)"
        }
        let text: String = self.plan.datacenter.isEmpty ? rules : heading + rules
        let policy = JSONValue(texts: ["Name": name, "Description": Self.mark, "Rules": text])
        guard let id = try await self.put(path, policy, about: name)["ID"].text else {
            throw APIClientError.unreadable(reason: "a policy has no id")
        }
        return id
    }

    /// Deletes the tokens of earlier Secrets.
    /// - Parameter isMounted: true keeps them until all kubelets have updated their files.
    func writeToken(_ secret: String, policy name: String, rules: String, isMounted: Bool = false) async throws {
        let policy: String = try await self.writePolicy(name, rules)
        // The accessor follows from the secret, so that a later run finds the token.
        let hash: [UInt8] = SHA256.hash("accessor \(secret)".utf8).bytes
        let groups: [Range<Int>] = [0..<4, 4..<6, 6..<8, 8..<10, 10..<16]
        let accessor: String = groups.map { Hex.encode(Array(hash[$0])) }.joined(separator: "-")
        let tokens: [JSONValue] = try await self.list("tokens?policy=\(policy)")
        let mark: String = Self.mark + (self.plan.datacenter.isEmpty ? "" : " datacenter=\(self.plan.datacenter)")
        if !tokens.contains(where: { $0["AccessorID"].text == accessor && $0["Description"].text == mark }) {
            let token: [String: JSONValue] = [
                "AccessorID": .string(accessor), "SecretID": .string(secret), "Description": .string(mark),
                "Policies": .array([JSONValue(texts: ["ID": policy])]),
            ]
            // The token has another policy after a change of the cluster's name.
            let old: AgentReply = try await self.serai.send(.GET, "/v1/acl/token/\(accessor)", timeout: .seconds(15))
            try await self.put(old.status == 200 ? "token/\(accessor)" : "token", JSONValue(token), about: name)
        }
        if isMounted {
            let created: String? = tokens.first { $0["AccessorID"].text == accessor }?["CreateTime"].text
            guard let time = created.flatMap(RFC3339.parse),
                Int64(Date().timeIntervalSince1970) - Int64(time / 1_000_000_000) > Self.mountSeconds
            else { return }
        }
        for token in tokens where token["Description"].text == mark && token["AccessorID"].text != accessor {
            try await self.delete("token", token["AccessorID"])
        }
    }

    /// Adds before it deletes, so that a name that stays granted can always log in. True if a rule was deleted.
    private func writeRules(of method: String) async throws -> Bool {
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
        surplus.removeAll { $0["Description"].text != Self.mark }
        for rule in surplus { try await self.delete("binding-rule", rule["ID"]) }
        return !surplus.isEmpty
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
