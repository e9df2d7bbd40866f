import EnvoyMessages
import EnvoyProtocol
import MeshPolicy
import SwiftProtobuf

// Permissive mTLS. The machine redirects all inbound connections to the sidecar. Callers of the mesh name the sidecar's port, and
// others name the service's own. So the original port tells them apart, and a server may speak first.

extension ProxySnapshot {
    /// The service's own ports, with their clusters.
    private var servicePorts: [Int: String] {
        var ports: [Int: String] = [:]
        for port in self.registration.localPorts where !port.isExtra {
            ports[port.port] = MeshName.localApp(port: port.name)
        }
        ports[self.registration.localPort] = MeshName.localApp
        return ports.filter { (1...65_535).contains($0.key) && $0.key != self.publicAddress.1 }
    }

    /// Why the sidecar can't tell plain callers from those of the mesh. Nil if it can.
    var whyStrict: String? {
        let redirection: Redirection = self.registration.redirection(self.settings)
        if !redirection.isOn { return "it needs the Mode transparent" }
        if redirection.isDialedDirectly { return "with DialedDirectly, the mesh uses the service's port" }
        return self.servicePorts.isEmpty ? "it needs a LocalServicePort other than the sidecar's port" : nil
    }

    /// Call this when the listener is complete otherwise.
    func addPlainCallers(to listener: inout EnvoyListener) throws {
        let ports: [(key: Int, value: String)] = self.servicePorts.sorted { $0.key < $1.key }
        guard self.redirected != nil, !ports.isEmpty else { return }
        // A strict sidecar has these filters, too: adding them later would close all connections.
        for place in listener.listenerFilters.indices {
            listener.listenerFilters[place].filterDisabled = .any(of: ports.map(\.key))
        }
        listener.listenerFilters.insert(try .originalDestination(), at: 0)
        listener.filterChains += try self.exposedChecks.map { try self.redirectedChain(of: $0) }
        guard self.settings.isPermissive, self.whyStrict == nil else { return }
        for (port, cluster) in ports {
            var chain = EnvoyFilterChain()
            chain.name = MeshName.permissive
            chain.filterChainMatch.destinationPort = Google_Protobuf_UInt32Value(clamping: port)
            chain.filters = try self.connectionLimit + [self.connections(MeshName.permissive, to: cluster)]
            listener.filterChains.append(chain)
        }
    }
}
