import AccessPolicy
import ClusterAPI
import LocalAgent
import MeshAddresses
import MeshPolicy
import Registry

/// Decides the configuration of each proxy that has a stream to this agent. It is a value. It reads no clock and does no I/O.
///
/// The shell calls a function for each event and then carries out the returned directives in order. It always follows this
/// machine's registrations, the config entries and the roots. These rules always hold:
///
/// - Every other source is followed exactly while a proxy needs it. What several proxies need is read and encoded only once.
/// - A stream gets at most one configuration for an event, and never one that was made for other rights.
/// - A proxy keeps what it has while something is unknown or can't be used.
public struct ProxyCore: Sendable {
    let identity: LocalIdentity
    /// The domain of the mesh's DNS names.
    let domain: String
    let fallback: Intention.Action
    let isOnIPv6: Bool

    var registrations = Registrations()
    var policy = KnownPolicy()
    var catalog = Catalog()
    /// The other datacenters to which there is a link.
    var datacenters: Set<String> = []
    var peers: Peers = .init()
    /// Nil while they are awaited.
    var extraAddresses: AddressTable? = AddressTable()
    /// True if a platform gives addresses to this agent.
    var hasPlatform: Bool = false
    var secrets = Secrets()
    var queryResults: [QueryCall: QueryResult] = [:]
    var gates: GateHistory
    /// By proxy.
    var admissions: [String: Admission] = [:]
    /// By proxy.
    var chains: [String: HeldChains] = [:]
    var checks: Checks = .init()
    var problems = Problems()
    /// The saved state, from before the start or from the last save.
    var saved = CachedViews()
    var isSettling: Bool = true
    public private(set) var isStopping: Bool = false

    /// The proxies with a stream, by id.
    var proxies: [String: Proxy] = [:]
    /// The `needs` of all proxies. A change finds its proxies here.
    var needs = Needs<Need>()
    /// The last encoded resources, by service. Instances share what is equal.
    var encoded: [String: EncodedParts] = [:]
    var work = Work()

    /// The remaining work of the current event. A proxy passes the three sets in their order.
    struct Work {
        /// The proxies whose snapshots must be made again.
        var outdated: Set<String> = []
        /// The proxies whose resources must be put together again.
        var unassembled: Set<String> = []
        /// The proxies whose streams must get their resources.
        var unsent: Set<String> = []
        var isUnsaved: Bool = false
        var directives: [ProxyDirective] = []
    }

    enum Need: Hashable {
        case source(ProxySource)
        case cluster(String)
        case certificate(CertificateReference)
        /// The proxy's tokens may not see the whole catalog.
        case ownEndpoints
        /// The proxy is a mesh gateway.
        case portNames
    }

    struct Proxy {
        var registration: ProxyRegistration
        var streams: [UInt64] = []
        /// The streams that get only what checks inbound calls: see `Admission`.
        var inboundStreams: [UInt64] = []
        /// True if it was made for such a stream. It then never has others.
        var isInboundOnly: Bool = false
        /// The encoded snapshot.
        var parts: EncodedParts?
        var snapshot: ProxySnapshot? { self.parts?.snapshot }
        /// `Registry.intentionStamp` of each service whose intentions are in `parts`.
        var stamps: [String: String] = [:]
        /// The parts with endpoints and secrets.
        var resources: ResourceSet?
        /// The targets of the snapshot's clusters, by cluster.
        var clusters: [String: [MeshCluster.Target]] = [:]
        var needsOverview: Bool = false
        var visibility = CatalogVisibility()
        /// The replacements of the shared reaches, by cluster, if `visibility` is limited.
        var reaches: [String: Reach] = [:]
        /// The services that each stream of a terminating gateway may represent.
        var grants: [UInt64: Grant] = [:]
        /// The number of the latest check of the grants. An older check must not overwrite its result.
        var grantRound: Int = 0
        /// The reasons for which the proxy waited at the last look. True if the log has one.
        var waits: [Problem: Bool] = [:]
        var lookups = HostLookups()
        /// By stream. Empty for a terminating gateway.
        var callers: [UInt64: Caller] = [:]
        /// The public names of the streams' tokens.
        var accessors: Set<String> { Set(self.callers.values.map(\.accessor)) }
        var queries: [QueryCall] = []
        /// The `followedKeys` of the newest snapshot. That snapshot may still wait for them.
        var wantedKeys: [TokenProvider.Keys] = []

        var needs: [Need] {
            var sources: [ProxySource] = [.directory]
            if !self.isInboundOnly {
                sources = [.leaf(self.registration.service)] + sources
                sources += (self.snapshot?.represented ?? []).sorted().map(ProxySource.leaf)
            }
            if self.needsOverview { sources.append(.overview) }
            sources += ((self.snapshot?.followedKeys ?? []) + self.wantedKeys).map(ProxySource.tokenKeys)
            sources += self.queries.map(ProxySource.query)
            var needs: [Need] = sources.map(Need.source) + self.clusters.keys.sorted().map(Need.cluster)
            needs += (self.snapshot?.gatewayCertificates ?? []).map(Need.certificate)
            if self.registration.kind == .meshGateway { needs.append(.portNames) }
            return needs + (self.visibility.isLimited ? [.ownEndpoints] : [])
        }
    }

    /// - Parameters:
    ///   - hasIPv6: true if the node advertises an IPv6 address beside its usual one.
    ///   - seed: a random number. It must differ from that of the last start.
    public init(identity: LocalIdentity, domain: String, fallback: Intention.Action, hasIPv6: Bool, seed: UInt64) {
        self.identity = identity
        self.domain = domain
        self.fallback = fallback
        self.isOnIPv6 = hasIPv6 || identity.advertiseAddress.contains(":")
        self.gates = GateHistory(origin: seed)
    }

    /// Refuses new streams, and freezes what is followed. So the last save has what the proxies had, even if their streams end.
    public mutating func stop() { self.isStopping = true }

    // MARK: - Used by all parts

    mutating func direct(_ directive: ProxyDirective) { self.work.directives.append(directive) }

    /// Ends each event. Does the work that is left, and returns all directives.
    mutating func finish() -> [ProxyDirective] {
        self.buildOutdated()
        for id in self.work.unassembled.sorted() { self.assemble(id) }
        for id in self.work.unsent.sorted() {
            guard let proxy = self.proxies[id], let resources = proxy.resources else { continue }
            if !proxy.streams.isEmpty { self.direct(.send(resources, streams: proxy.streams)) }
            if !proxy.inboundStreams.isEmpty {
                self.direct(.send(resources.inbound(of: proxy.registration), streams: proxy.inboundStreams))
            }
        }
        if self.work.isUnsaved { self.direct(.save) }
        defer { self.work = Work() }
        return self.work.directives
    }

    /// Follows what the proxy needs now, and drops what nobody needs any more.
    /// - Parameter between: runs after the first step. What it begins to need stays followed without a gap.
    mutating func updateNeeds(of id: String, between: (inout ProxyCore) -> Void = { _ in }) {
        let (added, dropped) = self.needs.replace(self.proxies[id]?.needs ?? [], of: id)
        for case .source(let source) in added { self.follow(source) }
        between(&self)
        // The addresses of a service's instances lead to its routes, also if those lead to none of them.
        self.setNames(self.proxies[id]?.snapshot?.redirected?.services ?? [], far: [], of: "proxy \(id)")
        for need in dropped {
            switch need {
            case .source(let source): self.unfollow(source)
            case .cluster(let cluster): self.removeDestination(cluster)
            case .certificate, .ownEndpoints, .portNames: break
            }
        }
    }

    mutating func follow(_ source: ProxySource) {
        if self.isStopping { return }
        if case .catalog(let name) = source { self.catalog.services[name] = CatalogService() }
        if case .far(let topic) = source { self.beginFarView(topic) }
        if case .tokenKeys(let keys) = source { self.secrets.unclaimedKeys.remove(keys) }
        self.direct(.follow(source))
    }

    mutating func unfollow(_ source: ProxySource) {
        if self.isStopping { return }
        self.direct(.unfollow(source))
        switch source {
        case .leaf(let service):
            // This machine has no more proxies of the service.
            (self.secrets.leaves[service], self.encoded[service], self.policy.reader) = (nil, nil, nil)
            self.clear(.leaf(service))
            self.clear(.callable(service))
        case .catalog(let name):
            (self.catalog.services[name], self.problems.views[.service(named: name)]) = (nil, nil)
            self.clear(.instances(name))
        case .far(let topic):
            (self.catalog.far[topic], self.problems.views[topic]) = (nil, nil)
            self.clear(.farInstances(topic))
            self.follow(hosts: [], of: topic)
            if case .far(.meshGateways, let datacenter) = topic { self.catalog.silent.remove(datacenter) }
        case .query(let call):
            self.queryResults[call] = nil
            self.clear(.query(call))
        case .host(let name):
            self.catalog.addresses[name] = nil
            self.clear(.host(name))
        case .path(let path):
            self.catalog.firstHops[path] = nil
            self.clear(.path(path))
        case .directory: (self.catalog.directory, self.problems.views[.meshNames]) = (nil, nil)
        case .overview: (self.catalog.overview, self.problems.views[.services]) = (nil, nil)
        case .tokenKeys(let keys):
            (self.secrets.tokenKeys[keys], self.secrets.keyFailures[keys]) = (nil, nil)
            self.secrets.lateKeys.remove(keys)
            self.clear(.tokenKeys(keys))
        }
    }
}
