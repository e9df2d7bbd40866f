import EnvoyMessages
import EnvoyProtocol
import MeshAddresses
import MeshPolicy
import SwiftProtobuf
import Units

// The backends of one frontend may differ in their identity and their port, and some may have no sidecar. So each endpoint
// names its transport socket. An endpoint whose socket Envoy does not have yet gets the cluster's own, which has TLS.

extension ProxySnapshot {
    /// Call this when the cluster is complete otherwise.
    func apply(_ selection: Selection, to cluster: inout EnvoyCluster) throws {
        switch selection {
        case .backends(let chosen):
            cluster.transportSocketMatches += try chosen.meshPorts.map { try self.socket(to: $0) }
            if chosen.takesPlain { cluster.transportSocketMatches.append(try self.socket(to: nil)) }
        case .dialed(let sidecarPort):
            cluster.connectToOriginalDestination()
            cluster.originalDstLbConfig.upstreamPortOverride = Google_Protobuf_UInt32Value(clamping: sidecarPort)
        }
    }

    /// - Parameter port: nil for plain text.
    private func socket(to port: AddressTable.MeshPort?) throws -> EnvoyCluster.TransportSocketMatch {
        var socket = EnvoyCluster.TransportSocketMatch()
        socket.name = MeshName.socket(to: port)
        socket.match = .socket(named: socket.name)
        guard let port else {
            socket.transportSocket = try EnvoyTransportSocket(EnvoyRawBuffer())
            socket.transportSocket.name = "raw_buffer"
            return socket
        }
        let identity: ServiceIdentity = self.neighbor(port.service)
        let context = EnvoyUpstreamTlsContext(
            serverName: MeshName.serverName(identity, port: port.name), roots: MeshName.roots,
            identities: identity.uris.map { .exact($0) }, self.settings.mesh.outgoingTLS)
        socket.transportSocket = try EnvoyTransportSocket(context)
        return socket
    }
}
