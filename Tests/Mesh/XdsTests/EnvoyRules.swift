import EnvoyProtocol
import JSON
import MeshPolicy
import Pattern
import Units

// Envoy's RBAC as its documentation describes it (envoy.config.rbac.v3). It is a small implementation for comparison
// with our own rules.

extension EnvoyRBAC {
    func allows(_ uri: String, _ request: RequestFacts?) -> Bool { self.allows(certificate: [uri], request) }

    func allows(certificate uris: [String], _ request: RequestFacts?) -> Bool {
        let fits = self.policies.values.contains { policy in
            policy.principals.contains { $0.fits(uris) } && policy.permissions.contains { $0.fits(request) }
        }
        return self.action == .allow ? fits : !fits
    }
}

extension EnvoyPrincipal {
    func fits(_ uris: [String]) -> Bool {
        switch self.identifier {
        case .any(let any)?: any
        case .andIds(let all)?: all.ids.allSatisfy { $0.fits(uris) }
        case .orIds(let all)?: all.ids.contains { $0.fits(uris) }
        case .notID(let other)?: !other.fits(uris)
        case .authenticated(let name)?: uris.contains { name.principalName.fits($0) }
        case .directRemoteIp?, nil: false
        }
    }
}

extension EnvoyPermission {
    func fits(_ request: RequestFacts?) -> Bool {
        switch self.rule {
        case .any(let any)?: any
        case .andRules(let all)?: all.rules.allSatisfy { $0.fits(request) }
        case .orRules(let all)?: all.rules.contains { $0.fits(request) }
        case .notRule(let other)?: !other.fits(request)
        case .urlPath(let path)?:
            request.map { path.path.fits(String($0.path.prefix { $0 != "?" && $0 != "#" })) } ?? false
        case .header(let header)?: request.map { header.fits($0) } ?? false
        case .sourcedMetadata(let sourced)?: request.map { sourced.metadataMatcher.fits($0) } ?? false
        case nil: false
        }
    }
}

extension EnvoyMetadataMatcher {
    func fits(_ request: RequestFacts) -> Bool {
        let keys = self.path.map(\.key)
        guard self.filter == "envoy.filters.http.jwt_authn", let first = keys.first,
            var value = request.tokens[String(first.dropFirst("jwt_payload_".count))]
        else { return false }
        for key in keys.dropFirst() {
            guard case .object(let fields) = value, let field = fields.first(where: { $0.name == key }) else {
                return false
            }
            value = field.value
        }
        return self.value.fits(value)
    }
}

extension EnvoyValueMatcher {
    func fits(_ value: JSONValue) -> Bool {
        switch (self.matchPattern, value) {
        case (.presentMatch(let wanted)?, _): wanted
        case (.stringMatch(let wanted)?, .string(let text)): wanted.fits(text)
        case (.listMatch(let list)?, .array(let values)): values.contains { list.oneOf.fits($0) }
        default: false
        }
    }
}

extension EnvoyHeaderMatcher {
    func fits(_ request: RequestFacts) -> Bool {
        let values = request.header(self.name)
        if case .presentMatch(let wanted)? = self.headerMatchSpecifier {
            return (!values.isEmpty == wanted) != self.invertMatch
        }
        // A missing header matches nothing, inverted or not, unless it counts as empty.
        if values.isEmpty, !self.treatMissingHeaderAsEmpty { return false }
        // Checked with Envoy 1.40: it is enough if one of the values matches.
        return (values.isEmpty ? [""] : values).contains { self.stringMatch.fits($0) } != self.invertMatch
    }
}

extension EnvoyStringMatcher {
    func fits(_ text: String) -> Bool {
        func folded(_ text: String) -> String { self.ignoreCase ? text.lowercased() : text }
        switch self.matchPattern {
        case .exact(let exact)?: return folded(text) == folded(exact)
        case .prefix(let prefix)?: return folded(text).hasPrefix(folded(prefix))
        case .suffix(let suffix)?: return folded(text).hasSuffix(folded(suffix))
        case .contains(let part)?: return folded(text).contains(folded(part))
        case .safeRegex(let expression)?:
            // `\C` matches one byte in RE2. `Pattern` supports only characters.
            let known = expression.regex.replacing(#"\C"#, with: "(?s:.)")
            return (try? Pattern("\\A(?:\(known))\\z"))?.matches(in: text) ?? false
        case nil: return false
        }
    }
}

extension SplitMix64 {
    mutating func pick<Element>(_ elements: [Element]) -> Element { elements[self.below(elements.count)] }
}
