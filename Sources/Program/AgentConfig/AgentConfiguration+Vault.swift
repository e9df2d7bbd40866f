import Certificates
import JSON
import Units
import VaultCA

extension AgentConfiguration {
    private static let block = "connect.ca_config"
    /// Keys that both providers have. `cluster_id` is not part of the API's `Config`.
    private static let commonKeys = [
        "LeafCertTTL", "IntermediateCertTTL", "RootCertTTL", "CSRMaxPerSecond", "PrivateKeyType", "PrivateKeyBits",
    ]

    /// Only servers use the provider. Client agents often have the same block, and pass over it.
    mutating func readCAProvider(_ reader: ConfigurationReader) throws(AgentConfigurationError) {
        let provider = reader.text("connect.ca_provider") ?? "consul"
        guard ["consul", "vault"].contains(provider) else {
            let way = "for your own CA, set root_cert, intermediate_cert and private_key in ca_config"
            throw .invalid(
                key: "connect.ca_provider",
                why: "\"\(provider)\" is not offered, only \"consul\" and \"vault\"; \(way)",
                place: nil)
        }
        guard case .object(let written) = reader.tree.value(at: Self.block) ?? .object([:]) else { return }
        func key(_ name: String) -> String? { written.keys.first { $0.filter { $0 != "_" } == name.asciiLowercased } }
        func warn(of names: [String], _ why: String) {
            for path in names.compactMap(key).map({ "\(Self.block).\($0)" }) {
                self.warnings.append("\(reader.origins[path].map { "\($0): " } ?? "")\(path) has no effect: \(why)")
            }
        }
        if provider == "consul" {
            warn(of: VaultSettings.keys, "it needs ca_provider = \"vault\"")
            return warn(of: ["PrivateKeyType", "PrivateKeyBits"], "keys are P-256")
        }
        guard self.server else { return }
        warn(of: ["PrivateKey", "RootCert", "IntermediateCert"], "Vault has the root")
        self.meshMaterial = .init()
        var config: [String: JSONValue] = [:]
        do throws(JSONError) {
            for name in VaultSettings.keys + Self.commonKeys {
                if let value = key(name).flatMap({ written[$0] }) { config[name] = try JSONValue.parse(value.json) }
            }
            self.meshVault = try VaultAuthority.Wish(JSONValue(config))
        } catch {
            throw .invalid(key: Self.block, why: error.text, place: nil)
        }
    }
}

extension ConfigurationKeys {
    static let vault: [ConfigurationKey] = [
        .used("connect.ca_config.address", .text, "the URL of Vault"),
        .live("connect.ca_config.token", .text, "a token of Vault; set either it or `auth_method`"),
        .live(
            "connect.ca_config.auth_method", .any,
            "a [login at Vault](../guides/mesh/vault.md#log-in) with `type`, `mount_path` and `params`"),
        .used("connect.ca_config.root_pki_path", .text, "the PKI mount of the root; created if missing"),
        .used("connect.ca_config.namespace", .text, "the namespace of Vault Enterprise"),
        .used(
            "connect.ca_config.root_pki_namespace", .text, default: "`namespace`",
            "the namespace of the root's mount"),
        .used(
            "connect.ca_config.private_key_type", .text, default: "`ec`",
            "`ec` or `rsa`, for a root that Vault creates. All other keys are P-256"),
        // Consul takes the number and the flag as text, too. `VaultSettings` checks them.
        .used("connect.ca_config.private_key_bits", .any, default: "256; 2048 for `rsa`", "its size"),
        .used(
            "connect.ca_config.ca_file", .text, default: "the system's",
            "the CAs that Vault's certificate is checked with"),
        .used("connect.ca_config.ca_path", .text, "a directory of such files, if `ca_file` is not set"),
        .used("connect.ca_config.cert_file", .text, "a client certificate for Vault"),
        .used("connect.ca_config.key_file", .text, "its key"),
        .used(
            "connect.ca_config.tls_server_name", .text, default: "the host of `address`",
            "the name that Vault's certificate must have"),
        .used("connect.ca_config.tls_skip_verify", .any, default: "false", "accepts any certificate of Vault"),
        .ignored("connect.ca_config.intermediate_pki_path", VaultSettings.noIntermediateMount),
        .ignored("connect.ca_config.intermediate_pki_namespace", VaultSettings.noIntermediateMount),
    ]
}
