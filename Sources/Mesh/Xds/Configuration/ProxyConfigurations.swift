import AccessPolicy
import ClusterAPI
import GRPC
import LocalAgent
import Logging
import MeshCA
import MeshPolicy
import Protocol
import Registry
import Units

/// Keeps the configuration of each proxy that has a stream to this agent, and passes every change to its streams. It
/// follows only what proxies need. What several proxies need is read and encoded only once.
actor ProxyConfigurations {
    let cluster: any NodeAPI
    let agent: any LocalAgentAPI
    let credentials: any MeshCredentials
    let store: any ProxyStore
    /// The domain of the mesh's DNS names.
    let domain: String
    let fallback: Intention.Action
    let authorizer: ProxyAuthorizer
    let writable: WritableServices
    let loadKeys: TokenKeyLoader
    /// Returns whether the catalog has everything that is registered here.
    let isSettled: @Sendable () async -> Bool
    let logger: Logger

    /// This machine's proxies and gateways, by id. Nil until they are known.
    var registered: [String: LogService]?
    /// The state that they come from.
    private(set) var local = LocalState(generation: 0, services: [], checks: [])
    /// The ids of the proxies that were deregistered last, the oldest first. Their Envoys may still run for a while.
    private var deregistered: [String] = []
    private static let mostDeregistered = 1024
    var policy = TopicCopy(.meshPolicy)
    /// Both are made from `policy` when a proxy needs them.
    var callable: CallableServices?
    var reader: PolicyReader?
    /// The modify indexes of the config entries that are known to be readable, by name.
    var checkedEntries: [ConfigEntry.Kind: [String: UInt64]] = [:]
    /// From `policy`, too.
    var terminatingGateways: [TerminatingGateway] = []
    /// The services whose addresses are in their config entries, in lower case. Empty without a terminating gateway.
    var withDestination: Set<String> = []
    var trustDomain: String?
    var roots: EncodedResource?
    /// By service.
    var leaves: [String: LeafSecrets] = [:]
    /// Those that API gateways show to their clients.
    var certificates: [CertificateReference: EncodedResource] = [:]
    var fetching: Set<CertificateReference> = []
    /// Empty if the keys could not be loaded. Those from before the start stay until others have come.
    var tokenKeys: [TokenProvider.Keys: String] = [:]
    /// The last encoded resources, by service. Instances share what is equal.
    var encoded: [String: EncodedParts] = [:]
    var proxies: [String: Proxy] = [:]
    /// By proxy and service. They outlive a proxy's streams and this process, as its connections do.
    var gates: [String: [String: ConnectionGate]] = [:]
    /// Changes whenever a gate is forgotten.
    var gateOrigin: UInt64 = .random(in: 0...UInt64.max)
    let isOnIPv6: Bool
    /// The ids of those whose tokens may not see the whole catalog.
    var limited: Set<String> = []
    /// By cluster.
    var destinations: [String: Destination] = [:]
    /// By the catalog's names, in lower case.
    var catalog: [String: CatalogService] = [:]
    /// Nil until it is known. So no proxy gets only some of its endpoints.
    var directory: MeshDirectory?
    /// Nil until it is known. Only transparent proxies and gateways with `*` need it.
    var overview: CatalogOverview?
    /// The saved state, from before the start or from the last save.
    var cachedViews = CachedViews()
    var followers: [Followed: Follower] = [:]
    var tasks: [Task<Void, Never>] = []
    var saving: Task<Void, Never>?
    /// What keeps proxies from working, apart from the problems in their snapshots. The log contains all of it.
    var problems: [Concern: ProxySnapshot.Problem] = [:]
    /// The problems of snapshots that the log contains.
    var reported: Set<ProxySnapshot.Problem> = []
    /// Why a followed topic is unknown.
    var viewErrors: [ViewTopic: ClusterError] = [:]
    var rootsError: ClusterError?
    /// The proxies whose snapshots must be made again, and those whose streams must get the result.
    var outdated: Set<String> = []
    var undelivered: Set<String> = []
    var isBuilding = false
    var isUnsaved = false {
        didSet { if self.isUnsaved { self.unsaved.continuation.yield() } }
    }
    /// Has an element when something was changed.
    let unsaved = AsyncStream.makeStream(of: Void.self, bufferingPolicy: .bufferingNewest(1))
    var isSettling = true
    var isStopping = false

    struct Proxy {
        var registration: ProxyRegistration
        var streams: [UInt64: AdsStream] = [:]
        /// Encoded from the snapshot.
        var parts: EncodedParts?
        var snapshot: ProxySnapshot? { self.parts?.snapshot }
        /// With endpoints and secrets.
        var resources: ResourceSet?
        /// The targets of the snapshot's clusters, by cluster.
        var clusters: [String: [MeshCluster.Target]] = [:]
        var followsOverview = false
        var visibility = CatalogVisibility()
        /// By cluster: what replaces the shared one, if `visibility` is limited.
        var reaches: [String: Reach] = [:]
        /// For a terminating gateway: what each stream may represent, by stream.
        var grants: [UInt64: Grant] = [:]
        /// Counts the checks of the grants, so that an old check does not overwrite a newer one.
        var grantChecks = 0
        /// What the proxy was waiting for at the last look. True if the log contains it.
        var waits: [ProxySnapshot.Problem: Bool] = [:]
        /// For a terminating gateway.
        var lookups = HostLookups()
    }

    /// The certificate of a service, with its key.
    struct LeafSecrets {
        var own: EncodedResource
        /// For terminating gateways that represent the service. Only the name differs.
        var gateways: EncodedResource
    }

    /// The source of one cluster's endpoints.
    struct Destination {
        /// The first one with an instance gets all traffic.
        var targets: [MeshCluster.Target]
        /// For each target.
        var filters: [InstanceFilter]
        /// The catalog's names: the services themselves and their sidecars.
        var names: Set<String>
        /// For proxies that may see all instances. Nil until these are known.
        var reach: Reach?
        /// The target that gets the traffic. Nil if none has an instance.
        var active: Int?
        var users = 0
    }

    /// Where a cluster leads.
    struct Reach {
        var endpoints: EncodedResource
        /// All instances, if some of them have a host name as address. Only services outside of the mesh may.
        var hosts: [MeshInstance]
        /// The server name of a failover target, if the terminating gateways among the endpoints lead to that one.
        var serverName: String?
        /// The first target with an instance.
        var active: Int?
        /// What the proxy's token keeps from it.
        var problems: Set<ProxySnapshot.Problem> = []
    }

    struct CatalogService {
        struct Instance {
            var endpointKind: EndpointKind
            var instance: MeshInstance
            /// For the filters of subsets.
            var health: ServiceHealth
        }

        /// Says what an address belongs to. All names are in lower case.
        enum EndpointKind: Hashable {
            /// An endpoint of the mesh for this service.
            case mesh(String)
            /// The service itself, which knows nothing of the mesh.
            case plain(String)
            /// A terminating gateway with this name.
            case gateway(String)
        }

        /// Nil until they are known.
        var instances: [Instance]?
        /// Failing ones, too.
        var all: [ServiceHealth] = []
        /// The addresses for callers whose connections are redirected to their proxies.
        var places = TransparentConnections.Places()
        var users: Set<String> = []
    }

    init(
        cluster: any NodeAPI, agent: any LocalAgentAPI, credentials: any MeshCredentials,
        store: any ProxyStore, domain: String, fallback: Intention.Action, authorizer: @escaping ProxyAuthorizer,
        writable: @escaping WritableServices, loadKeys: @escaping TokenKeyLoader,
        isSettled: @escaping @Sendable () async -> Bool, hasIPv6: Bool, logger: Logger
    ) {
        self.isOnIPv6 = hasIPv6 || cluster.identity.advertiseAddress.contains(":")
        self.cluster = cluster
        self.agent = agent
        self.credentials = credentials
        self.store = store
        self.domain = domain
        self.fallback = fallback
        self.authorizer = authorizer
        self.writable = writable
        self.loadKeys = loadKeys
        self.isSettled = isSettled
        self.logger = logger
    }

    // MARK: - Streams

    /// Sends every configuration to the stream from now on, beginning with the current one.
    func open(_ stream: AdsStream, for id: String) async throws(XdsError) {
        if self.isStopping { throw .shuttingDown }
        // The proxy may have been registered just now.
        if self.registered?[id] == nil { self.update(await self.agent.state()) }
        let before = try self.registration(of: id)
        let caller = try await self.authorizer(stream.token, before.service, stream.call.client)
        // All streams of a proxy get the same keys. So the rights of a new one must be known before it is added.
        let grant = await self.grant(to: stream, of: before, after: nil)
        // The registration may have changed meanwhile.
        let registration = try self.registration(of: id)
        guard registration.hasIdentity(of: before) else { throw .changed(id) }
        let isNew = self.proxies[id] == nil
        if isNew {
            self.proxies[id] = Proxy(registration: registration)
            self.retain(.leaf(registration.service))
            self.retain(.directory)
        }
        if let grant { self.update(grant, of: stream.id, at: id) }
        if self.update(caller, of: stream.id, at: id) || isNew || grant != nil { self.rebuild(id) }
        self.proxies[id]?.streams[stream.id] = stream
        if let resources = self.proxies[id]?.resources { stream.mailbox.put(resources) }
        // The gateway's entry may have changed meanwhile.
        if grant != nil { await self.permit(id) }
    }

    private func registration(of id: String) throws(XdsError) -> ProxyRegistration {
        guard let row = self.registered?[id] else {
            if self.deregistered.contains(id) { throw .deregistered(id) }
            throw .unknownProxy("no proxy with the id \"\(id)\" is registered at this agent")
        }
        return if let known = self.proxies[id]?.registration { known } else { try ProxyRegistration(row) }
    }

    /// Ends the streams whose tokens have lost their right.
    func authorizeAgain() async {
        for (id, proxy) in self.proxies where proxy.registration.kind == .terminatingGateway { await self.permit(id) }
        for (id, proxy) in self.proxies {
            for stream in proxy.streams.values {
                do throws(XdsError) {
                    try await self.authorizeAgain(stream, of: proxy.registration.service, at: id)
                } catch {
                    // Also if the rights are no longer known. The proxy keeps what it has, and connects again.
                    stream.mailbox.end(error)
                }
            }
        }
    }

    func close(_ stream: AdsStream, for id: String) {
        guard self.proxies[id]?.streams.removeValue(forKey: stream.id) != nil else { return }
        if self.proxies[id]?.streams.isEmpty == true { return self.forget(id) }
        let hadGrant = self.proxies[id]?.grants.removeValue(forKey: stream.id) != nil
        if self.update(nil, of: stream.id, at: id) || hadGrant { self.rebuild(id) }
    }

    private func end(_ id: String, _ reason: XdsError) {
        for stream in self.proxies[id]?.streams.values ?? [:].values { stream.mailbox.end(reason) }
        self.forget(id)
    }

    private func forget(_ id: String) {
        guard let proxy = self.proxies.removeValue(forKey: id) else { return }
        self.release(.leaf(proxy.registration.service))
        for service in proxy.snapshot?.represented ?? [] { self.release(.leaf(service)) }
        for keys in proxy.snapshot?.followedKeys ?? [] { self.release(.tokenKeys(keys)) }
        if proxy.followsOverview { self.release(.overview) }
        for cluster in proxy.clusters.keys { self.release(cluster) }
        self.release(.directory)
        self.limited.remove(id)
        self.problems[.registration(id)] = nil
        self.problems[.encoding(id)] = nil
    }

    // MARK: - Registrations

    func update(_ state: LocalState) {
        // A stream and the follower both ask for the state, and their answers may overtake each other.
        if state.generation < self.local.generation { return }
        if self.registered == nil { self.registered = [:] }
        let changes: [(id: String, row: LogService?)] = state.changedServices(since: self.local).compactMap { id in
            let row = state.service(id).flatMap { $0.kind.isEmpty ? nil : $0 }
            return row == self.registered?[id] ? nil : (id, row)
        }
        self.local = state
        for (id, row) in changes { self.registered?[id] = row }
        for (id, row) in changes where row == nil && self.gates.removeValue(forKey: id) != nil { self.gateOrigin &+= 1 }
        self.deregistered += changes.filter { $0.row == nil }.map(\.id)
        self.deregistered.removeFirst(max(0, self.deregistered.count - Self.mostDeregistered))
        for (id, row) in changes where self.proxies[id] != nil {
            if let row { self.update(row, for: id) } else { self.end(id, .deregistered(id)) }
        }
    }

    private func update(_ row: LogService, for id: String) {
        guard let known = self.proxies[id]?.registration else { return }
        do throws(XdsError) {
            let registration = try ProxyRegistration(row)
            // The tokens of the streams were checked for the old service. They must not get the new one's key.
            guard registration.hasIdentity(of: known) else { return self.end(id, .changed(id)) }
            self.problems[.registration(id)] = nil
            self.proxies[id]?.registration = registration
            self.rebuild(id)
        } catch {
            self.raise(.registration(id), .keepsOld(error), ["proxy": "\(id)"])
        }
    }
}

extension ProxyRegistration {
    fileprivate func hasIdentity(of other: ProxyRegistration) -> Bool {
        self.service == other.service && self.kind == other.kind
    }
}
