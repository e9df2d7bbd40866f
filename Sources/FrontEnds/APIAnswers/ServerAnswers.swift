import ClusterAPI
import JSON
import LocalAgent
import Protocol
import Registry
import Units

/// `/v1/agent/members`
public struct MemberRow: Decodable, Sendable {
    public var Name: String
    public var Addr: String
    public var Port: Int
    public var Tags: JSONMap<String>
    public var Status: Int
    public var ProtocolCur: Int?

    /// The list can have thousands of rows, so it is written without `Encodable`.
    public static func write(_ member: Member, to writer: inout JSONWriter) {
        writer.object { writer in
            writer.field("Name", member.name)
            writer.field("Addr", member.address)
            writer.field("Port", member.port)
            writer.object("Tags") { writer in
                for tag in member.tags {
                    writer.key(text: tag.name)
                    writer.string(tag.value)
                }
            }
            writer.field("Status", Int(member.status.rawValue))
            // The versions of Serf's protocol in Consul. They are constants, because Serai does not use Serf.
            writer.field("ProtocolMin", 1)
            writer.field("ProtocolMax", 5)
            writer.field("ProtocolCur", 2)
            writer.field("DelegateMin", 2)
            writer.field("DelegateMax", 5)
            writer.field("DelegateCur", 4)
        }
    }
}

/// `/v1/operator/raft/configuration`
public struct RaftPeers: Codable, Sendable {
    public struct Server: Codable, Sendable {
        public var ID: String
        public var Node: String
        public var Address: String
        public var Leader: Bool
        public var ProtocolVersion: String? = "3"
        public var Voter: Bool
        public var LastIndex: UInt64?
        /// Only present while there is no leader. Consul does not answer then.
        public var LastContact: String?
    }

    public var Servers: [Server]
    /// Consul's library does not set this field, so clients expect 0.
    @WriteOnly var Index: Int? = 0

    public init(_ status: PeerRaftStatus) {
        self.Servers = ServerHealth.all(status).map {
            Server(
                ID: $0.uuid, Node: $0.member.name, Address: $0.member.address, Leader: $0.isLeader, Voter: $0.isVoter,
                LastIndex: $0.lastIndex, LastContact: status.leader == 0 ? GoDuration.format($0.lastContact) : nil)
        }
    }
}

/// `/v1/operator/autopilot/configuration`
public struct AutopilotConfiguration: Codable, Sendable {
    public var CleanupDeadServers: Bool
    public var LastContactThreshold: String
    public var MaxTrailingLogs: UInt64
    public var MinQuorum: UInt64
    public var ServerStabilizationTime: String
    public var RedundancyZoneTag: String
    public var DisableUpgradeMigration: Bool
    public var UpgradeVersionTag: String
    public var CreateIndex: UInt64?
    public var ModifyIndex: UInt64?

    public static let path: String = "/v1/operator/autopilot/configuration"
}

extension AutopilotConfiguration {
    public init(_ settings: AutopilotSettings, _ document: Document?) {
        self.init(
            CleanupDeadServers: settings.cleanupDeadServers,
            LastContactThreshold: GoDuration.format(settings.lastContactThreshold),
            MaxTrailingLogs: settings.maxTrailingLogs, MinQuorum: settings.minQuorum,
            ServerStabilizationTime: GoDuration.format(settings.serverStabilizationTime),
            RedundancyZoneTag: settings.redundancyZoneTag, DisableUpgradeMigration: settings.disableUpgradeMigration,
            UpgradeVersionTag: settings.upgradeVersionTag, CreateIndex: document?.createIndex ?? 0,
            ModifyIndex: document?.modifyIndex ?? 0)
    }
}

/// `/v1/operator/autopilot/state`
public struct ServerStates: Codable, Sendable {
    public struct Server: Codable, Sendable {
        @WriteOnly var ID: String?
        public var Name: String
        public var Address: String
        public var NodeStatus: String?
        public var Version: String?
        public var SeraiVersion: String?
        public var LastContact: String?
        public var LastTerm: UInt64?
        public var LastIndex: UInt64?
        public var Healthy: Bool
        @WriteOnly var StableSince: String?
        public var Status: String?
        var Meta: JSONPiece?
        /// The server's intended role.
        public var NodeType: String? = "voter"

        public var meta: [String: String] { (self.Meta?.value.fields ?? [:]).compactMapValues { $0.text } }
    }

    public var Healthy: Bool
    public var FailureTolerance: Int
    /// This differs from the value above only with redundancy zones, which are part of Consul's enterprise edition.
    public var OptimisticFailureTolerance: Int?
    public var Servers: JSONMap<Server>
    public var Leader: String
    var Voters: JSONPiece?

    public var voters: [String] { self.Voters?.value.elements.compactMap(\.text) ?? [] }

    public init(_ found: ServersHealth) {
        let servers: [(String, Server)] = found.servers.sorted { $0.uuid < $1.uuid }.map {
            let meta: [StringMap.Pair] = found.meta(of: $0).pairs
            let server = Server(
                ID: $0.uuid, Name: $0.member.name, Address: $0.member.address, NodeStatus: found.nodeStatus($0),
                Version: found.version, SeraiVersion: found.seraiVersion(of: $0),
                LastContact: GoDuration.format($0.lastContact), LastTerm: found.term, LastIndex: $0.lastIndex,
                Healthy: found.isHealthy($0), StableSince: $0.stableSinceText,
                Status: $0.isLeader ? "leader" : $0.isVoter ? "voter" : "non-voter",
                Meta: .orNull(meta.nilIfEmpty.map { JSONMap($0.map { ($0.key, $0.value) }) }))
            return ($0.uuid, server)
        }
        (self.Healthy, self.Servers) = (found.isHealthy, JSONMap(servers))
        (self.FailureTolerance, self.OptimisticFailureTolerance) = (found.tolerance, found.tolerance)
        self.Leader = found.servers.first(where: \.isLeader)?.uuid ?? ""
        self.Voters = .orNull(found.servers.filter(\.isVoter).map(\.uuid).nilIfEmpty)
    }
}

/// The servers from the leader's point of view, and conclusions about their health.
public struct ServersHealth: Sendable {
    public let servers: [ServerHealth]
    public let isHealthy: Bool
    /// The number of voters that may still fail.
    public let tolerance: Int
    public let term: UInt64
    public let version: String
    private let rules: AutopilotSettings
    private let registry: Registry?

    public init(_ status: PeerRaftStatus, _ registry: Registry?, version: String) {
        let rules = registry.map { AutopilotSettings.stored(in: $0).settings } ?? AutopilotSettings()
        let servers = ServerHealth.all(status)
        let voters = servers.filter(\.isVoter)
        self.isHealthy = status.leader != 0 && servers.allSatisfy { $0.isHealthy(rules) }
        self.tolerance = max(0, voters.count { $0.isHealthy(rules) } - (voters.count / 2 + 1))
        (self.servers, self.term, self.version) = (servers, status.term, version)
        (self.rules, self.registry) = (rules, registry)
    }

    public func isHealthy(_ server: ServerHealth) -> Bool { server.isHealthy(self.rules) }
    public func nodeStatus(_ server: ServerHealth) -> String { server.isReachable(self.rules) ? "alive" : "failed" }
    public func seraiVersion(of server: ServerHealth) -> String? { self.meta(of: server)[SeraiVersion.metaKey] }

    func meta(of server: ServerHealth) -> StringMap {
        self.registry?.node(named: server.member.name).value?.meta ?? .empty
    }
}

extension ServerHealth {
    public var uuid: String { NodeID(self.member.id).uuid }

    public var stableSinceText: String {
        self.stableSince.map { RFC3339.format(second: Int(clamping: $0 / 1000)) } ?? goZeroTime
    }
}

/// `/v1/operator/usage`
public struct CatalogUsage: Codable, Sendable {
    public struct Counts: Codable, Sendable {
        public var Nodes: Int?
        public var Services: Int?
        public var ServiceInstances: Int?
        public var ConnectServiceInstances: JSONMap<Int>?
        /// The instances without a kind, except Consul's own service.
        public var BillableServiceInstances: Int?
    }

    /// By datacenter.
    public var Usage: JSONMap<Counts>
    @WriteOnly var Index: UInt64?
    @WriteOnly var LastContact: UInt64?
    @WriteOnly var KnownLeader: Bool?
    @WriteOnly var ConsistencyLevel: String?

    private static let kinds: [String] = [
        "api-gateway", "connect-native", "connect-proxy", "ingress-gateway", "mesh-gateway", "terminating-gateway",
    ]

    public init(_ view: ReadView, datacenter: String, consistency: String) {
        var meshed: [String: Int] = [:]
        for node in view.registry.allNodes().value {
            for service in view.registry.nodeServices(node.name).value?.services ?? [] {
                if !service.kind.isEmpty {
                    meshed[service.kind, default: 0] += 1
                } else if service.name != "consul" {
                    meshed["billable", default: 0] += 1
                }
                if service.isMeshNative { meshed["connect-native", default: 0] += 1 }
            }
        }
        let all = view.registry.catalogCounts
        let counts = Counts(
            Nodes: all.nodes, Services: all.services, ServiceInstances: all.instances,
            ConnectServiceInstances: JSONMap(Self.kinds.map { ($0, meshed[$0] ?? 0) }),
            BillableServiceInstances: meshed["billable"] ?? 0)
        self.Usage = JSONMap([(datacenter, counts)])
        (self.Index, self.LastContact) = (view.registry.shownIndex, view.lastContact.rawValue)
        (self.KnownLeader, self.ConsistencyLevel) = (view.knownLeader, consistency)
    }
}
