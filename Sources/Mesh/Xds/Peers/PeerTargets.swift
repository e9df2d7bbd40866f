import EnvoyMessages
import EnvoyProtocol
import MeshPolicy
import Registry
import SwiftProtobuf
import Units

// Calls to peers. A cluster has one TLS context for each target at a peer, and each endpoint names its context. So a peer's root
// never vouches for another target of a failover.

extension ServiceIdentity {
    /// A service of a peer has our trust domain, and the peer's place as its datacenter. No certificate has that identity.
    var peer: String? { Place.peer(of: self.datacenter) }
}

extension UpstreamRouting {
    /// Gives each target at a peer its bundle and its server name.
    mutating func setPeers(_ facts: MeshFacts) {
        for (position, cluster) in self.clusters.enumerated() {
            for (place, target) in cluster.targets.enumerated() {
                guard let peer = target.service.peer else { continue }
                let name: String? = facts.peers[peer]?.outboundName(of: target.service.service)
                self.clusters[position].targets[place].bundle = facts.peers[peer]
                self.clusters[position].targets[place].serverName = name
                if place == 0, let name { self.clusters[position].serverName = name }
            }
        }
    }
}

extension ProxySnapshot {
    func peerSockets(of cluster: MeshCluster) throws -> [EnvoyCluster.TransportSocketMatch] {
        var sockets: [EnvoyCluster.TransportSocketMatch] = []
        for target in cluster.targets {
            guard let peer = target.bundle else { continue }
            let service: String = target.service.service
            let context: EnvoyUpstreamTlsContext = .init(
                serverName: peer.outboundName(of: service), roots: MeshName.roots(of: peer),
                identities: [.regex(DestinationRules.anyone(peer.trustDomain, names: alternatives([service])))],
                self.settings.mesh.outgoingTLS)
            var socket: EnvoyCluster.TransportSocketMatch = .init()
            socket.name = "peer_\(sockets.count)"
            socket.match = .socket(named: MeshName.cluster(target.service))
            socket.transportSocket = try EnvoyTransportSocket(context)
            sockets.append(socket)
        }
        return sockets
    }
}

extension Google_Protobuf_Struct {
    /// Ties an endpoint to a transport socket.
    static func socket(named name: String) -> Google_Protobuf_Struct {
        Google_Protobuf_Struct(fields: ["target": Google_Protobuf_Value(stringValue: name)])
    }
}

extension CatalogService.Instance {
    /// A peer's instance with the address in our spelling, so Envoy reads what was checked. Nil if no peer can be there.
    /// - Parameter node: the address of this node.
    func imported(at node: String) -> Self? {
        guard let address = IPAddress(unmapping: self.instance.address) else { return nil }
        if address.staysOnMachine, IPAddress(unmapping: node)?.staysOnMachine != true { return nil }
        var checked: Self = self
        // Unspecified, link-local, multicast and broadcast addresses are left out.
        switch address {
        case .v4(let bytes):
            if bytes[0] == 0 || bytes.starts(with: [169, 254]) { return nil }
            if (224...239).contains(bytes[0]) || bytes[0] == 255 { return nil }
            checked.instance.address = bytes.map { String($0) }.joined(separator: ".")
        case .v6(let bytes):
            let groups: [Int] = stride(from: 0, to: 16, by: 2).map { (start: Int) -> Int in
                let upper: Int = Int(bytes[start]) * 256
                return upper + Int(bytes[start + 1])
            }
            if groups[0] == 0, !address.staysOnMachine { return nil }
            if groups[0] >= 0xFE80 { return nil }
            checked.instance.address = groups.map { String($0, radix: 16) }.joined(separator: ":")
        }
        return checked
    }
}

extension MeshCluster.Target {
    /// The endpoints that lead to this target.
    func endpoints(at gateways: [MeshInstance]) -> [MeshInstance] {
        if self.bundle == nil { return gateways }
        // Envoy refuses the endpoints of all targets if a sum of weights overflows.
        return gateways.prefix(256).map { gateway in
            var endpoint: MeshInstance = gateway
            endpoint.weight = min(gateway.weight, 65_535)
            if self.relay == nil { endpoint.socket = MeshName.cluster(self.service) }
            return endpoint
        }
    }
}
