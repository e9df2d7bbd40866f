import Certificates
import ConsulRecords
import JSON
import Registry
import RestorePreview
import Units

// The mesh's CA. With the same trust domain and root, running proxies keep their certificates and their connections.
extension Translation {
    mutating func translateAuthority() {
        let roots: [JSONValue] = self.state.records[.root] ?? []
        guard let config = self.state.records[.authorityConfig]?.last,
            let active = roots.last(where: { $0.flag("Active") })
        else { return }
        let former: FormerAuthority = self.formerAuthority(config, active, older: roots.filter { !$0.flag("Active") })
        let now: UnixSeconds = .init(Int64(self.target.now / 1_000_000_000))
        let stored: MeshAuthorityState? = self.target.present
            .document(MeshAuthorityState.kind, MeshAuthorityState.name).value
            .flatMap { try? MeshAuthorityState(json: $0.body) }
        var state: MeshAuthorityState?
        do throws(CertificatesError) {
            guard config.text("Provider") == "consul" else {
                throw .invalidSetting("its provider is \(config.text("Provider")), whose settings are not used")
            }
            let isKnown: Bool = stored.map { MeshAuthority($0, sealer: self.target.sealer).continues(former) } ?? false
            state = isKnown ? stored : try MeshAuthority.continuing(former, sealer: self.target.sealer, now: now)
            // Consul renews a secondary's intermediate under the same root.
            if isKnown, let stored, !former.material.intermediateCertificate.isEmpty,
                let next = try? MeshAuthority.continuing(former, sealer: self.target.sealer, now: now),
                self.signerEnd(next) > self.signerEnd(stored)
            {
                state = next
            }
            if active.number("PrivateKeyBits") > 256 {
                self.report.remarks.add("The mesh's root keeps its key. The keys that Serai creates are P-256")
            }
        } catch {
            self.replacesAuthority = true
            self.report.leftOut.add(
                "The key of the mesh's CA (\(error)). Serai signs with another root. Running proxies refuse its "
                    + "certificates until they have that root")
            state =
                stored?.trustDomain == former.trustDomain
                ? stored : try? MeshAuthority.succeeding(former, sealer: self.target.sealer, now: now)
        }
        guard let state else { return }
        self.add(Document(kind: MeshAuthorityState.kind, name: MeshAuthorityState.name, body: state.json), from: active)
    }

    private func signerEnd(_ state: MeshAuthorityState) -> Int64 {
        MeshAuthority(state, sealer: self.target.sealer).signerExpiry?.rawValue ?? 0
    }

    private func formerAuthority(_ config: JSONValue, _ active: JSONValue, older: [JSONValue]) -> FormerAuthority {
        var former: FormerAuthority = .init()
        let written: JSONValue = config[field: "Config"]
        former.trustDomain = MeshAuthority.trustDomain(ofCluster: config.text("ClusterID").asciiLowercased)
        former.settings = Self.settings(written)
        former.isGiven = !written.text("PrivateKey").isEmpty
        let trimmed = { (pem: String) -> String in pem.filter { !$0.isWhitespace } }
        let provider: JSONValue? = self.state.records[.providerState]?
            .last { trimmed($0.text("RootCert")) == trimmed(active.text("RootCert")) }
        // A secondary datacenter has the key of an intermediate.
        former.material = MeshAuthorityMaterial(
            privateKey: provider?.text("PrivateKey") ?? "", rootCertificate: active.text("RootCert"),
            intermediateCertificate: provider?.text("IntermediateCert") ?? "")
        former.crossCertificate = active.texts("IntermediateCerts").first ?? ""
        let replaced = { (root: JSONValue) -> UnixSeconds in
            UnixSeconds(Int64((root.time("RotatedOutAt") ?? self.target.now) / 1_000_000_000))
        }
        former.olderRoots = older.map { ($0.text("RootCert"), replaced($0)) }.sorted { $0.1 > $1.1 }
        return former
    }

    /// Consul reads these in any spelling. Settings that Serai would refuse give way to its defaults.
    private static func settings(_ config: JSONValue) -> MeshAuthoritySettings {
        var settings: MeshAuthoritySettings = .init()
        guard let fields = try? JSONFields(config, type: "config", snake: true) else { return settings }
        let lives: [(String, WritableKeyPath<MeshAuthoritySettings, Int64>)] = [
            ("LeafCertTTL", \.leafLife), ("IntermediateCertTTL", \.intermediateLife), ("RootCertTTL", \.rootLife),
        ]
        for (name, life) in lives {
            guard let time = try? fields.duration(name), time > .zero else { continue }
            settings[keyPath: life] = Int64(time.rawValue / 1_000_000_000)
        }
        if case .number(let text)? = fields["CSRMaxPerSecond"], let rate = Double(text) {
            settings.requestsPerSecond = rate
        }
        return settings.complaint == nil ? settings : MeshAuthoritySettings()
    }
}
