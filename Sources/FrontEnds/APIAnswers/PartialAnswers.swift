import APIModel
import JSON
import MeshPolicy
import Registry
import Units

// These types only read. Their answers are frequent or large, so routes write them straight from the state.

/// `/v1/kv/…`
public struct KVRow: Decodable, Sendable {
    public var Key: String
    public var Value: String?
    public var Flags: UInt64
    public var Session: String?
    public var LockIndex: UInt64
    public var CreateIndex: UInt64
    public var ModifyIndex: UInt64

    public var bytes: [UInt8] { self.Value.flatMap { try? Base64.decode($0) } ?? [] }
}

/// `/v1/session/list` and `/v1/session/node/…`
public struct SessionRow: Decodable, Sendable {
    public var ID: String
    public var Name: String?
    public var Node: String
    public var Behavior: String?
    public var TTL: String?
}

/// `/v1/catalog/nodes`, and the node of an instance in `/v1/catalog/service/…`
public struct NodeRow: Decodable, Sendable {
    public var ID: String
    public var Node: String
    public var Address: String
    public var Datacenter: String
    public var TaggedAddresses: [String: String]?
    public var Meta: [String: String]?
    public var NodeMeta: [String: String]?
}

/// `/v1/catalog/node/…`
public struct NodeServiceRows: Decodable, Sendable {
    public var Services: [String: AgentService]
}

/// `/v1/agent/service/…` and `/v1/agent/services`
public typealias AgentService = ServiceRow<ProxyBlock>

/// A service at an agent or in the catalog. `Block` is the part of `Proxy` that the reader needs.
public struct ServiceRow<Block: Decodable & Sendable>: Decodable, Sendable {
    var ID: String?
    var Service: String?
    public var Kind: String?
    public var Tags: [String]?
    public var Meta: [String: String]?
    var Address: String?
    public var Port: Int?
    public var Ports: [ProxyBlock.NamedPort]?
    public var Proxy: Block?
    var Weights: CallWeights?
    var TaggedAddresses: [String: TaggedAddress]?
    var Locality: Area?

    struct Area: Decodable, Sendable {
        var Region: String?
        var Zone: String?
    }

    struct TaggedAddress: Decodable, Sendable {
        var Address: String?
        var Port: Int?
    }

    public var id: String { self.ID ?? "" }
    public var name: String { self.Service ?? "" }
    /// Nil without a region.
    public var nearness: Nearness? {
        guard let region = self.Locality?.Region, !region.isEmpty else { return nil }
        return Nearness(region: region, zone: self.Locality?.Zone ?? "")
    }
}

/// `/v1/health/service/…` and `/v1/health/connect/…`
public struct InstanceRow<Block: Decodable & Sendable>: Decodable, Sendable {
    struct Place: Decodable, Sendable {
        var Node: String?
        var Address: String
        var TaggedAddresses: [String: String]?
    }

    struct Check: Decodable, Sendable { var Status: String }

    var Node: Place
    public var Service: ServiceRow<Block>
    /// The checks of the node and of the service.
    var Checks: [Check]?

    public var node: String { self.Node.Node ?? "" }
    public var host: String { self.Service.Address?.nilIfEmpty ?? self.Node.Address }

    /// The instance as other datacenters reach it.
    public var atWANAddress: Self {
        var row: Self = self
        if let address = self.Node.TaggedAddresses?["wan"]?.nilIfEmpty { row.Node.Address = address }
        guard let wan = self.Service.TaggedAddresses?["wan"] else { return row }
        if let address = wan.Address?.nilIfEmpty { row.Service.Address = address }
        if let port = wan.Port, port > 0 { row.Service.Port = port }
        return row
    }

    public func has(_ status: String) -> Bool { self.Checks?.contains { $0.Status == status } ?? false }

    public func getsCalls(onlyPassing: Bool) -> Bool {
        let weights: CallWeights = self.Service.Weights ?? CallWeights()
        return weights.weight(checks: self.Checks?.map(\.Status) ?? [], onlyPassing: onlyPassing) > 0
    }
}

/// `/v1/agent/checks`
public struct CheckRow: Decodable, Sendable {
    public var Node: String
    public var Notes: String
    public var ServiceID: String
}

/// `/v1/config/…/…`. Each kind has only some of these fields.
public struct EntryRow: Decodable, Sendable {
    public struct Outside: Decodable, Sendable {
        public var Addresses: [String]?
        public var Port: Int?
    }

    public struct Transparency: Decodable, Sendable { public var MeshDestinationsOnly: Bool? }
    public struct Listener: Decodable, Sendable { public var Port: Int? }

    public var Mode: String?
    public var Config: [String: JSONValue]?
    public var AccessLogs: [String: JSONValue]?
    public var Destination: Outside?
    public var TransparentProxy: Transparency?
    public var Listeners: [Listener]?
}

/// `/v1/coordinate/nodes`
public struct CoordinateRow: Decodable, Sendable {
    struct Fields: Decodable, Sendable {
        var Vec: [Double]
        var Error: Double
        var Adjustment: Double
        var Height: Double
    }

    public var Node: String
    var Coord: Fields

    public var coordinate: Coordinate {
        let fields: Fields = self.Coord
        return Coordinate(vector: fields.Vec, error: fields.Error, adjustment: fields.Adjustment, height: fields.Height)
    }
}

/// `/v1/coordinate/datacenters`
public struct CoordinateArea: Decodable, Sendable {
    public var Datacenter: String
    public var Coordinates: [CoordinateRow]
}

/// `/v1/agent/self`
public struct AgentSelf: Decodable, Sendable {
    public struct Settings: Decodable, Sendable {
        public var NodeName: String
        public var Datacenter: String
        public var Version: String?
        public var Revision: String?
    }

    public var Config: Settings
    public var Stats: [String: [String: String]]?
}
