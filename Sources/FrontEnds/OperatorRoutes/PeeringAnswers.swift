import ClusterAPI
import Filter
import JSON
import Units

/// A row of `/v1/peerings`. Serai adds `Problem`.
struct PeeringAnswer: Encodable {
    struct Stream: Encodable {
        var ImportedServices: [String]
        var ExportedServices: [String]
        var LastHeartbeat: String?
        var LastReceive: String?
    }

    struct Far: Encodable {
        var Partition: String = "default"
        var Datacenter: String
    }

    var ID: String
    var Name: String
    var Meta: JSONMap<String>?
    var State: String
    var PeerID: String?
    var PeerCAPems: [String]?
    var PeerServerName: String?
    var PeerServerAddresses: [String]?
    var StreamStatus: Stream
    var CreateIndex: UInt64
    var ModifyIndex: UInt64
    var Remote: Far
    var Problem: String

    /// - Parameter now: nanoseconds since 1970.
    init(_ status: PeeringStatus, now: UInt64) {
        let time: (Nanoseconds) -> String = { RFC3339.format(now - min(now, $0.rawValue)) }
        self.ID = status.id
        self.Name = status.name
        self.Meta = status.meta.isEmpty ? nil : JSONMap(sorting: status.meta)
        self.State = status.state.rawValue
        self.PeerID = status.peerID.isEmpty ? nil : status.peerID
        self.PeerCAPems = status.roots.isEmpty ? nil : status.roots
        // Consul's clients tell the side that dials by these two.
        let isNamed: Bool = status.dials && !status.trustDomain.isEmpty
        self.PeerServerName = isNamed ? "server.\(status.datacenter).peering.\(status.trustDomain)" : nil
        self.PeerServerAddresses = status.dials ? status.addresses : nil
        self.StreamStatus = Stream(
            ImportedServices: status.imported, ExportedServices: status.exported,
            LastHeartbeat: status.sinceHeartbeat.map(time), LastReceive: status.sinceReceive.map(time))
        self.CreateIndex = status.createIndex
        self.ModifyIndex = status.modifyIndex
        self.Remote = Far(Datacenter: status.datacenter)
        self.Problem = status.problem
    }
}

/// A row of `/v1/exported-services`.
struct ExportAnswer: Encodable, Sendable {
    struct Takers: Encodable, Sendable {
        var Peers: [String]

        static let schema: FilterSchema<Takers> = .init([
            "Peers": .strings { $0.Peers }, "Partitions": .strings { _ in [] },
        ])
    }

    var Service: String
    var Consumers: Takers

    static let schema: FilterSchema<ExportAnswer> = .init([
        "Service": .string { $0.Service }, "Consumers": .object({ $0.Consumers }, Takers.schema),
    ])
}

/// A row of `/v1/imported-services`.
struct ImportAnswer: Encodable, Sendable {
    var Service: String
    var SourcePeer: String

    static let schema: FilterSchema<ImportAnswer> = .init([
        "Service": .string { $0.Service }, "SourcePeer": .string { $0.SourcePeer },
        "SourcePartition": .string { _ in "" },
    ])
}
