import ClusterAPI
import NIOCore
import Sockets
import Transport
import Units

// The lookups and probes for the mesh gateways on the way to other clusters.

extension ProxyConfigurations {
    func followHost(_ name: String) async {
        let prefersIPv6: Bool = self.core.identity.advertiseAddress.contains(":")
        while !Task.isCancelled {
            var pause: Duration = .seconds(10)
            do throws(TransportError) {
                let places: [String] = try await NameLookups.foreign.places(of: "\(name):1", within: .seconds(5))
                let all: [String] = places.compactMap { try? PeerAddress($0).host }.filter { IPAddress($0) != nil }
                // A machine may have no route for the other family.
                let own: [String] = all.filter { $0.contains(":") == prefersIPv6 }
                let addresses: [String] = Array((own.isEmpty ? all : own).sorted().prefix(16))
                self.pass { $0.resolved(name, to: addresses) }
            } catch {
                let reason: String = "\(error)"
                self.pass { $0.notResolved(name, reason: reason) }
                pause = .seconds(3)
            }
            try? await Task.sleep(for: pause)
        }
    }

    /// A cut shows after two failed probes, which is within 2 + 2 + 0.5 + 2 s.
    func followPath(_ path: GatewayPath) async {
        var misses: Int = 0
        while !Task.isCancelled {
            let gateways: [SocketAddress] = self.core.catalog.firstHops[path, default: []].shuffled().prefix(4)
                .compactMap { try? SocketAddress(ipAddress: $0.address, port: $0.port) }
            misses = await HandshakeProbe.responds(path.serverName, throughAnyOf: gateways) ? 0 : misses + 1
            let isCut: Bool = misses >= 2
            if misses != 1 { self.pass { $0.update(isCut: isCut, of: path) } }
            try? await Task.sleep(for: .milliseconds(misses == 1 ? 500 : 2000))
        }
    }
}
