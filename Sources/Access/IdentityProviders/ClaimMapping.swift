import AccessPolicy
import JSON

extension AuthMethodSettings {
    /// The names of binding rules, from the claims of a checked token. A claim that is missing has no name.
    public func identity(from claims: [String: JSONValue]) throws(IdentityError) -> ProvenIdentity {
        var identity = ProvenIdentity()
        for (claim, name) in self.claims {
            guard let value = claims.value(at: claim) else { continue }
            guard let text = value.plainText else {
                throw .unusableClaim("error converting claim '\(claim)' to string from unknown type \(value.kind)")
            }
            identity.values[name] = text
        }
        for (claim, name) in self.listClaims {
            guard let value = claims.value(at: claim) else { continue }
            // Some providers write a list of one element as the element alone.
            let elements = if case .array(let elements) = value { elements } else { [value] }
            let texts = elements.compactMap(\.plainText)
            guard texts.count == elements.count else {
                throw .unusableClaim("\"\(claim)\" list claim could not be converted to string list")
            }
            identity.lists[name] = texts.filter { !$0.isEmpty }
        }
        return identity
    }

    /// True when a rule of the method needs a claim that is not there.
    func misses(_ claims: [String: JSONValue]) -> Bool {
        [self.claims, self.listClaims].contains { $0.keys.contains { claims.value(at: $0) == nil } }
    }
}

extension [String: JSONValue] {
    /// A claim by its name, or by a JSON pointer (RFC 6901), which begins with a slash. Nil also for null.
    func value(at claim: String) -> JSONValue? {
        guard claim.hasPrefix("/") else { return self[claim].flatMap { $0.isNull ? nil : $0 } }
        let steps = claim.split(separator: "/", omittingEmptySubsequences: false).dropFirst().map {
            String($0).replacing("~1", with: "/").replacing("~0", with: "~")
        }
        guard let first = steps.first, var value = self[first] else { return nil }
        for step in steps.dropFirst() {
            let next: JSONValue? =
                if case .array(let elements) = value {
                    // A number has one spelling: no sign, no leading zero.
                    Int(step).flatMap { String($0) == step && elements.indices.contains($0) ? elements[$0] : nil }
                } else {
                    value.fields[step]
                }
            guard let next else { return nil }
            value = next
        }
        return value.isNull ? nil : value
    }
}

extension JSONValue {
    /// Texts, flags and numbers as text. Like in Consul, a number loses its fraction.
    fileprivate var plainText: String? {
        switch self {
        case .string(let text): text
        case .bool(let isSet): isSet ? "true" : "false"
        case .number(let text):
            self.integer.map { String($0) }
                ?? Double(text).flatMap { Int64(exactly: $0.rounded(.towardZero)) }.map { String($0) } ?? text
        case .null, .array, .object: nil
        }
    }
}
