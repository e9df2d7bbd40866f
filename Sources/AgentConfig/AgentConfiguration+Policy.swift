import Certificates
import HCL
import MeshPolicy
import Units

extension AgentConfiguration {
    mutating func takePolicy(_ reader: ConfigurationReader) throws(AgentConfigurationError) {
        if let text = reader.text("default_intention_policy") {
            guard let action = Intention.Action(rawValue: text) else {
                throw .invalid(
                    key: "default_intention_policy", why: "must be allow or deny, not \(text)", place: nil)
            }
            self.intentionFallback = action
        }
        try self.takeAuthority(reader)
        let ports = try [("ports.sidecar_min_port", 21_000), ("ports.sidecar_max_port", 21_255)].map {
            key, standard throws(AgentConfigurationError) in
            let port = try reader.count(key) ?? standard
            if port > 65_535 { throw .invalid(key: key, why: "must be at most 65535, not \(port)", place: nil) }
            return UInt32(max(port, 0))
        }
        if ports.contains(0) {
            // A port of 0 turns the automatic choice off, so each sidecar must specify its own port.
            self.sidecarPorts = nil
        } else if ports[0] > ports[1] {
            throw .invalid(
                key: "ports.sidecar_min_port", why: "\(ports[0]) is more than sidecar_max_port, \(ports[1])", place: nil
            )
        } else {
            self.sidecarPorts = ports[0]...ports[1]
        }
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
                throw .invalid(key: key, why: "entry \(place + 1): \(error.text)", place: reader.origins[key])
            }
        }
    }

    /// The settings of the mesh's CA. The keys are those of `serai connect ca`, in lower case.
    private mutating func takeAuthority(_ reader: ConfigurationReader) throws(AgentConfigurationError) {
        if let provider = reader.text("connect.ca_provider"), provider != "consul" {
            let way = "for your own CA, set root_cert, intermediate_cert and private_key in ca_config"
            throw .invalid(
                key: "connect.ca_provider", why: "\"\(provider)\" is not offered, only \"consul\"; \(way)", place: nil)
        }
        let place = "connect.ca_config."
        func seconds(_ key: String, _ target: inout Int64) throws(AgentConfigurationError) {
            guard let time = try reader.duration(place + key) else { return }
            target = Int64(clamping: time.rawValue / 1_000_000_000)
        }
        try seconds("leaf_cert_ttl", &self.meshAuthority.leafLife)
        try seconds("intermediate_cert_ttl", &self.meshAuthority.intermediateLife)
        try seconds("root_cert_ttl", &self.meshAuthority.rootLife)
        if let rate = try reader.count(place + "csr_max_per_second") {
            self.meshAuthority.requestsPerSecond = Double(rate)
        }
        self.meshMaterial = MeshAuthorityMaterial(
            privateKey: reader.text(place + "private_key") ?? "",
            rootCertificate: reader.text(place + "root_cert") ?? "",
            intermediateCertificate: reader.text(place + "intermediate_cert") ?? "")
        if let id = reader.text(place + "cluster_id") {
            guard Self.isLabel(id) else {
                throw .invalid(
                    key: place + "cluster_id", why: "must be at most 63 letters, digits, - and _, not \(id)",
                    place: nil)
            }
            self.meshClusterID = id.lowercased()
        }
        if let complaint = self.meshAuthority.complaint {
            throw .invalid(key: "connect.ca_config", why: complaint, place: nil)
        }
    }
}
