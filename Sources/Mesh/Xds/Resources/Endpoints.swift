import EnvoyMessages
import EnvoyProtocol
import MeshPolicy
import Registry
import SwiftProtobuf
import Units

/// The address where one instance of a service accepts connections of the mesh. This is its sidecar, or the instance
/// itself if it supports mutual TLS.
public struct MeshInstance: Sendable, Hashable {
    /// An IP address. A service outside of the mesh may also have a host name.
    public var address: String
    public var port: Int
    /// The weight is at least 1.
    public var weight: UInt32
    var localityJSON: [UInt8] = []
    /// The name of its transport socket. Nil for the cluster's own.
    var socket: String?

    public init(address: String, port: Int, weight: UInt32) {
        self.address = address
        self.port = port
        self.weight = weight
    }

    /// Nil if the instance must not be sent to Envoy. Envoy refuses the whole list if one address is a host name or one
    /// weight is zero.
    public init?(_ health: ServiceHealth) {
        self.init(outside: health)
        if self.hasName { return nil }
    }

    /// An instance outside of the mesh, whose address may be a host name.
    public init?(outside health: ServiceHealth) {
        let service = health.service
        self.weight = health.callWeight()
        self.address = service.address.isEmpty ? health.node.address : service.address
        self.port = Int(service.port)
        self.localityJSON = service.localityJSON
        guard self.weight > 0, (1...65_535).contains(self.port), !self.address.isEmpty else { return nil }
    }

    var hasName: Bool { IPAddress(self.address) == nil }
}

extension MeshInstance {
    public struct Place: Sendable, Hashable, Codable {
        public var address: String
        public var port: Int

        public init(address: String, port: Int) {
            self.address = address
            self.port = port
        }
    }

    var place: Place { Place(address: self.address, port: self.port) }

    /// Equal for the instances that Envoy gets as one endpoint.
    var endpoint: MeshInstance {
        var endpoint = MeshInstance(address: self.address, port: self.port, weight: 1)
        endpoint.socket = self.socket
        return endpoint
    }
}

extension ServiceInstance {
    /// The service that connections to this instance reach within the mesh. Nil if the instance accepts none.
    var destination: String? { self.proxiedService ?? (self.isMeshNative ? self.name : nil) }
}

/// Compares names as the catalog does, without regard to ASCII case.
func sameName(_ left: String, _ right: String) -> Bool {
    left.asciiLowercased.utf8.elementsEqual(right.asciiLowercased.utf8)
}

extension EncodedResource {
    public static func endpoints(of cluster: String, _ instances: [MeshInstance]) throws -> EncodedResource {
        try self.endpoints(of: cluster, inOrder: [instances])
    }

    /// A cluster without instances gets an empty list, because Envoy would wait forever for a missing one.
    /// - Parameter groups: the first one with instances gets all traffic. Envoy's name for their order is priority.
    public static func endpoints(of cluster: String, inOrder groups: [[MeshInstance]]) throws -> EncodedResource {
        let assignment = EnvoyClusterLoadAssignment(cluster, groups)
        var resource = try EncodedResource(cluster, assignment)
        resource.isEmptyList = assignment.endpoints.isEmpty
        return resource
    }
}

extension EnvoyClusterLoadAssignment {
    /// - Parameter groups: the first one with instances gets all traffic.
    init(_ cluster: String, _ groups: [[MeshInstance]]) {
        self.init()
        self.clusterName = cluster
        var seen: Set<MeshInstance> = []
        var localities: [EnvoyLocalityLbEndpoints] = []
        for (priority, instances) in groups.enumerated() {
            var locality = EnvoyLocalityLbEndpoints()
            locality.priority = UInt32(priority)
            for instance in instances where seen.insert(instance.endpoint).inserted {
                var endpoint = EnvoyLbEndpoint()
                endpoint.endpoint.address = EnvoyAddress(instance.address, instance.port)
                endpoint.healthStatus = .healthy
                endpoint.loadBalancingWeight = Google_Protobuf_UInt32Value(instance.weight)
                if let socket = instance.socket {
                    endpoint.metadata.filterMetadata = ["envoy.transport_socket_match": .socket(named: socket)]
                }
                locality.lbEndpoints.append(endpoint)
            }
            localities.append(locality)
        }
        // A group without instances stays in the list, because Envoy requires priorities without gaps.
        if !localities.allSatisfy(\.lbEndpoints.isEmpty) { self.endpoints = localities }
        if groups.count > 1 {
            self.policy.overprovisioningFactor = Google_Protobuf_UInt32Value(ProxyDefaults.overprovisioning)
        }
    }
}
