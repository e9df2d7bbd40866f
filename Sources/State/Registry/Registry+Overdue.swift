import Units

extension Registry {
    /// Returns the critical service checks that limit how long their service may stay critical
    /// (`Definition.DeregisterCriticalServiceAfter`). While a check's modify index is unchanged, its status is
    /// unchanged, too. The cluster must enforce the limit because the agent that runs the check may be gone.
    public func checksWithALimit() -> [(check: HealthCheck, limit: Nanoseconds)] {
        var found: [(HealthCheck, Nanoseconds)] = []
        self.checksByStatus.forEach(in: CheckStatus.critical.key) { key in
            guard let check = self.checks.get(key), !check.serviceID.isEmpty, let limit = check.criticalLimit else {
                return
            }
            found.append((check, limit))
        }
        return found
    }
}

extension HealthCheck {
    /// Searching for these bytes is safe: the definition is canonical JSON, and a string value can't contain an
    /// unescaped quotation mark.
    var criticalLimit: Nanoseconds? {
        if self.definitionJSON.isEmpty { return nil }
        let key = Array(#""DeregisterCriticalServiceAfter":""#.utf8)
        guard let start = self.definitionJSON.firstRange(of: key)?.upperBound else { return nil }
        let value = self.definitionJSON[start...].prefix { $0 != UInt8(ascii: "\"") }
        guard let limit = GoDuration.parse(String(decoding: value, as: UTF8.self)), limit > .zero else { return nil }
        return limit
    }
}
