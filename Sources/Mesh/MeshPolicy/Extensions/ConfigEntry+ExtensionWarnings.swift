extension EnvoyExtension {
    /// How many a proxy applies in each direction.
    public static let maxCount: Int = 256
}

extension ConfigEntry {
    /// The warnings about the work that the entry's extensions cause.
    public func extensionWarnings(after old: ConfigEntry?) -> [String] {
        let all: [EnvoyExtension] = EnvoyExtension.all(in: self.fields)
        let earlier: [EnvoyExtension] = old.map { EnvoyExtension.all(in: $0.fields) } ?? []
        var warnings: [String] = []
        let groups: [String: [EnvoyExtension]] = Dictionary(grouping: all) { "\($0.proxyType) \($0.isInbound)" }
        if groups.values.contains(where: { $0.count > EnvoyExtension.maxCount }) {
            warnings.append(
                "a proxy applies only \(EnvoyExtension.maxCount) EnvoyExtensions in each direction. "
                    + "It denies all calls if a further one is Required or ext-authz")
        }
        if all.contains(where: { $0.kind == .wasm && !earlier.contains($0) }) {
            warnings.append(
                "a Wasm module that hangs blocks Envoy, and then new intentions don't apply. "
                    + "serai connect status shows whether the proxies have loaded it")
        }
        return warnings
    }
}
