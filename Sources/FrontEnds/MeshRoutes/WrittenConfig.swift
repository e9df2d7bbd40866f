import Certificates
import JSON
import Units
import VaultCA

/// The secrets in the `Config` of the mesh's CA. Terraform compares it with what it wrote, so nothing else changes.
enum WrittenConfig {
    private static let secrets: Set<String> = ["privatekey", "token", "roleid", "secretid", "jwt"]
    private static let hidden = JSONValue.string(MeshAuthorityMaterial.hiddenKey)

    /// `RootPKIPath` and `root_pki_path` are the same key.
    static func folded(_ name: String) -> String { name.asciiLowercased.filter { $0 != "_" } }

    static func hidingSecrets(_ config: JSONValue) -> JSONValue {
        self.replacingSecrets(config) { _, value in value == .string("") ? value : self.hidden }
    }

    /// Puts the stored secret in place of each `hidden`, if it is stored at the same place. Vault repeats the values of other
    /// fields in its errors. A request that names another receiver gets no secret.
    /// - Returns: also the name of a secret for Vault that is not known.
    static func resolving(_ config: JSONValue, from stored: JSONValue?) -> (config: JSONValue, unknown: String?) {
        var known: [[String]: JSONValue] = [:]
        if let stored, self.receiver(stored) == self.receiver(config) {
            _ = self.replacingSecrets(stored) { place, value in
                known[place.map(self.folded)] = value
                return value
            }
        }
        var unknown: String?
        let whole = self.replacingSecrets(config) { place, value in
            guard value == self.hidden else { return value }
            let key: [String] = place.map(self.folded)
            // The CA itself knows its key, also without a stored `Config`.
            if known[key] == nil, key != ["privatekey"] { unknown = place.last }
            return known[key] ?? value
        }
        return (whole, unknown)
    }

    /// Nil for the built-in CA.
    private static func receiver(_ config: JSONValue) -> [String]? { (try? VaultSettings(config))?.receiver }

    private static func replacingSecrets(
        _ value: JSONValue, at place: [String] = [], _ replace: ([String], JSONValue) -> JSONValue
    ) -> JSONValue {
        switch value {
        case .array(let elements): return .array(elements.map { self.replacingSecrets($0, at: place, replace) })
        case .object(let fields):
            return .object(
                fields.map { field in
                    let inner: [String] = place + [field.name]
                    let isSecret = self.secrets.contains(self.folded(field.name)) && !field.value.isNull
                    return JSONValue.Field(
                        name: field.name,
                        value: isSecret
                            ? replace(inner, field.value) : self.replacingSecrets(field.value, at: inner, replace)
                    )
                })
        case .null, .bool, .number, .string: return value
        }
    }
}
