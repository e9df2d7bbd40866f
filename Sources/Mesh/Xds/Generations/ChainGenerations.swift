import EnvoyMessages
import EnvoyProtocol
import FoundationEssentials
import SwiftProtobuf

/// The filter chains of one listener, with the earlier ones that an Envoy keeps for their open connections.
///
/// Envoy closes the connections of a chain that changes or goes, after its drain time. So a chain never changes: it is named after its
/// content, and a matcher leads new connections to the newest one. An earlier one stays in the listener, unless its successor demands
/// something that it can't do.
public struct ChainGenerations: Sendable, Equatable, Codable {
    struct Chain: Sendable, Equatable, Codable {
        var name: String
        /// Which connections the chain gets, and which service they reach. Its successors have the same.
        var purpose: String
        /// The checks that traffic must pass.
        var demands: Set<String>
        /// The names of its HTTP filters that come from extensions, and of its `SpareFilters`.
        var extensions: [String]
        /// The name of its `DrainFilter`. Nil if it reads no requests.
        var drainFilter: String?
        /// A listener with only this chain. Protobuf adds it to the chains of the listener before these bytes. Empty once the chain
        /// has left the listener because of a deny.
        var bytes: Data
        /// The last revocation before it was made: "" for none, `filtered`, or its mark. Nil if it has no `RevocationFilter`.
        var mark: String?
        /// Nil unless it is only for trusted proxies.
        var trust: Trust?
    }

    struct Trust: Sendable, Equatable, Codable {
        /// The chain's purpose without the ranges.
        var purpose: String
        var ranges: Set<String>
    }

    /// Stands for each revocation if a `RevocationFilter` carries them out. So only the first one changes the listener.
    fileprivate static let filtered: String = "filtered"

    /// The hash of the listener without its chains. If that changes, Envoy closes all connections.
    var frame: String
    /// The listener's version.
    var version: String = ""
    var current: [Chain] = []
    /// The newest first.
    var earlier: [Chain] = []

    /// The agent can't see when a chain's last connection ends, so their number is bounded.
    private var maxEarlier: Int { max(32, 4 * self.current.count) }

    mutating func keep(from held: ChainGenerations) {
        guard held.frame == self.frame else { return }
        let names: Set<String> = Set(self.current.map(\.name))
        let replaced: [Chain] = (held.current + held.earlier).filter { !names.contains($0.name) }
        var kept: [Chain] = []
        for (var chain, successor) in self.successors(of: replaced) where chain.spares(following: successor) != nil {
            let lacking: Set<String> = successor.demands.subtracting(chain.demands).subtracting(successor.extensions)
            guard lacking.allSatisfy({ DrainFilter.statements(meeting: $0) != nil }) else { continue }
            // A chain that can't end single streams goes at a deny. It still checks each new request, so it need not refuse any.
            if let mark = successor.mark, mark != chain.mark ?? "", mark != Self.filtered || chain.mark == nil {
                chain.bytes = Data()
            }
            kept.append(chain)
        }
        self.earlier = Array((kept.filter { !$0.bytes.isEmpty } + kept.filter(\.bytes.isEmpty)).prefix(self.maxEarlier))
    }

    /// Pairs each chain with the current one that would get its connections, if there is one.
    func successors(of chains: [Chain]) -> [(chain: Chain, successor: Chain)] {
        if chains.isEmpty { return [] }
        let byPurpose: [String: Chain] = Dictionary(self.current.map { ($0.purpose, $0) }) { first, _ in first }
        return chains.compactMap { chain -> (chain: Chain, successor: Chain)? in
            if let same = byPurpose[chain.purpose] { return (chain, same) }
            guard let trust = chain.trust else { return nil }
            let wider: Chain? = self.current.first {
                $0.trust?.purpose == trust.purpose && $0.trust?.ranges.isSuperset(of: trust.ranges) == true
            }
            return wider.map { (chain, $0) }
        }
    }
}

/// The chains of one Envoy, by listener. They outlive the stream and this process, as connections do.
public typealias HeldChains = [String: ChainGenerations]

extension AdsSession {
    public var heldChains: HeldChains {
        self[.listener].held.keys.reduce(into: [:]) { $0[$1] = self.heldChains(of: $1) }
    }

    func heldChains(of listener: String) -> ChainGenerations? {
        guard let held = self[.listener].held[listener] else { return nil }
        let last: ChainGenerations? = self.chainsOfLastStream[listener]
        return held.acceptance == 0 && last?.version == held.version ? last : held.resource?.generations
    }
}

extension ResourceSet {
    /// The form that Envoy gets.
    public func withGenerations() throws -> ResourceSet {
        var set: ResourceSet = self
        set[.listener] = try self[.listener].mapValues { try $0.withGenerations() }
        return set
    }
}

extension EncodedResource {
    /// The listener with the chains that stay from the one that an Envoy has. The version is the same, so that a restarted agent
    /// recognizes it.
    func keepingChains(of last: ChainGenerations?) -> EncodedResource {
        guard let last else { return self }
        var resource: EncodedResource = self
        resource.generations?.keep(from: last)
        return resource
    }

    /// - Parameter drains: true makes the form for an Envoy that can't run a `RevocationFilter`.
    func withGenerations(drains: Bool = false) throws -> EncodedResource {
        var listener = try EnvoyListener(serializedBytes: self.message.resource.value)
        var frame: EnvoyListener = listener
        frame.filterChains = []
        frame.clearFilterChainMatcher()
        var generations = ChainGenerations(frame: try frame.shortHash)
        let written: [EnvoyFilterChain] = listener.filterChains
        // A connection may belong to another chain once there are other trusted proxies.
        let sources: String = try written.filter { !$0.filterChainMatch.directSourcePrefixRanges.isEmpty }
            .map { try $0.filterChainMatch.shortHash }.joined()
        listener.filterChains = try written.map { try generations.add($0, sources: sources, drains: drains) }
        let named: [(EnvoyFilterChain, String)] = Array(zip(written, listener.filterChains.map(\.name)))
        if listener.hasFilterChainMatcher {
            try listener.filterChainMatcher.rename(Dictionary(named.map { ($0.name, $1) }) { first, _ in first })
        } else {
            listener.filterChainMatcher = try EnvoyMatcher(selecting: named.map { ($0.filterChainMatch, $1) })
        }
        var resource = try EncodedResource(self.name, listener, clusters: self.clusters)
        generations.version = resource.version
        resource.generations = generations
        for form in self.plainer { resource.addPlainer(try form.withGenerations(drains: drains)) }
        if generations.current.contains(where: { $0.mark == ChainGenerations.filtered }) {
            resource.draining = [try self.withGenerations(drains: true)]
        }
        return resource
    }
}

extension ChainGenerations {
    /// Returns the chain as Envoy gets it.
    fileprivate mutating func add(_ written: EnvoyFilterChain, sources: String, drains: Bool) throws -> EnvoyFilterChain
    {
        var chain: EnvoyFilterChain = written
        chain.clearFilterChainMatch()
        let marked: Range<String.Index>? = written.name.ranges(of: MeshName.markSeparator).last
        let name: String = marked.map { String(written.name[..<$0.lowerBound]) } ?? written.name
        var mark: String? = marked.map { String(written.name[$0.upperBound...]) }
        if !drains, mark?.isEmpty == false { (mark, chain.name) = (Self.filtered, name + Self.filtered) }
        var purpose: [String] = [
            name, written.hasFilterChainMatch ? try written.filterChainMatch.shortHash : "",
        ]
        var demands: [String] = try written.tlsDemands + written.filters.map(\.name).filter(restrictsAccess)
        var extensions: [String] = []
        var drainFilter: String?
        for (place, filter) in written.filters.enumerated() {
            if filter.typedConfig.isA(EnvoyTcpProxy.self) {
                purpose.append(try EnvoyTcpProxy(serializedBytes: filter.typedConfig.value).statPrefix)
                // A chain for requests would keep a route configuration that gets no more updates.
                demands.append("connections")
            } else if filter.typedConfig.isA(EnvoyHttpConnectionManager.self) {
                var manager = try EnvoyHttpConnectionManager(serializedBytes: filter.typedConfig.value)
                purpose.append(manager.statPrefix)
                // A sidecar may have a thousand upstreams. Their chains get new demands together, so they share a filter.
                let isShared: Bool = !written.hasTransportSocket && manager.statPrefix.hasPrefix("upstream.")
                let scope: [String] = [sources] + demands + (isShared ? [] : purpose + [manager.rds.routeConfigName])
                demands += manager.demands
                let isByHost: Bool = manager.statPrefix.hasPrefix("hosts_")
                try manager.addSpareFilters(isOutbound: isShared || isByHost)
                extensions = manager.httpFilters.map(\.name)
                    .filter { isExtension(filter: $0) || $0.hasPrefix(SpareFilters.prefix) }
                let drain: EnvoyHttpFilter = try DrainFilter.filter(for: manager, scope: scope)
                drainFilter = drain.name
                manager.httpFilters.insert(drain, at: 0)
                chain.filters[place] = try EnvoyFilter(filter.name, manager)
            }
        }
        let label: String = purpose.filter { !$0.isEmpty }.joined(separator: " ")
        chain.name = "\(label) #\(try chain.shortHash)"
        var alone = EnvoyListener()
        alone.filterChains = [chain]
        let match: EnvoyFilterChainMatch = written.filterChainMatch
        let trust: Trust = .init(
            purpose: "\(name) \(match.serverNames) \(purpose.last ?? "")",
            ranges: Set(match.directSourcePrefixRanges.map { "\($0.addressPrefix)/\($0.prefixLen.value)" }))
        self.current.append(
            Chain(
                name: chain.name, purpose: label, demands: Set(demands), extensions: extensions,
                drainFilter: drainFilter,
                bytes: try alone.serializedBytes(),
                mark: mark,
                trust: trust.ranges.isEmpty ? nil : trust))
        return chain
    }
}

// MARK: - Demands

// `ConfigEntry.interruptions` names the fields behind these.

private func restrictsAccess(filter name: String) -> Bool {
    name.hasPrefix(MeshName.gatePrefix) || name.hasPrefix(MeshName.guardPrefix)
}

extension EnvoyFilterChain {
    fileprivate var tlsDemands: [String] {
        get throws {
            guard self.hasTransportSocket else { return [] }
            let context = try EnvoyDownstreamTlsContext(serializedBytes: self.transportSocket.typedConfig.value)
            let settings: EnvoyTlsParameters = context.commonTlsContext.tlsParams
            return ["TLS"] + (settings.tlsMinimumProtocolVersion == .tlsv13 ? ["TLS 1.3"] : [])
                + (settings.cipherSuites.isEmpty ? [] : ["\(settings.cipherSuites)"])
        }
    }
}

extension EnvoyHttpConnectionManager {
    /// Intentions and tokens are not among them: they apply to each request of each generation.
    fileprivate var demands: [String] {
        let always: [String] = [
            "route \(self.rds.routeConfigName)", "hops \(self.xffNumTrustedHops)",
            "slashes \(self.mergeSlashes) \(self.pathWithEscapedSlashesAction.rawValue)",
            "underscores \(self.commonHTTPProtocolOptions.headersWithUnderscoresAction.rawValue)",
        ]
        return always + (self.forwardClientCertDetails == .sanitize ? ["sanitize"] : [])
            + self.httpFilters.map(\.name).filter(restrictsAccess)
    }
}
