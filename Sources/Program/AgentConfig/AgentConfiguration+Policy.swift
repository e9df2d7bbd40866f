import Certificates
import HCL
import HTTPAPI
import LocalAgent
import MeshPolicy

extension AgentConfiguration {
    mutating func readMeshPolicy(_ reader: ConfigurationReader) {
        self.attempt { try $0.validateAuthority(reader) }
        self.attempt { try $0.readSidecarPorts(reader) }
        self.readConfigEntries(reader)
    }

    private mutating func readSidecarPorts(_ reader: ConfigurationReader) throws(AgentConfigurationError) {
        let ports = try [("ports.sidecar_min_port", 21_000), ("ports.sidecar_max_port", 21_255)].map {
            key, standard throws(AgentConfigurationError) in
            let port = try reader.count(key) ?? standard
            if port > 65_535 { throw .invalid(key: key, why: "must be at most 65535, not \(port)", place: nil) }
            return UInt32(max(port, 0))
        }
        if ports.contains(0) {
            // A port of 0 turns the automatic choice off, so each sidecar must specify its own port.
            self.local.sidecarPorts = nil
        } else if ports[0] > ports[1] {
            throw .invalid(
                key: "ports.sidecar_min_port", why: "\(ports[0]) is more than sidecar_max_port, \(ports[1])", place: nil
            )
        } else {
            self.local.sidecarPorts = ports[0]...ports[1]
        }
    }

    private mutating func readConfigEntries(_ reader: ConfigurationReader) {
        let key = "config_entries.bootstrap"
        let written: [ConfigurationValue] =
            switch reader.tree.value(at: key) {
            case nil, .null: []
            case .list(let items): items
            case .some(let one): [one]
            }
        for (place, value) in written.enumerated() {
            do throws(ConfigEntryError) {
                let entry = try ConfigEntry(reading: value.placed)
                self.configEntries.append(entry)
                self.warnings += entry.settingsWithoutEffect.map { "\(key): entry \(place + 1): \($0)" }
            } catch {
                let why = "entry \(place + 1): \(error.text)"
                self.problems.append(.invalid(key: key, why: why, place: reader.origins[key]))
            }
        }
    }

    private mutating func validateAuthority(_ reader: ConfigurationReader) throws(AgentConfigurationError) {
        try self.readCAProvider(reader)
        if let complaint = self.meshAuthority.complaint {
            throw .invalid(key: "connect.ca_config", why: complaint, place: nil)
        }
    }
}

extension ConfigurationKeys {
    static let policy: [ConfigurationKey] =
        [
            .used(
                "default_intention_policy", .choice(\.http.intentionFallback, "allow or deny"), default: "`deny`",
                "`allow` or `deny` for calls that no intention matches; must be the same on every node"),
            .used(
                "connect.ca_provider", .text, default: "`consul`",
                "`consul`, or `vault` for [a root in Vault](../guides/mesh/vault.md)"),
            .used(
                "connect.ca_config.leaf_cert_ttl", .seconds(\.meshAuthority.leafLife), default: "72h",
                "lifetime of service certificates. The `ca_config` keys count only when the mesh's CA is created; later use "
                    + "`serai connect ca set-config`"),
            .used(
                "connect.ca_config.cluster_id", .label(\.meshClusterID), default: "the cluster's id",
                "the trust domain is this id and `.consul`, and never changes; set it to continue the CA of another cluster"
            ),
            .used(
                "connect.ca_config.intermediate_cert_ttl", .seconds(\.meshAuthority.intermediateLife), default: "8760h",
                "lifetime of the intermediate"),
            .used(
                "connect.ca_config.root_cert_ttl", .seconds(\.meshAuthority.rootLife), default: "87600h",
                "lifetime of the root"),
            .used(
                "connect.ca_config.csr_max_per_second", .number(\.meshAuthority.requestsPerSecond),
                default: "50", "certificates that one server signs in a second; 0: no limit"),
            .used(
                "connect.ca_config.private_key", .text(\.meshMaterial.privateKey),
                "key in PEM for [your own CA](../guides/mesh/certificates.md#use-your-own-ca)"),
            .used("connect.ca_config.root_cert", .text(\.meshMaterial.rootCertificate), "its root certificate in PEM"),
            .used(
                "connect.ca_config.intermediate_cert", .text(\.meshMaterial.intermediateCertificate),
                "its intermediate certificate in PEM"),
            .live(
                "config_entries.bootstrap", .any,
                "configuration entries that a server creates at its start if they do not exist; a reload creates added ones"
            ),
        ] + vault
}
