import APIModel
import AccessPolicy
import ClusterAPI
import Glibc
import HTTPAPI
import LocalAgent
import MeshPolicy
import NIOCore
import NIOPosix
import Protocol
import Registry
import Sockets
import Units

/// Keeps a new sidecar or upstream away from the ports and sockets of others. Equal ports or paths may mean different networks or files. So
/// only those count at which this process finds a listener.
struct TakenListeners {
    let agent: any LocalAgentAPI
    let api: HTTPAPI

    func refuse(in definition: ServiceDefinition, _ request: APIRequest) async throws(APIError) {
        guard definition.kind == "connect-proxy" || !definition.sidecar.isEmpty,
            request.caller.permits(.write(.service, definition.name))
        else { return }
        let (state, node): (LocalState, String) = (await self.agent.state(), self.api.cluster.identity.advertiseAddress)
        if let other = state.otherSidecar(atPortOf: definition, node: node),
            await (try? SocketAddress(ipAddress: node, port: Int(min(other.port, 65535))))?.isTaken() == true
        {
            throw APIError(
                400,
                "the sidecar of \(definition.name) can't have the port \(other.port), because \(other.id) listens there: "
                    + "choose another one, or deregister that sidecar")
        }
        for listener in state.newListeners(of: definition, node: node) {
            let address: SocketAddress? =
                switch listener.place {
                case .port(let port, let host): try? SocketAddress(ipAddress: host, port: min(port, 65535))
                case .socket(let path): try? SocketAddress(unixDomainSocketPath: path)
                }
            guard let address, await address.isTaken() else { continue }
            var holder: String? = try? await NIOThreadPool.singleton.runIfActive {
                state.holder(of: listener, node: node, isSameFile: Self.isSameFile)
            }
            if holder == nil, let port = address.port { holder = await self.unregisteredHolder(of: port, state) }
            if let holder { throw APIError(400, listener.refusal(because: holder)) }
        }
    }

    /// No registration has the ports of this agent, or those in the config entries of its gateways.
    private func unregisteredHolder(of port: Int, _ state: LocalState) async -> String? {
        let (identity, own): (LocalIdentity, AgentDescription) = (
            self.api.cluster.identity, await self.agent.description()
        )
        if [identity.httpPort, identity.dnsPort, own.grpcPort, own.grpcTLSPort].contains(port) { return "this agent" }
        let gateways: [LogService] = state.services.filter { ["ingress-gateway", "api-gateway"].contains($0.kind) }
        guard !gateways.isEmpty,
            let entries = try? await self.api.cluster.view(of: .meshPolicy, timeout: .seconds(1)).view.registry
        else { return nil }
        return gateways.first { (row: LogService) -> Bool in
            ConfigEntry.Kind(rawValue: row.kind).flatMap { entries.configEntry($0, row.name).value }?.listenerPorts
                .contains(port) == true
        }?.id
    }

    /// A file has many paths, such as one below `/run` and one below `/var/run`.
    private static func isSameFile(_ left: String, _ right: String) -> Bool {
        var (one, other): (stat, stat) = (stat(), stat())
        return stat(left, &one) == 0 && stat(right, &other) == 0
            && (one.st_dev, one.st_ino) == (other.st_dev, other.st_ino)
    }
}
