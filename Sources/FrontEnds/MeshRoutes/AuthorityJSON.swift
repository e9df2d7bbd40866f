import Certificates
import HTTPAPI
import JSON
import Registry
import Units
import VaultCA

/// The configuration of the mesh's CA in Consul's API.
enum AuthorityJSON {
    static func configuration(_ config: JSONValue, isInVault: Bool, _ document: Document, _ writer: inout JSONWriter) {
        writer.object { writer in
            writer.field("Provider", isInVault ? "vault" : "consul")
            writer.field("Config") { $0.value(config) }
            writer.field("State") { $0.null() }
            writer.field("ForceWithoutCrossSigning", false)
            writer.indexes(document.createIndex, document.modifyIndex)
        }
    }

    /// The `Config` of a CA for which nobody has written one.
    static func effectiveConfig(_ state: MeshAuthorityState) -> JSONValue {
        let (settings, given) = (state.settings, state.shownMaterial)
        var rate = JSONWriter()
        rate.number(settings.requestsPerSecond)
        let texts = [
            "IntermediateCert": given.intermediateCertificate,
            "IntermediateCertTTL": self.text(settings.intermediateLife),
            "LeafCertTTL": self.text(settings.leafLife), "PrivateKey": given.privateKey, "PrivateKeyType": "ec",
            "RootCert": given.rootCertificate, "RootCertTTL": self.text(settings.rootLife),
        ]
        var fields = texts.filter { !$0.value.isEmpty }.mapValues(JSONValue.string)
        fields["CSRMaxConcurrent"] = .number("\(settings.requestsAtOnce)")
        fields["CSRMaxPerSecond"] = .number(rate.text())
        fields["PrivateKeyBits"] = .number("256")
        if settings.isForTests { fields["SkipValidate"] = .bool(true) }
        return JSONValue(fields)
    }

    /// Whole hours are written like `72h`, as operators do. All other durations have Go's format.
    private static func text(_ seconds: Int64) -> String {
        seconds % 3600 == 0 ? "\(seconds / 3600)h" : GoDuration.format(.seconds(UInt64(max(0, seconds))))
    }

    /// The content of a `PUT` request.
    struct Change {
        var isForVault = false
        /// As it was written.
        var config = JSONValue.null
        var settings = MeshAuthoritySettings()
        var material = MeshAuthorityMaterial()
        var withoutCrossSigning = false
        /// The reason if this CA does not support the change.
        var complaint: String?

        /// The keys of `config` that the provider does not read, or that change nothing.
        var keysWithoutEffect: [String] {
            let common = [
                "LeafCertTTL", "IntermediateCertTTL", "RootCertTTL", "CSRMaxPerSecond", "CSRMaxConcurrent",
                "SkipValidate", "PrivateKeyType", "PrivateKeyBits",
            ]
            let own = self.isForVault ? VaultSettings.keys : ["PrivateKey", "RootCert", "IntermediateCert"]
            let known = Set((common + own).map(WrittenConfig.folded))
            return self.config.fields.filter {
                $0.value != .string("") && !known.contains(WrittenConfig.folded($0.key))
            }
            .keys.sorted()
        }
    }

    static func change(_ json: JSONValue) throws(JSONError) -> Change {
        let fields = try JSONFields(json, type: "structs.CAConfiguration", snake: true)
        var change = Change()
        let provider = try fields.string("Provider")
        change.isForVault = provider == "vault"
        if provider != "consul", !change.isForVault {
            change.complaint =
                "Provider: \"\(provider)\" is not offered, only \"consul\" and \"vault\". For your own CA, set RootCert, "
                + "IntermediateCert and PrivateKey"
        }
        if let state = fields["State"], state != .object([]) {
            change.complaint = "State: only the provider can change it"
        }
        change.withoutCrossSigning = try fields.bool("ForceWithoutCrossSigning")
        guard let config = try fields.object("Config", type: "map[string]interface {}") else {
            change.config = .object([])
            return change
        }
        change.config = JSONValue(fields["Config"]?.fields ?? [:])
        let spellings: [String: [String]] = Dictionary(grouping: change.config.fields.keys, by: WrittenConfig.folded)
        let written: [String: JSONValue] = change.config.fields
        for names in spellings.values where names.contains(where: { written[$0] != written[names[0]] }) {
            let both: String = names.sorted().prefix(2).map { String($0.prefix(64)) }.joined(separator: " and ")
            change.complaint = "Config: \(both) are the same key, and have different values: keep one of them"
        }
        try self.read(config, &change.settings)
        if change.isForVault { return change }
        change.material = MeshAuthorityMaterial(
            privateKey: try config.string("PrivateKey"), rootCertificate: try config.string("RootCert"),
            intermediateCertificate: try config.string("IntermediateCert"))
        let (type, bits) = (try config.string("PrivateKeyType"), try config.looseCount("PrivateKeyBits"))
        if !["", "ec"].contains(type) || ![0, 256].contains(bits) {
            change.complaint = "PrivateKeyType: only \"ec\" with 256 bits is offered"
        }
        return change
    }

    private static func read(_ config: JSONFields, _ settings: inout MeshAuthoritySettings) throws(JSONError) {
        func seconds(_ name: String, _ path: WritableKeyPath<MeshAuthoritySettings, Int64>) throws(JSONError) {
            guard let time = try config.duration(name), time > .zero else { return }
            settings[keyPath: path] = Int64(clamping: time.rawValue / 1_000_000_000)
        }
        try seconds("LeafCertTTL", \.leafLife)
        try seconds("IntermediateCertTTL", \.intermediateLife)
        try seconds("RootCertTTL", \.rootLife)
        settings.isForTests = try config.looseBool("SkipValidate")
        settings.requestsAtOnce = Int(try config.looseCount("CSRMaxConcurrent"))
        switch config.loose("CSRMaxPerSecond")["CSRMaxPerSecond"] {
        case nil: break
        case .number(let text): settings.requestsPerSecond = Double(text) ?? -1
        case .some(let value): throw config.mismatch(value, "CSRMaxPerSecond", "float32")
        }
    }
}
