import EnvoyMessages
import EnvoyProtocol
import LocalAgent
import MeshPolicy
import SwiftProtobuf
import Units

/// A check that the agent sends through the sidecar. It has a port of its own, which admits only its path, and only the agent.
struct ExposedCheck: Sendable, Equatable {
    var target: CheckTarget
    var port: Int
    /// The addresses from which the agent connects.
    var sources: [AddressRange]

    static let prefix: String = "exposed_check_"
}

extension CheckTarget {
    /// The name of its listener, route and cluster. Only messages with required fields fail to encode.
    var resourceName: String {
        ExposedCheck.prefix + ((try? Google_Protobuf_StringValue(self.checkID).shortHash) ?? "")
    }
}

extension ProxySnapshot {
    func addExposedChecks(to set: inout ResourceSet) throws {
        for check in self.exposedChecks {
            let name: String = check.target.resourceName
            let cluster: EnvoyCluster = try self.localCluster(
                name, port: check.target.port, protocol: check.target.isGRPC ? .grpc : .http)
            set.insert(.cluster, try EncodedResource(name, cluster))
            var listener: EnvoyListener = .init()
            listener.name = MeshName.listener(name, self.publicAddress.0, check.port)
            listener.address = self.listening(self.publicAddress.0, check.port)
            listener.trafficDirection = .inbound
            listener.filterChains = [try self.chain(of: check)]
            set.insert(.listener, try EncodedResource(listener.name, listener, clusters: [name]))
            // The check has its own timeout.
            var route: EnvoyRouteConfiguration = try .init(name, to: name, timeout: .zero, idle: nil)
            route.virtualHosts[0].routes.removeFirst()
            route.virtualHosts[0].routes[0].match.path = check.target.path
            // Many web frameworks redirect to the path with or without a final slash, and checks follow redirects.
            let path: String = check.target.path
            if !check.target.isGRPC, path != "/" {
                var other: EnvoyRoute = route.virtualHosts[0].routes[0]
                other.match.path = path.hasSuffix("/") ? String(path.dropLast()) : path + "/"
                route.virtualHosts[0].routes.insert(other, at: 1)
            }
            var policy: EnvoyPolicy = .init()
            policy.permissions = [EnvoyPermission.with { $0.any = true }]
            policy.principals = check.sources.map { source in
                EnvoyPrincipal.with { $0.directRemoteIp = EnvoyCidrRange(source) }
            }
            try route.admit(EnvoyRBAC.with { $0.policies = ["agent": policy] })
            set.insert(.route, try EncodedResource(name, route, clusters: [name]))
        }
    }

    /// A transparent sidecar gets the check's connections at its public listener. So a new check needs no new redirection rules.
    func redirectedChain(of check: ExposedCheck) throws -> EnvoyFilterChain {
        var chain: EnvoyFilterChain = try self.chain(of: check)
        // Extensions skip the chains with this name.
        chain.name = MeshName.permissive
        chain.filterChainMatch.destinationPort = Google_Protobuf_UInt32Value(clamping: check.port)
        return chain
    }

    private func chain(of check: ExposedCheck) throws -> EnvoyFilterChain {
        let name: String = check.target.resourceName
        var chain: EnvoyFilterChain = .init()
        chain.filters = [
            try self.requests(name, route: name, [.closed()]) { manager in
                // Envoy may refuse these, and that must not fail a check.
                manager.accessLog = []
                manager.clearTracing()
                manager.upgradeConfigs = []
            }
        ]
        return chain
    }
}
