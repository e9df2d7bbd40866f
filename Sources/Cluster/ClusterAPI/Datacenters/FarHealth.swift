import MeshPolicy
import Registry
import Units

extension NodeAPI {
    /// The health of targets in other datacenters and at peers, by their ids. It takes at most a second. The caller checks
    /// permissions. Targets beyond the first 64 are unknown.
    /// - Parameter policy: has this datacenter's config entries.
    public func health(ofFar targets: [DiscoveryChain.Target], policy: Registry) async -> [String: TargetHealth] {
        await withTaskGroup(of: (id: String, health: TargetHealth).self) { group in
            var found: [String: TargetHealth] = [:]
            for target in targets where found.updateValue(.unknown, forKey: target.id) == nil && found.count <= 64 {
                let hasDestination: Bool = policy.serviceSettings(target.service).value.destination != nil
                group.addTask { (target.id, await self.health(of: target, hasDestination: hasDestination)) }
            }
            for await result in group { found[result.id] = result.health }
            return found
        }
    }

    private func health(of target: DiscoveryChain.Target, hasDestination: Bool) async -> TargetHealth {
        let place: String = target.datacenter.asciiLowercased
        let end: Instant = SystemClock.now() + .seconds(1)
        func view(_ topic: ViewTopic) async throws(ClusterError) -> ReadView {
            try await self.view(of: topic.at(place), timeout: end.since(SystemClock.now())).view
        }
        do throws(ClusterError) {
            let mesh: ReadView = try await view(.meshService(named: target.service))
            var rows: TargetRows = .init(endpoints: mesh.registry.meshEndpoints(of: target.service).value)
            if rows.hasTerminatingGateway {
                rows.plain = try await view(.service(named: target.service)).registry.health(ofService: target.service)
                    .value
                rows.hasDestination = hasDestination
            }
            var hasInstance: Bool = rows.hasInstance(of: target)
            // A peer's rows are its gateways already.
            if hasInstance, target.peer == nil, MeshGatewayMode(rawValue: target.meshGatewayMode) ?? .direct != .direct
            {
                hasInstance = try await view(.meshGateways).registry.meshGateways().contains { $0.getsCalls() }
            }
            return TargetHealth(hasInstance: hasInstance, isSilent: !mesh.knownLeader)
        } catch {
            return error.isNoPath ? .unhealthy : .unknown
        }
    }
}
