import APIAnswers
import APIModel
import NIOCore
import Sockets
import Terminal

extension EnvoyAgent {
    /// Throws if another program listens where the proxy's service calls an upstream. Only the process beside the proxy can tell
    /// whether a port or a path means the same as for another proxy.
    /// - Parameter runsHere: false if the proxy may run in another network, and later.
    func demandFreeListeners(of proxy: AgentService, runsHere: Bool) async throws {
        for upstream in proxy.Proxy?.upstreams ?? [] {
            let path: String = upstream.localBindSocketPath
            if path.isEmpty {
                if runsHere { try await self.demandFreePort(of: upstream, proxy) }
                continue
            }
            // A proxy replaces a socket that is in use.
            guard let socket = try? SocketAddress(unixDomainSocketPath: path), await socket.isTaken() else { continue }
            // The next configuration of a proxy may be written while it runs.
            if !runsHere, await self.mayBeConnected(proxy.id) { return }
            throw CommandFailure(
                "Error! \(path) is in use, and \(proxy.id) would take the calls of another proxy. Stop that one, or give each "
                    + "upstream its own LocalBindSocketPath")
        }
    }

    private func demandFreePort(of upstream: ProxyBlock.Upstream, _ proxy: AgentService) async throws {
        let host: String =
            ["", "localhost"].contains(upstream.localBindAddress) ? "127.0.0.1" : upstream.localBindAddress
        let address = EnvoyBootstrap.Address(host: host, port: upstream.localBindPort)
        // An outgoing connection may have the port for a while, too.
        guard (1...65_535).contains(address.port), await address.isTaken(),
            ListeningSockets.own.users[address.port] != nil
        else { return }
        // The proxy gets the port when its own predecessor has stopped, or another instance of its service.
        if await self.mayBeConnected(proxy.id) { return }
        let hasSibling: Bool = try await self.services().values.contains { other in
            other.id != proxy.id && other.source == proxy.source
                && (other.Proxy?.upstreams ?? []).contains {
                    ($0.destinationName, $0.localBindPort) == (upstream.destinationName, upstream.localBindPort)
                }
        }
        if hasSibling { return }
        throw CommandFailure(
            "Error! \(address.text) is in use, so the calls of \(proxy.source) to \(upstream.destinationName) would reach another "
                + "program. Stop that one, or give each upstream its own LocalBindPort")
    }
}
