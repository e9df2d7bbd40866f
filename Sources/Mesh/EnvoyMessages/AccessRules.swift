import EnvoyProtocol
import MeshPolicy
import SwiftProtobuf

// Converts the rules of a destination to Envoy's RBAC. The result always lists who is allowed. So if something is missing or
// can't be read, nobody gets access. `RequestTest` decides what is checked in requests, and this code only translates it.

extension DestinationRules {
    /// The `spiffe://…` identities of everyone in the mesh whose certificate `trustDomain` has signed.
    public static func anyone(_ trustDomain: String, names: String) -> String {
        "spiffe://\(quotedExpression(trustDomain))/ns/default/dc/[^/]+/svc/\(names)"
    }

    /// - Parameters:
    ///   - trustDomain: sources of other trust domains are never allowed.
    ///   - readsRequests: false for TCP connections. Then sources whose access depends on permissions are denied.
    public func accessRules(trustDomain: String, readsRequests: Bool) -> EnvoyRBAC {
        var rules = EnvoyRBAC()
        rules.action = .allow
        var allowed: [EnvoyPrincipal] = []
        var permitted: [(principal: EnvoyPrincipal, permission: EnvoyPermission)] = []
        for group in self.groups {
            let principal = group.principal { Self.anyone(trustDomain, names: $0) }
            switch self.admission(by: group.rule) {
            case .everything: allowed.append(principal)
            case .nothing: break
            case .requests(let test):
                guard readsRequests else { continue }
                // Envoy refuses a policy without permissions.
                if let permission = EnvoyPermission(test) { permitted.append((principal, permission)) }
            }
        }
        if !allowed.isEmpty {
            rules.policies["consul-intentions-layer4"] = EnvoyPolicy(principals: allowed, permissions: [.everything])
        }
        for (position, entry) in permitted.enumerated() {
            rules.policies["consul-intentions-layer7-\(position)"] = EnvoyPolicy(
                principals: [entry.principal], permissions: [entry.permission])
        }
        return rules
    }

    /// The sources with the same rule.
    private struct Group {
        var rule: Intention.Rule
        /// The names in lower case. If this is empty, the group contains everyone except `others`.
        var names: [String]
        var others: [String]

        /// Returns one expression with all names. Envoy checks principals one after the other, and 5,000 of them would
        /// cost 10 ms per request.
        func principal(_ expression: (String) -> String) -> EnvoyPrincipal {
            if !self.names.isEmpty { return .named(expression(alternatives(self.names))) }
            let everybody = EnvoyPrincipal.named(expression("[^/]+"))
            if self.others.isEmpty { return everybody }
            var rest = EnvoyPrincipal()
            rest.notID = .named(expression(alternatives(self.others)))
            var both = EnvoyPrincipal()
            both.andIds.ids = [everybody, rest]
            return both
        }
    }

    /// Each source is in one group at most. Intentions with a named source come before the one for `*`, and those after
    /// it have no effect.
    private var groups: [Group] {
        var groups: [Group] = []
        var named: [String] = []
        for intention in self.intentions {
            if intention.source == Intention.anyone {
                return groups + [Group(rule: intention.rule, names: [], others: named)]
            }
            named.append(intention.source)
            if let position = groups.firstIndex(where: { $0.rule == intention.rule }) {
                groups[position].names.append(intention.source)
            } else {
                groups.append(Group(rule: intention.rule, names: [intention.source], others: []))
            }
        }
        return groups + [Group(rule: .action(self.fallback), names: [], others: named)]
    }
}

/// A pattern for any of the names, such as `(?:a|b)`.
public func alternatives(_ names: [String]) -> String {
    "(?:" + names.flatMap(ServiceIdentity.spellings).map(quotedExpression).joined(separator: "|") + ")"
}

extension EnvoyPolicy {
    fileprivate init(principals: [EnvoyPrincipal], permissions: [EnvoyPermission]) {
        self.init()
        self.principals = principals
        self.permissions = permissions
    }
}

extension EnvoyPrincipal {
    /// Matches the URI in the client's certificate.
    public static func named(_ expression: String) -> EnvoyPrincipal {
        var principal = EnvoyPrincipal()
        principal.authenticated.principalName = .regex(expression)
        return principal
    }
}

extension EnvoyPermission {
    fileprivate static let everything = {
        var permission = EnvoyPermission()
        permission.any = true
        return permission
    }()

    /// Nil if the test never matches.
    fileprivate init?(_ test: RequestTest) {
        self.init()
        switch test {
        case .all(let tests):
            let parts = tests.map { EnvoyPermission($0) }
            if parts.contains(nil) { return nil }
            self = .all(parts.compactMap { $0 }.filter { $0 != .everything })
        case .any(let tests):
            let parts = tests.compactMap { EnvoyPermission($0) }
            if parts.isEmpty { return nil }
            self = parts.contains(.everything) ? .everything : .any(parts)
        case .not(let test):
            guard let part = EnvoyPermission(test) else {
                self = .everything
                return
            }
            if part == .everything { return nil }
            self.notRule = part
        case .path(let test): self.urlPath.path = EnvoyStringMatcher(test)
        case .header(let name, let test):
            self.header.name = name
            self.header.stringMatch = EnvoyStringMatcher(test)
        case .hasHeader(let name):
            self.header.name = name
            self.header.presentMatch = true
        case .token(let provider):
            var present = EnvoyValueMatcher()
            present.presentMatch = true
            self.sourcedMetadata.metadataMatcher = EnvoyMetadataMatcher(token: provider, [], present)
        case .claim(let claim, let provider):
            var (text, list) = (EnvoyValueMatcher(), EnvoyValueMatcher())
            text.stringMatch = .exact(claim.value)
            list.listMatch.oneOf = text
            self = .any(
                [text, list].map { value in
                    var permission = EnvoyPermission()
                    permission.sourcedMetadata.metadataMatcher = EnvoyMetadataMatcher(
                        token: provider, claim.path, value)
                    return permission
                })
        }
    }

    /// Envoy refuses an empty list.
    private static func all(_ permissions: [EnvoyPermission]) -> EnvoyPermission {
        guard let first = permissions.first else { return .everything }
        if permissions.count == 1 { return first }
        var both = EnvoyPermission()
        both.andRules.rules = permissions
        return both
    }

    private static func any(_ permissions: [EnvoyPermission]) -> EnvoyPermission {
        if permissions.count == 1, let first = permissions.first { return first }
        var either = EnvoyPermission()
        either.orRules.rules = permissions
        return either
    }
}

extension EnvoyStringMatcher {
    fileprivate init(_ test: TextTest) {
        self.init()
        switch test {
        case .exact(let text, let ignoresCase): (self.exact, self.ignoreCase) = (text, ignoresCase)
        case .prefix(let text, let ignoresCase): (self.prefix, self.ignoreCase) = (text, ignoresCase)
        case .suffix(let text, let ignoresCase): (self.suffix, self.ignoreCase) = (text, ignoresCase)
        case .contains(let text, let ignoresCase): (self.contains, self.ignoreCase) = (text, ignoresCase)
        case .expression(let expression): self = .regex(expression.text)
        }
    }
}

// MARK: - Filters

// The filters set the rules even if they are empty. Without any, Envoy would allow everyone.

extension EnvoyRBAC {
    /// Admits the requests that fit, whoever sends them.
    public init(admitting test: RequestTest) {
        self.init()
        self.action = .allow
        guard let permission = EnvoyPermission(test) else { return }
        var anybody = EnvoyPrincipal()
        anybody.any = true
        self.policies["requests"] = EnvoyPolicy(principals: [anybody], permissions: [permission])
    }
}

extension EnvoyHttpFilter {
    public static let accessName = "envoy.filters.http.rbac"

    /// Denies every request unless the route configuration has rules of its own.
    public static func closed() throws -> EnvoyHttpFilter {
        var filter = EnvoyHTTPRBAC()
        filter.rules = EnvoyRBAC()
        return try EnvoyHttpFilter(Self.accessName, filter)
    }

    /// The rules of a route or of a route configuration.
    public static func override(_ rules: EnvoyRBAC) throws -> [String: Google_Protobuf_Any] {
        var route = EnvoyHTTPRBACPerRoute()
        route.rbac.rules = rules
        return [Self.accessName: try Google_Protobuf_Any(encoding: route)]
    }
}

extension EnvoyRouteConfiguration {
    /// Admits requests that fit the rules. Without this, the filter `closed` denies all.
    public mutating func admit(_ rules: EnvoyRBAC) throws {
        self.typedPerFilterConfig.merge(try EnvoyHttpFilter.override(rules)) { $1 }
    }
}

extension EnvoyFilter {
    /// Admits connections that fit the rules.
    public static func admit(_ rules: EnvoyRBAC) throws -> EnvoyFilter {
        try EnvoyFilter("envoy.filters.network.rbac", EnvoyNetworkRBAC(rules))
    }
}

extension EnvoyNetworkRBAC {
    public init(_ rules: EnvoyRBAC) {
        self.init()
        (self.rules, self.statPrefix) = (rules, "connect_authz")
    }
}

extension EnvoyHttpFilter {
    public static let tokenName = "envoy.filters.http.jwt_authn"
}

extension EnvoyMetadataMatcher {
    /// Tests the content of a valid token. An empty path stands for the token itself.
    public init(token provider: String, _ path: [String], _ value: EnvoyValueMatcher) {
        self.init()
        self.filter = EnvoyHttpFilter.tokenName
        self.path = ([Self.payload(provider)] + path).map { key in
            var segment = PathSegment()
            segment.key = key
            return segment
        }
        self.value = value
    }

    public static func payload(_ provider: String) -> String { "jwt_payload_\(provider)" }
}
