import JSON
import KubeClient
import KubeMapping
import Logging

/// Reads from its Service where other sites reach a mesh gateway.
public struct GatewayLocator: Sendable {
    private let path: String
    private let given: String
    private let node: String
    private let kube: KubeClient
    private let logger: Logger

    /// Nil unless the pod is a mesh gateway.
    public init?(of pod: MeshedPod, environment: [String: String], logger: Logger) throws {
        guard let given: String = pod.plan.gatewayHost else { return nil }
        self.path = "/api/v1/namespaces/\(pod.namespace)/services/\(GatewayEntrance.service)"
        self.given = given
        self.node = environment["HOST_IP"] ?? ""
        self.kube = try KubeClient(environment: environment)
        self.logger = logger
    }

    /// Waits until the Service has an address, and one that differs from `known`.
    public func entrance(after known: GatewayEntrance? = nil) async throws -> GatewayEntrance {
        var outage = Outage("finding the gateway's address", logger: self.logger)
        while true {
            do {
                let service: JSONValue = try await self.kube.get(self.path) ?? .null
                guard let found = GatewayEntrance(service: service, given: self.given, node: self.node) else {
                    throw SidecarFailure(
                        "the Service \(GatewayEntrance.service) has no address: wait for its load balancer, "
                            + "or set meshGateway.address")
                }
                if found != known { return found }
                outage.end()
            } catch {
                outage.note(error)
            }
            try await Task.sleep(for: .seconds(known == nil ? 1 : 15))
        }
    }

    /// Throws when the address has changed. The container's restart registers the new one.
    public func demandSameEntrance(as known: GatewayEntrance) async throws {
        let found: GatewayEntrance = try await self.entrance(after: known)
        throw SidecarFailure("The gateway restarts for its new address \(found.host):\(found.datacenterPort)")
    }
}
