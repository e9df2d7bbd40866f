import APIModel
import AccessPolicy
import ClusterAPI
import JSON
import MeshPolicy
import Registry
import Units

/// A service in another datacenter or at a peer that a sidecar names as an upstream.
struct RemoteUpstream: Hashable, Sendable {
    var name: String
    /// A datacenter, or `Place.of(peer:)`.
    var place: String

    var target: DiscoveryChain.Target { .init(allOf: self.name, in: self.place) }
}

extension Registry {
    /// Those that the reader may see, in order.
    func remoteUpstreams(of service: String, in datacenter: String, for reader: Caller) -> [RemoteUpstream] {
        var found: Set<RemoteUpstream> = []
        for instance in self.instances(ofMeshService: service).value
        where instance.service.isVisible(to: reader) && reader.permits(.read(.node, instance.node.name)) {
            for upstream in ProxyBlock(stored: instance.service.proxyJSON).upstreams where !upstream.isPreparedQuery {
                let peer: String = upstream.destinationPeer
                let place: String = peer.isEmpty ? upstream.datacenter.asciiLowercased : Place.of(peer: peer)
                guard !place.isEmpty, place != datacenter,
                    reader.at(place).permits(.read(.service, upstream.destinationName))
                else { continue }
                found.insert(RemoteUpstream(name: upstream.destinationName, place: place))
            }
        }
        return found.sorted { ($0.name, $0.place) < ($1.name, $1.place) }
    }
}

extension JSONWriter {
    mutating func remoteUpstream(_ upstream: RemoteUpstream, _ health: TargetHealth) {
        let peer: String? = Place.peer(of: upstream.place)
        self.object { writer in
            writer.field("Name", upstream.name)
            writer.optionalField("Datacenter", peer == nil ? upstream.place : "")
            writer.optionalField("Peer", peer ?? "")
            writer.field("Health", health.rawValue)
        }
    }
}
