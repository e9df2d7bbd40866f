import HCL
import Registry

/// The gateways that ignore a field of the `service-defaults` with their own name.
enum IgnoringGateways: Sendable {
    case allGateways
    case ingressGateways
}

extension Registry {
    /// The fields of a gateway's `service-defaults` that it ignores, and that would change the settings of a sidecar. They are
    /// sorted, and named like `RateLimits` or `UpstreamConfig's Limits`.
    public func ignoredSettings(ofGateway name: String, isIngress: Bool) -> [String] {
        guard let own = self.configEntry(.serviceDefaults, name).value else { return [] }
        // The proxy-defaults are for all proxies, so their values are no mistake.
        let shared = self.configEntry(.proxyDefaults, "global").value?.fields
        let settings = ServiceSettings(proxyDefaults: shared, serviceDefaults: own.fields)
        var names: Set<String> = []
        for (path, gateways) in ConfigEntry.Kind.ignoredByGateways where gateways == .allGateways || isIngress {
            let without = EntryFields(own.content.removing(path[...]))
            if ServiceSettings(proxyDefaults: shared, serviceDefaults: without) == settings { continue }
            names.insert((path.prefix(1) + path.dropFirst().suffix(1)).joined(separator: "'s "))
        }
        return names.sorted()
    }
}

extension ConfigEntry.Kind {
    fileprivate static let ignoredByGateways = Self.ignoredFields(in: Self.serviceDefaults.shape, at: [])

    private static func ignoredFields(in shape: [EntryField], at path: [String]) -> [([String], IgnoringGateways)] {
        shape.flatMap { field in
            if let gateways = field.ignoredBy { return [(path + [field.name], gateways)] }
            return Self.ignoredFields(in: field.shape.fields ?? [], at: path + [field.name])
        }
    }
}

extension HCLValue {
    /// Without the field at this path. The path leads into all elements of a list.
    fileprivate func removing(_ path: ArraySlice<String>) -> HCLValue {
        if case .list(let items) = self.content { return HCLValue(.list(items.map { $0.removing(path) })) }
        guard let fields = self.fields else { return self }
        let kept = fields.compactMap { field -> HCLField? in
            guard field.name == path.first else { return field }
            return path.count == 1 ? nil : HCLField(field.name, field.value.removing(path.dropFirst()))
        }
        return HCLValue(.object(kept))
    }
}
