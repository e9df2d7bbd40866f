import EnvoyMessages
import EnvoyProtocol
import SwiftProtobuf
import Units

// Envoy refuses two chains with the same `filter_chain_match`, which two generations would have. A matcher selects chains by name.

extension EnvoyMatcher {
    typealias Candidate = (match: EnvoyFilterChainMatch, name: String)

    /// Selects in Envoy's own order: by port, then by server name, then by source. One chain must match everything.
    init(selecting chains: [Candidate]) throws {
        let rest: [Candidate] = chains.filter { !$0.match.hasDestinationPort }
        var ports: [String: OnMatch] = [:]
        for chain in chains where chain.match.hasDestinationPort {
            ports["\(chain.match.destinationPort.value)"] = try .chain(chain.name)
        }
        let all: OnMatch = try .exact(EnvoyDestinationPortInput(), ports, others: .byServerName(rest))
        self = all.matcher
        if case .action = all.onMatch { self.onNoMatch = all }
    }

    /// Replaces the names of chains, in a matcher of exact maps.
    mutating func rename(_ names: [String: String]) throws {
        self.matcherTree.exactMatchMap.map = try self.matcherTree.exactMatchMap.map.mapValues { try $0.renamed(names) }
        self.onNoMatch = try self.onNoMatch.renamed(names)
    }
}

extension EnvoyMatcher.OnMatch {
    fileprivate func renamed(_ names: [String: String]) throws -> Self {
        guard case .matcher(var inner) = self.onMatch else {
            return try .chain(names[self.action.name] ?? self.action.name)
        }
        try inner.rename(names)
        return .next(inner)
    }

    fileprivate static func exact(_ input: some Message, _ map: [String: Self], others: Self) throws -> Self {
        map.isEmpty ? others : .next(try EnvoyMatcher(input, map, others: others))
    }

    fileprivate static func byServerName(_ chains: [EnvoyMatcher.Candidate]) throws -> Self {
        // Envoy closes a connection whose chain does not exist.
        let others: Self = try .bySource(chains.filter(\.match.serverNames.isEmpty), others: .chain(MeshName.closed))
        var groups: [String: [EnvoyMatcher.Candidate]] = [:]
        for chain in chains {
            for name in chain.match.serverNames { groups[name.asciiLowercased, default: []].append(chain) }
        }
        var exact: [String: Self] = [:]
        var wildcards = EnvoyMatcher()
        wildcards.onNoMatch = others
        for (name, group) in groups.sorted(by: { ($0.key.count, $0.key) > ($1.key.count, $1.key) }) {
            let chosen: Self = try .bySource(group, others: others)
            guard name.hasPrefix("*.") else {
                exact[name] = chosen
                continue
            }
            var wildcard = EnvoyMatcher.MatcherList.FieldMatcher()
            wildcard.predicate.singlePredicate.input = try EnvoyXdsTypedExtensionConfig(EnvoyServerNameInput())
            wildcard.predicate.singlePredicate.valueMatch.suffix = String(name.dropFirst())
            wildcard.onMatch = chosen
            wildcards.matcherList.matchers.append(wildcard)
        }
        return try .exact(
            EnvoyServerNameInput(), exact, others: wildcards.matcherType == nil ? others : .next(wildcards))
    }

    private static func bySource(_ chains: [EnvoyMatcher.Candidate], others: Self) throws -> Self {
        let rest: Self =
            try chains.first(where: \.match.directSourcePrefixRanges.isEmpty).map { try .chain($0.name) } ?? others
        guard let trusted = chains.first(where: { !$0.match.directSourcePrefixRanges.isEmpty }) else { return rest }
        var ranges = EnvoyIPMatcher.IPRangeMatcher()
        ranges.onMatch = try .chain(trusted.name)
        ranges.ranges = trusted.match.directSourcePrefixRanges.map { written in
            var range = EnvoyXdsCidrRange()
            (range.addressPrefix, range.prefixLen) = (written.addressPrefix, written.prefixLen)
            return range
        }
        var addresses = EnvoyIPMatcher()
        addresses.rangeMatchers = [ranges]
        var matcher = EnvoyMatcher()
        matcher.matcherTree.input = try EnvoyXdsTypedExtensionConfig(EnvoyDirectSourceIPInput())
        matcher.matcherTree.customMatch = try EnvoyXdsTypedExtensionConfig(addresses)
        matcher.onNoMatch = rest
        return .next(matcher)
    }
}

// MARK: - Parts of matchers

extension EnvoyMatcher {
    /// Selects by one property of a connection. `others` is for all other values.
    /// - Parameter map: must not be empty, unless `others` is another matcher.
    init(_ input: some Message, _ map: [String: OnMatch], others: OnMatch) throws {
        // Envoy refuses an empty map.
        if map.isEmpty {
            self = others.matcher
            return
        }
        self.init()
        self.matcherTree.input = try EnvoyXdsTypedExtensionConfig(input)
        self.matcherTree.exactMatchMap.map = map
        self.onNoMatch = others
    }
}

extension EnvoyMatcher.OnMatch {
    static func chain(_ name: String) throws -> EnvoyMatcher.OnMatch {
        var match = EnvoyMatcher.OnMatch()
        match.action.name = name
        match.action.typedConfig = try Google_Protobuf_Any(encoding: Google_Protobuf_StringValue(name))
        return match
    }

    static func next(_ matcher: EnvoyMatcher) -> EnvoyMatcher.OnMatch {
        var match = EnvoyMatcher.OnMatch()
        match.matcher = matcher
        return match
    }
}

extension EnvoyXdsTypedExtensionConfig {
    /// Envoy finds the extension by the type, but demands a name.
    fileprivate init(_ content: some Message) throws {
        self.init()
        (self.name, self.typedConfig) = ("input", try Google_Protobuf_Any(encoding: content))
    }
}
