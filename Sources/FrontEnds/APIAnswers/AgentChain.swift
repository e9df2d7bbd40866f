import JSON
import MeshPolicy
import Units

/// `/v1/discovery-chain/…`: the way of connections and requests to a service. Clients give the keys of nodes and targets
/// no meaning of their own.
public struct AgentChain: Codable, Sendable {
    /// The whole answer.
    public struct Reply: Codable, Sendable {
        public var Chain: AgentChain

        /// - Parameter meta: of the service's `service-defaults`.
        public init(_ chain: DiscoveryChain, meta: [String: String] = [:]) {
            self.Chain = AgentChain(chain)
            if meta.isEmpty { return }
            self.Chain.ServiceMeta = JSONMap(meta.sorted { $0.key < $1.key }.map { ($0.key, $0.value) })
        }
    }

    /// Has exactly one of `Routes`, `Splits` and `Resolver`.
    public struct Node: Codable, Sendable {
        @WriteOnly var `Type`: String?
        @WriteOnly var Name: String?
        public var Routes: [Step]?
        public var Splits: [Step]?
        public var Resolver: Resolver?
        @WriteOnly var LoadBalancer: JSONPiece?
    }

    /// A route or a split.
    public struct Step: Codable, Sendable {
        var Definition: JSONPiece?
        /// A split's share in percent. Nil means 0.
        public var Weight: Double?
        public var NextNode: String

        public var definition: MeshPolicy.Definition { .init(json: self.Definition?.value ?? .null) }
    }

    struct Priority: Codable, Sendable { var Mode: String }

    public struct Resolver: Codable, Sendable {
        struct Further: Codable, Sendable { var Targets: [String]? }

        @WriteOnly var Default: Bool?
        public var ConnectTimeout: String?
        @WriteOnly var RequestTimeout: String?
        var Target: String
        var Failover: Further?
        @WriteOnly var PrioritizeByLocality: Priority?

        /// The keys of all targets, in the order in which they are used.
        public var targets: [String] { [self.Target] + (self.Failover?.Targets ?? []) }
    }

    public struct Target: Codable, Sendable {
        public struct Selection: Codable, Sendable {
            public var Filter: String?
            public var OnlyPassing: Bool?
        }

        struct Gateway: Codable, Sendable { var Mode: String? }

        @WriteOnly var ID: String?
        public var Service: String
        public var ServiceSubset: String?
        @WriteOnly var Namespace: String? = "default"
        @WriteOnly var Partition: String? = "default"
        /// Nil at a peer.
        public var Datacenter: String?
        public var Peer: String?
        var MeshGateway: Gateway?
        public var Subset: Selection?
        public var ConnectTimeout: String?
        public var External: Bool?
        public var SNI: String?
        @WriteOnly var Name: String?
        var PrioritizeByLocality: Priority?

        public var prefersNearby: Bool { self.PrioritizeByLocality?.Mode == "failover" }
    }

    var ServiceName: String
    @WriteOnly var Namespace: String? = "default"
    @WriteOnly var Partition: String? = "default"
    public var Datacenter: String
    @WriteOnly var CustomizationHash: String?
    @WriteOnly var Default: Bool?
    public var `Protocol`: String
    var ServiceMeta: JSONMap<String>?
    public var StartNode: String
    public var Nodes: JSONMap<Node>
    public var Targets: JSONMap<Target>

    public var prefersNearby: Bool { self.Targets.pairs.contains { $0.value.prefersNearby } }
}

extension AgentChain {
    fileprivate init(_ chain: DiscoveryChain) {
        let nodes: [(String, Node)] = chain.nodes.map { (chain.key($0), chain.shown($0, $1)) }
        let targets: [(String, Target)] = chain.targets.values.map { (chain.shownID($0.id), chain.shown($0)) }
        self.init(
            ServiceName: chain.service, Datacenter: chain.datacenter,
            CustomizationHash: chain.customizationHash.nilIfEmpty, Default: chain.isDefault.nilIfFalse,
            Protocol: chain.protocolText, StartNode: chain.key(chain.start),
            Nodes: JSONMap(nodes.sorted { $0.0 < $1.0 }), Targets: JSONMap(targets.sorted { $0.0 < $1.0 }))
    }
}

extension AgentChain.Target {
    /// All instances of a service, here or at a peer.
    public init(service: String, peer: String?) { self.init(ID: nil, Service: service, Peer: peer, Name: nil) }

    public var meshGatewayMode: String { self.MeshGateway?.Mode ?? "" }
}

// Names contain the partition, as in versions of Consul since 1.11.
extension DiscoveryChain {
    fileprivate func shownID(_ id: String) -> String {
        guard let target = self.targets[id] else { return id }
        if let peer = target.peer { return "\(target.service).default.default.external.\(peer)" }
        let instances = "\(target.service).default.default.\(target.datacenter)"
        return target.subset.isEmpty ? instances : "\(target.subset).\(instances)"
    }

    private func shownName(_ node: NodeName) -> (type: String, name: String) {
        switch node {
        case .router(let service): ("router", "\(service).default.default")
        case .splitter(let service): ("splitter", "\(service).default.default")
        case .resolver(let id): ("resolver", self.shownID(id))
        }
    }

    fileprivate func key(_ node: NodeName) -> String {
        let (type, name) = self.shownName(node)
        return "\(type):\(name)"
    }

    fileprivate func shown(_ name: NodeName, _ node: Node) -> AgentChain.Node {
        var shown = AgentChain.Node(Type: self.shownName(name).type, Name: self.shownName(name).name)
        switch node {
        case .router(let routes):
            shown.Routes = routes.map {
                .init(Definition: $0.definition?.piece ?? self.lastRoute, NextNode: self.key($0.next))
            }
        case .splitter(let splits):
            shown.Splits = splits.map {
                let weight: Double? = $0.weight == 0 ? nil : Double($0.weight) / 100
                return .init(Definition: $0.definition.piece, Weight: weight, NextNode: self.key($0.next))
            }
            shown.LoadBalancer = self.hashing(among: splits)?.piece
        case .resolver(let resolver):
            shown.Resolver = .init(
                Default: resolver.isDefault.nilIfFalse, ConnectTimeout: GoDuration.format(resolver.connectTimeout),
                RequestTimeout: resolver.requestTimeout.map { GoDuration.format($0) },
                Target: self.shownID(resolver.target),
                Failover: resolver.failover.nilIfEmpty.map { .init(Targets: $0.map(self.shownID)) },
                PrioritizeByLocality: self.targets[resolver.target]?.priority)
            shown.LoadBalancer = resolver.loadBalancerDefinition?.piece
        }
        return shown
    }

    private var lastRoute: JSONPiece {
        let destination = JSONMap([("Service", self.service), ("Namespace", "default"), ("Partition", "default")])
        return JSONPiece {
            $0.object { writer in
                writer.object("Match") { $0.object("HTTP") { $0.field("PathPrefix", "/") } }
                writer.field("Destination") { $0.encode(destination) }
            }
        }
    }

    fileprivate func shown(_ target: Target) -> AgentChain.Target {
        // The server name at a peer depends on the peering.
        let datacenter: String? = target.peer == nil ? target.datacenter : nil
        let serverName: String? = target.peer == nil ? target.serverName : nil
        return AgentChain.Target(
            ID: self.shownID(target.id), Service: target.service, ServiceSubset: target.subset.nilIfEmpty,
            Datacenter: datacenter, Peer: target.peer, MeshGateway: .init(Mode: target.meshGatewayMode.nilIfEmpty),
            Subset: .init(Filter: target.filter.nilIfEmpty, OnlyPassing: target.takesOnlyPassing.nilIfFalse),
            ConnectTimeout: GoDuration.format(target.connectTimeout), External: target.isExternal.nilIfFalse,
            SNI: serverName, Name: target.name, PrioritizeByLocality: target.priority)
    }
}

extension DiscoveryChain.Target {
    fileprivate var priority: AgentChain.Priority? { self.localityMode.isEmpty ? nil : .init(Mode: self.localityMode) }
}

extension Definition {
    fileprivate var piece: JSONPiece { JSONPiece { $0.raw(json: Array(self.json.utf8)) } }
}
