import APIClient
import Certificates
import Cryptography
import FoundationEssentials
import JSON
import KubeClient
import KubeMapping
import Logging
import Units

/// The Secrets and the CA that the chart's pods mount. Helm does not own them, so they outlive a release, as its volumes do.
public struct ChartKeys: Sendable {
    /// A server may be added at any time. An expiry would protect nothing, because the token contains the cluster key.
    private static let serverTokenSeconds: Int64 = 50 * 365 * UnixSeconds.day

    static let adminSecret: String = "serai-admin"
    static let resourcesSecret: String = "serai-resources"

    private let kube: KubeClient
    private let base: String
    private let logger: Logger

    public init(namespace: String, kube: KubeClient, logger: Logger) {
        self.kube = kube
        self.base = "/api/v1/namespaces/\(namespace)"
        self.logger = logger
    }

    /// It replaces no key or token.
    /// - Parameter externalCA: in PEM. Nil if the chart runs the servers.
    func createMissing(externalCA: String?) async throws {
        if let externalCA {
            try await self.publish(externalCA: externalCA)
        } else {
            let token: JoinToken = try await self.serverToken()
            if try await self.read(.secrets, Self.adminSecret).version == nil {
                try await self.demandNoData(
                    without: Self.adminSecret,
                    "a management token under `token`. A server that still runs makes one: kubectl exec serai-server-0 -- "
                        + "serai acl token create -policy-name global-management")
            }
            _ = try await self.accessToken(Self.adminSecret, slot: "initial_management")
            // The CA comes after both Secrets, so it shows that they have existed.
            try await self.publish(authorityOf: token)
        }
        _ = try await self.dnsToken()
    }

    /// The CA in PEM.
    func authority() async throws -> String { try await self.read(.configmaps, "serai-ca").data["ca.pem"] ?? "" }

    /// The release's revision for which the servers have got their records. An uninstallation forgets it.
    func revisionWithAccess() async throws -> String? {
        try await self.read(.configmaps, "serai-operator").data["revision-with-access"]
    }

    func note(revisionWithAccess revision: String) async throws {
        try await self.write(["revision-with-access": revision], to: self.read(.configmaps, "serai-operator"))
    }

    func token(in secret: String) async throws -> String {
        guard let token: String = try await self.read(.secrets, secret).data["token"]?.trimmed, !token.isEmpty else {
            throw SetupFailure("The Secret \(secret) is missing, or has no `token`")
        }
        return token
    }

    func dnsToken() async throws -> String { try await self.accessToken("serai-dns", slot: "dns") }

    func metricsToken() async throws -> String { try await self.accessToken("serai-metrics", slot: nil) }

    func resourcesToken() async throws -> String { try await self.accessToken(Self.resourcesSecret, slot: nil) }

    /// Replaces the servers' join token and the CA after a rotation of the cluster key, and the token after its revocation.
    func follow(_ serai: any AgentAPI) async throws {
        var token: JoinToken = try await self.serverToken()
        let key: JSONValue = try await serai.setupCall(.GET, "/v1/operator/cluster-key")
        guard key["Step"].text == "none" else { return }
        let known: [JSONValue] = try await serai.setupCall(.GET, "/v1/operator/join-tokens")["Tokens"].elements
        let isRevoked: Bool = known.contains { $0["ID"].text == token.id && $0["State"].text == "revoked" }
        let endsSoon: Bool = token.expiry < UnixSeconds.now().adding(seconds: Self.serverTokenSeconds / 2)
        if isRevoked || endsSoon || key["Pin"].text != Hex.encode(token.pin) {
            // Otherwise each attempt would leave a token that nobody has.
            try await self.kube.patch("\(self.base)/secrets/serai-keys?dryRun=All", .object([]))
            let order = JSONValue(texts: ["Role": "server", "TTL": "\(Self.serverTokenSeconds)s"])
            let made: JSONValue = try await serai.setupCall(.PUT, "/v1/operator/join-token", order)
            token = try JoinToken.decode(made["Token"].text ?? "")
            try await self.write(["token": token.text], to: self.read(.secrets, "serai-keys"))
        }
        try await self.publish(authorityOf: token)
    }

    private func serverToken() async throws -> JoinToken {
        let stored: Stored = try await self.read(.secrets, "serai-keys")
        if stored.version != nil {
            do { return try JoinToken.decode(stored.data["token"] ?? "") } catch {
                throw SetupFailure("The Secret serai-keys needs a server's join token under `token`: \(error)")
            }
        }
        try await self.demandNoData(without: "serai-keys", "a server's join token under `token`")
        let token = try JoinToken(role: .server, secret: ClusterSecret.generate(), lifetime: Self.serverTokenSeconds)
        try await self.write(["token": token.text], to: stored)
        return token
    }

    /// Kubernetes creates the claims at once, so they alone prove no data.
    private func demandNoData(without secret: String, _ content: String) async throws {
        guard try await self.read(.configmaps, "serai-ca").version != nil,
            try await self.kube.get("\(self.base)/persistentvolumeclaims/data-serai-server-0") != nil
        else { return }
        throw SetupFailure(
            """
            The servers have volumes, but the Secret \(secret) is missing, and a new one would not fit their data. \
            Create it with \(content). To discard the data, uninstall, and delete the claims data-serai-server-N and \
            the ConfigMap serai-ca.
            """)
    }

    /// With a slot, the Secret also has the token as a configuration file. That keeps it out of the process's arguments.
    private func accessToken(_ name: String, slot: String?) async throws -> String {
        let stored: Stored = try await self.read(.secrets, name)
        let text: String = stored.data["token"] ?? UUID().uuidString.lowercased()
        let token: String = text.trimmed
        guard UUID(uuidString: token) != nil else {
            throw SetupFailure("The Secret \(name) needs a UUID under `token`")
        }
        var data: [String: String] = ["token": text]
        data["acl.json"] = slot.map { #"{"acl": {"tokens": {"\#($0)": "\#(token)"}}}"# }
        try await self.write(data, to: stored)
        return token
    }

    // MARK: - The CA

    private func readAuthority() async throws -> Stored {
        let stored: Stored = try await self.read(.configmaps, "serai-ca")
        if stored.version != nil, AuthorityCopies.isDamaged(stored.data["ca.pem"] ?? "") {
            self.logger.warning("the ConfigMap serai-ca has a damaged certificate, which is replaced")
        }
        return stored
    }

    private func publish(authorityOf token: JoinToken) async throws {
        guard let secret = token.clusterSecret else {
            throw SetupFailure("The Secret serai-keys has an agent's join token, but needs a server's")
        }
        let fresh = try Certificate(der: CertificateAuthority(secret).certificateDER)
        let stored: Stored = try await self.readAuthority()
        // Two certificates of one CA may differ in their signatures.
        let old: Certificate? = try? Certificate(der: PEM(stored.data["ca.pem"] ?? "").bytes)
        let kept: Certificate = old.flatMap { $0.content == fresh.content ? $0 : nil } ?? fresh
        try await self.write(["ca.pem": kept.pem, "cluster-id": token.clusterID], to: stored)
    }

    private func publish(externalCA pem: String) async throws {
        let id: String
        do {
            let authorities: [[UInt8]] = try PEM.all(in: pem).map(\.bytes)
            id = try JoinProof(JoinJWT(datacenter: "", jwt: ""), trusting: authorities).verifier.clusterID
        } catch {
            throw SetupFailure("externalServers.ca can't be used: \(error)")
        }
        // The id names a directory on each node.
        guard UUID(uuidString: id) != nil else { throw SetupFailure("externalServers.ca has no cluster's id") }
        try await self.write(["ca.pem": pem, "cluster-id": id], to: self.readAuthority())
    }

    // MARK: - Secrets and ConfigMaps

    private enum Kind: String { case secrets, configmaps }

    private struct Stored {
        let kind: Kind
        let name: String
        /// Nil if the object does not exist.
        let version: String?
        let data: [String: String]
    }

    private func read(_ kind: Kind, _ name: String) async throws -> Stored {
        let object: JSONValue = try await self.kube.get("\(self.base)/\(kind.rawValue)/\(name)") ?? .null
        var data: [String: String] = object["data"].texts
        if kind == .secrets { data = try data.mapValues { String(decoding: try Base64.decode($0), as: UTF8.self) } }
        return Stored(kind: kind, name: name, version: object["metadata"]["resourceVersion"].text, data: data)
    }

    /// Keeps other keys. Fails if somebody has written the object since it was read.
    private func write(_ data: [String: String], to stored: Stored) async throws {
        if data.allSatisfy({ stored.data[$0.key] == $0.value }) { return }
        var meta: [String: String] = ["name": stored.name]
        meta["resourceVersion"] = stored.version
        let encoded: [String: String] = stored.kind == .secrets ? data.mapValues { Base64.encode($0.utf8) } : data
        let object: [String: JSONValue] = ["metadata": JSONValue(texts: meta), "data": JSONValue(texts: encoded)]
        let collection: String = "\(self.base)/\(stored.kind.rawValue)"
        if stored.version == nil {
            try await self.kube.create(collection, JSONValue(object))
        } else {
            try await self.kube.patch("\(collection)/\(stored.name)", JSONValue(object))
        }
        self.logger.info("wrote \(stored.kind.rawValue)/\(stored.name)")
    }
}
