import EnvoyMessages
import EnvoyProtocol
import MeshPolicy
import SwiftProtobuf
import Units

// Tokens of requests. One filter checks them and remembers what is in valid ones. The filter for access comes after it and
// decides by that (`RequestTest`). Both are there even if no rule needs a token, so that new rules and keys apply to open connections.

/// An issuer of tokens, with its keys.
public struct TokenIssuer: Sendable, Equatable {
    public var provider: TokenProvider
    /// A JSON Web Key Set. Empty while it is unknown; then no token is valid.
    public var keys: String

    /// Nil if the keys are in the config entry.
    var followedKeys: TokenProvider.Keys? { if case .written = self.provider.keys { nil } else { self.provider.keys } }
}

extension ProxySnapshot {
    /// Where the keys of the issuers come from, apart from those that are in a config entry.
    var followedKeys: [TokenProvider.Keys] { self.issuers.compactMap(\.followedKeys) }

    /// The filter for the tokens that the rules of a destination need.
    func tokenFilter(_ rules: DestinationRules, route: String, _ set: inout ResourceSet) throws -> EnvoyHttpFilter {
        let issuers = self.usableIssuers(rules.tokenProviders)
        var rule = EnvoyRequirementRule()
        rule.match.prefix = "/"
        // Without its token, a request gets an answer that says so.
        rule.requires = .verifying(issuers.map(\.provider), demanding: rules.token?.names ?? [])
        var filter = EnvoyJwtAuthentication(issuers)
        if !issuers.isEmpty { filter.rules = [rule] }
        return try filter.discovered(route: route, &set)
    }

    /// The filters for an API gateway, where each route demands its own tokens.
    func tokenFilters(_ tokens: [TokenRequirement], route: String, _ set: inout ResourceSet) throws -> [EnvoyHttpFilter]
    {
        // Routes without a token have no rules of their own, and let everybody in.
        let access = try EnvoyHttpFilter(EnvoyHttpFilter.accessName, EnvoyHTTPRBAC())
        let issuers = self.usableIssuers(Set(tokens.flatMap(\.names)))
        var filter = EnvoyJwtAuthentication(issuers)
        for token in tokens {
            let providers: [TokenProvider] = self.usableIssuers(Set(token.names)).map(\.provider)
            if providers.isEmpty { continue }
            let names: [String] = providers.map(\.name)
            filter.requirementMap[token.requirementName(names)] = .verifying(providers, demanding: names)
        }
        return [try filter.discovered(route: route, &set), access]
    }

    /// The settings of a route that demands a token.
    func tokenSettings(_ token: TokenRequirement, route name: String) throws -> [String: Google_Protobuf_Any] {
        var settings = try EnvoyHttpFilter.override(EnvoyRBAC(admitting: token.test))
        let names = self.usableNames(token)
        if !names.isEmpty {
            var route = EnvoyPerRouteConfig()
            route.requirementName = token.requirementName(names)
            settings[MeshName.tokens(route: name)] = try Google_Protobuf_Any(encoding: route)
        }
        return settings
    }

    private func usableIssuers(_ names: Set<String>) -> [TokenIssuer] {
        self.issuers.filter { names.contains($0.provider.name) && !$0.keys.isEmpty }
    }

    private func usableNames(_ token: TokenRequirement) -> [String] {
        self.usableIssuers(Set(token.names)).map(\.provider.name)
    }
}

extension TokenRequirement {
    fileprivate var names: [String] { self.providers.map(\.name) }

    fileprivate func requirementName(_ names: [String]) -> String { names.joined(separator: " or ") }
}

// Envoy removes a provider's payload header each time that it tries the provider. Beside other providers, the header would get
// lost, or keep a value from the caller. So one step sets the header and keeps the token, and later steps only verify.
// The names of entries are in lower case, so these names are free.
extension TokenProvider {
    fileprivate var headerStep: String { "\(self.name) HEADER" }
    fileprivate var claimsStep: String { self.payloadHeader.isEmpty ? self.name : "\(self.name) CLAIMS" }

    fileprivate static func isStep(_ name: String) -> Bool { name != name.asciiLowercased }
}

extension EnvoyJwtAuthentication {
    /// If Envoy refuses a key set, no token is valid.
    fileprivate func discovered(route: String, _ set: inout ResourceSet) throws -> EnvoyHttpFilter {
        let filter = try EnvoyHttpFilter(MeshName.tokens(route: route), self, discoveredIn: &set)
        set[.filter][filter.name]?.addPlainer(try .filter(filter.name, EnvoyJwtAuthentication()))
        set[.filter][filter.name]?.needsValidToken = Set(self.providers.values.map(\.localJwks.inlineString)).contains {
            TokenProvider.keys(in: $0).contains { $0["kty"] == "oct" }
        }
        return filter
    }

    fileprivate init(_ issuers: [TokenIssuer]) {
        self.init()
        for issuer in issuers {
            let whole = EnvoyJwtProvider(issuer)
            self.providers[issuer.provider.name] = whole
            guard issuers.count > 1, !issuer.provider.payloadHeader.isEmpty else { continue }
            var (header, claims): (EnvoyJwtProvider, EnvoyJwtProvider) = (whole, whole)
            (header.forward, header.payloadInMetadata, claims.forwardPayloadHeader) = (true, "", "")
            self.providers[issuer.provider.headerStep] = header
            self.providers[issuer.provider.claimsStep] = claims
        }
    }
}

extension EncodedResource {
    /// The filter for tokens, which also verifies those of the providers that only the earlier one has.
    func verifyingTokens(of earlier: EncodedResource) throws -> EncodedResource {
        func settings(_ resource: EncodedResource) throws -> EnvoyJwtAuthentication {
            let outer: EnvoyTypedExtensionConfig = try .init(serializedBytes: resource.message.resource.value)
            return try EnvoyJwtAuthentication(serializedBytes: outer.typedConfig.value)
        }
        let old: EnvoyJwtAuthentication = try settings(earlier)
        var both: EnvoyJwtAuthentication = try settings(self)
        let leaving: [String] = old.providers.keys.filter { both.providers[$0] == nil && !TokenProvider.isStep($0) }
            .sorted()
        both.providers.merge(old.providers) { new, _ in new }
        both.requirementMap.merge(old.requirementMap) { new, _ in new }
        if var rule = old.rules.first, !leaving.isEmpty {
            let others: [EnvoyJwtRequirement] = leaving.map { EnvoyJwtRequirement.optional([$0]) }
            // The new providers may use the same token and the same payload header, so they come last.
            for name in leaving { both.providers[name]?.forward = true }
            rule.requires = .all(others + both.rules.map(\.requires))
            both.rules = [rule]
        }
        var result: EncodedResource = try .filter(self.name, both)
        for form in [self] + self.plainer { result.addPlainer(form) }
        return result
    }
}

extension EnvoyJwtProvider {
    fileprivate init(_ issuer: TokenIssuer) {
        self.init()
        let provider = issuer.provider
        self.issuer = provider.issuer
        self.audiences = provider.audiences
        self.localJwks.inlineString = issuer.keys
        self.forward = provider.isForwarded
        for place in provider.places {
            switch place {
            case .header(let name, let prefix):
                var header = EnvoyJwtHeader()
                (header.name, header.valuePrefix) = (name, prefix)
                self.fromHeaders.append(header)
            case .parameter(let name): self.fromParams.append(name)
            case .cookie(let name): self.fromCookies.append(name)
            }
        }
        self.forwardPayloadHeader = provider.payloadHeader
        self.padForwardPayloadHeader = provider.isPayloadPadded
        self.payloadInMetadata = EnvoyMetadataMatcher.payload(provider.name)
        self.clockSkewSeconds = UInt32(clamping: provider.clockSkew)
        if provider.cacheSize > 0 { self.jwtCacheConfig.jwtCacheSize = UInt32(clamping: provider.cacheSize) }
    }
}

extension EnvoyJwtRequirement {
    /// Verifies the tokens of all providers.
    /// - Parameter demanding: a request needs a valid token of one of these, unless none of them is among the providers.
    fileprivate static func verifying(_ providers: [TokenProvider], demanding: [String]) -> EnvoyJwtRequirement {
        if providers.count == 1, let name = providers.first?.name {
            return demanding.contains(name) ? .provider(name) : .optional([name])
        }
        let byHeader: [String: [TokenProvider]] = Dictionary(grouping: providers, by: \.payloadHeader.asciiLowercased)
        var steps: [EnvoyJwtRequirement] = byHeader.filter { !$0.key.isEmpty }.sorted { $0.key < $1.key }
            .map { .optional($0.value.reversed().map(\.headerStep)) }
        let demanded: [String] = providers.filter { demanding.contains($0.name) }.map(\.claimsStep)
        if !demanded.isEmpty { steps.append(.any(demanded.map { .provider($0) })) }
        // Envoy stops at the first valid token of a list.
        return .all(steps + providers.map(\.claimsStep).filter { demanded != [$0] }.map { .optional([$0]) })
    }

    fileprivate static func provider(_ name: String) -> EnvoyJwtRequirement {
        var requirement = EnvoyJwtRequirement()
        requirement.providerName = name
        return requirement
    }

    /// Checks a token if there is one, and lets the request go on in any case.
    fileprivate static func optional(_ names: [String]) -> EnvoyJwtRequirement {
        var nothing = EnvoyJwtRequirement()
        nothing.allowMissingOrFailed = .init()
        return .any(names.map { .provider($0) } + [nothing])
    }

    /// Envoy refuses lists with a single element.
    fileprivate static func any(_ requirements: [EnvoyJwtRequirement]) -> EnvoyJwtRequirement {
        if requirements.count == 1 { return requirements[0] }
        var either = EnvoyJwtRequirement()
        either.requiresAny.requirements = requirements
        return either
    }

    fileprivate static func all(_ requirements: [EnvoyJwtRequirement]) -> EnvoyJwtRequirement {
        if requirements.count == 1 { return requirements[0] }
        var both = EnvoyJwtRequirement()
        both.requiresAll.requirements = requirements
        return both
    }
}
