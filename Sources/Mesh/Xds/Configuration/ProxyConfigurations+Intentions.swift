import ClusterAPI
import LocalAgent
import Logging
import MeshPolicy
import Protocol
import Registry
import Units

// The intentions that the proxies of this node enforce. A proxy keeps serving without its stream, so this outlives streams.

extension ProxyConfigurations {
    struct Arrivals {
        /// The intentions that each Envoy has last accepted, by proxy.
        var confirmed: [String: IntentionLedger.Confirmation] = [:]
        /// The outdated intentions of each proxy, with the time at which they were first seen to be so.
        var outdated: [String: IntentionLedger.Confirmation] = [:]
        var overdue: [String: HeldIntentions.Obstacle] = [:]
    }

    /// An Envoy connects again within 2 s.
    private static let arrivalTime: Nanoseconds = .seconds(5)

    /// Notes what a connected proxy has accepted. Returns nil if that is all that was made for it.
    func confirmIntentions(of id: String) -> HeldIntentions.Obstacle? {
        guard let proxy = self.core.proxies[id], let resources = proxy.resources else { return .unconfirmed }
        if self.arrivals.confirmed[id]?.stamps != proxy.stamps {
            let prefix: String = proxy.registration.kind == .sidecar ? MeshName.publicListener : ""
            for stream in (proxy.streams + proxy.inboundStreams).compactMap({ self.streams[$0] }) {
                if let found = stream.session.obstacle(toIntentionsIn: resources, prefix: prefix) { return found }
            }
        }
        self.arrivals.confirmed[id] = IntentionLedger.Confirmation(proxy.stamps)
        return nil
    }

    /// The proxies that may be serving, in order of their ids. Nil if none has ever been seen.
    /// - Parameter refused: the ids of the proxies that this agent refuses.
    func reviewIntentions(refused: Set<String>) async -> [HeldIntentions]? {
        let builtIn: [String: IntentionLedger.Confirmation] = self.ledger.builtInConfirmations
        if builtIn.isEmpty, self.core.proxies.isEmpty, self.core.chains.isEmpty, self.arrivals.confirmed.isEmpty {
            self.arrivals = Arrivals()
            return nil
        }
        // The core follows nothing on a node without a gRPC port.
        var policy: Registry?
        if self.tasks.isEmpty { policy = try? await self.follower(.meshPolicy).state(within: .milliseconds(250)) }
        let state: LocalState = await self.world.agent.state()
        self.arrivals.confirmed = self.arrivals.confirmed.filter { state.service($0.key) != nil }
        var all: [HeldIntentions] = []
        for row in state.services
        where row.kind == ServiceInstance.sidecarKind || row.kind == ConfigEntry.Kind.terminatingGateway.rawValue {
            let isRefused: Bool = refused.contains(row.id)
            if self.core.proxies[row.id] == nil, !isRefused, state.failsOwnCheck(row) { continue }
            if let held = self.held(by: row, isRefused: isRefused, builtIn) { all.append(held) }
        }
        self.markOverdue(&all, policy ?? self.core.policy.registry)
        return all.sorted { $0.proxy < $1.proxy }
    }

    /// Nil for a proxy that never had a listener for inbound calls.
    private func held(
        by row: LogService, isRefused: Bool, _ builtIn: [String: IntentionLedger.Confirmation]
    ) -> HeldIntentions? {
        let isSidecar: Bool = row.kind == ServiceInstance.sidecarKind
        var obstacle: HeldIntentions.Obstacle = isRefused ? .refused : .disconnected
        if self.core.proxies[row.id] != nil { obstacle = self.confirmIntentions(of: row.id) ?? .unconfirmed }
        let last: IntentionLedger.Confirmation? = self.arrivals.confirmed[row.id]
        if obstacle == .disconnected, isSidecar, !builtIn.isEmpty, let registration = try? ProxyRegistration(row),
            let other = builtIn[registration.service.asciiLowercased], last.map({ $0.time < other.time }) ?? true
        {
            return HeldIntentions(proxy: row.id, stamps: other.stamps, obstacle: .unconfirmed)
        }
        // The chains are saved, so they tell of an Envoy from before this agent's start.
        let listeners: HeldChains = self.core.chains[row.id] ?? [:]
        guard last != nil || listeners.keys.contains(where: { !isSidecar || $0.hasPrefix(MeshName.publicListener) })
        else { return nil }
        return HeldIntentions(proxy: row.id, stamps: last?.stamps, obstacle: obstacle)
    }

    private func markOverdue(_ all: inout [HeldIntentions], _ policy: Registry?) {
        let before: Arrivals = self.arrivals
        (self.arrivals.outdated, self.arrivals.overdue) = ([:], [:])
        guard let policy else { return }
        for (place, held) in all.enumerated() {
            if held.stamps?.allSatisfy({ policy.intentionStamp(of: $0.key) == $0.value }) == true { continue }
            var seen: IntentionLedger.Confirmation = .init(held.stamps ?? [:])
            if let earlier = before.outdated[held.proxy], earlier.stamps == seen.stamps { seen = earlier }
            self.arrivals.outdated[held.proxy] = seen
            guard held.obstacle == .refused || SystemClock.now().since(seen.time) >= Self.arrivalTime else { continue }
            all[place].isOverdue = true
            self.arrivals.overdue[held.proxy] = held.obstacle
            // Without stamps, the intentions may not have changed at all.
            if before.overdue[held.proxy] != nil || held.stamps == nil { continue }
            self.world.logger.warning(
                "a proxy may still enforce old intentions",
                metadata: ["proxy": "\(held.proxy)", "reason": "\(held.obstacle.text)"])
        }
    }
}

extension ProxySnapshot {
    func intentionStamps(in registry: Registry) -> [String: String] {
        let services: Set<String> =
            self.registration.kind == .sidecar ? [self.registration.service.asciiLowercased] : self.represented
        return Dictionary(uniqueKeysWithValues: services.map { ($0, registry.intentionStamp(of: $0)) })
    }
}
