import Certificates
import ClusterAPI
import JSON
import MeshCA
import Units

/// The PKI mount of Vault that has the mesh's root.
struct VaultMount: Sendable {
    let client: VaultClient
    let mount: VaultSettings.Mount

    /// Vault's own 30 s would allow less difference between clocks than the mesh does.
    private static let backdating = JSONValue.string("\(MeshAuthoritySettings.backdating)s")

    private func send(
        _ path: String, _ body: [String: JSONValue]? = nil, seconds: Int64 = 5, isRepeatable: Bool = true
    ) async throws(ClusterError) -> VaultClient.Reply {
        try await self.client.send(
            "\(self.mount.path)/\(path)", body, namespace: self.mount.namespace, seconds: seconds,
            isRepeatable: isRepeatable)
    }

    /// The CA that the mount signs with.
    func issuer(now: UnixSeconds) async throws(ClusterError) -> ExternalIssuer {
        let own = try await self.send("ca/pem")
        if Self.isEmpty(own) || Self.isMissing(own) { throw .vault("Vault has no CA at \(self.mount.path)") }
        let (certificate, chain) = (try own.demandSuccess().text, try await self.send("ca_chain").demandSuccess().text)
        do throws(CertificatesError) {
            return try ExternalIssuer(certificate: certificate, others: chain, now: now)
        } catch {
            throw ClusterError(changingAuthority: error)
        }
    }

    private static func isEmpty(_ reply: VaultClient.Reply) -> Bool {
        reply.status == 204 || reply.status == 200 && reply.body.isEmpty
    }

    /// Everybody may read the CA of a mount. So a refusal means that there is no mount, and the policy does not name it.
    private static func isMissing(_ reply: VaultClient.Reply) -> Bool { reply.status == 404 || reply.status == 403 }

    /// Creates the mount and its root, as far as they are missing.
    /// - Returns: true if it has created a root.
    func createIfMissing(trustDomain: String, life: Int64) async throws(ClusterError) -> Bool {
        let found = try await self.send("ca/pem")
        let time = JSONValue.string("\(life)s")
        if Self.isMissing(found) {
            let body: [String: JSONValue] = [
                "type": .string("pki"), "description": .string("The root of Serai's mesh"),
                "config": JSONValue(["max_lease_ttl": time, "default_lease_ttl": time]),
            ]
            let made = try await self.client.send(
                "sys/mounts/\(self.mount.path)", body, namespace: self.mount.namespace)
            guard made.status < 300 else {
                throw .vault("Vault has no CA at \(self.mount.path), and \(made.complaint)")
            }
        } else if !Self.isEmpty(found) {
            try found.demandSuccess()
            return false
        }
        // Roots need different names, or one can't sign the next.
        let name = "Serai mesh root " + String(UInt32.random(in: 0x1000_0000 ... .max), radix: 16)
        var body = Self.certificate(name, trustDomain: trustDomain, life: life)
        body["key_type"] = .string(self.mount.keyType)
        body["key_bits"] = .number("\(self.mount.keyBits)")
        // A large RSA key takes seconds.
        try await self.send("root/generate/internal", body, seconds: 60, isRepeatable: false).demandSuccess()
        return true
    }

    private static func certificate(_ name: String, trustDomain: String, life: Int64) -> [String: JSONValue] {
        [
            "common_name": .string(name), "exclude_cn_from_sans": .bool(true),
            "uri_sans": .string("spiffe://\(trustDomain)"), "ttl": .string("\(life)s"),
            "not_before_duration": Self.backdating,
        ]
    }

    /// Has Vault sign a new key. The mount's `max_lease_ttl` and the end of its CA may cut `life` short.
    func intermediate(
        under issuer: ExternalIssuer, trustDomain: String, life: Int64, clock: () -> UnixSeconds
    ) async throws(ClusterError) -> ExternalIntermediate {
        let request = try changing { () throws(CertificatesError) in try IntermediateRequest() }
        let pem: String = try await self.sign(
            request.pem, name: request.name, signsOnlyLeaves: true, under: issuer, trustDomain: trustDomain, life: life,
            now: clock())
        let now = clock()
        return try changing { () throws(CertificatesError) in try request.signed(pem, by: issuer, now: now) }
    }

    /// - Returns: the intermediate for a PKCS #10 request. Both are in PEM.
    func sign(
        _ request: String, name: String, signsOnlyLeaves: Bool, under issuer: ExternalIssuer, trustDomain: String,
        life: Int64, now: UnixSeconds
    ) async throws(ClusterError) -> String {
        // Some mounts refuse a life beyond that of their CA, and old versions of Vault grant it.
        let room = max(1, issuer.end.rawValue - now.rawValue - 5)
        var body = Self.certificate(name, trustDomain: trustDomain, life: min(life, room))
        body["csr"] = .string(request)
        if signsOnlyLeaves { body["max_path_length"] = .number("0") }
        var reply = try await self.send("root/sign-intermediate", body)
        if reply.status == 400 {
            // Vault signs nothing that begins before its CA, and that may be younger than an hour.
            body["not_before_duration"] = nil
            reply = try await self.send("root/sign-intermediate", body)
        }
        return try reply.demandText("data", "certificate")
    }

    /// Has `issuer` sign another root. It need no longer be the default issuer of the mount.
    func crossSign(_ root: String, by issuer: ExternalIssuer) async throws(ClusterError) -> String {
        var path = "root"
        if !issuer.isShown(by: try await self.send("ca/pem").demandSuccess().text) {
            path = "issuer/\(try await self.id(of: issuer))"
        }
        return try await self.send("\(path)/sign-self-issued", ["certificate": .string(root)])
            .demandText("data", "certificate")
    }

    private func id(of issuer: ExternalIssuer) async throws(ClusterError) -> String {
        let listed = try await self.send("issuers?list=true").demandSuccess()["data", "keys"]?.elements ?? []
        for id in listed.prefix(32).compactMap(\.text) {
            if issuer.isShown(by: try await self.send("issuer/\(PercentEncoding.of(id))/pem").text) { return id }
        }
        throw .vault("the mount \(self.mount.path) no longer has that root")
    }
}

/// Turns an error about certificates into the answer for the operator.
func changing<Value>(_ body: () throws(CertificatesError) -> Value) throws(ClusterError) -> Value {
    do throws(CertificatesError) { return try body() } catch { throw ClusterError(changingAuthority: error) }
}
