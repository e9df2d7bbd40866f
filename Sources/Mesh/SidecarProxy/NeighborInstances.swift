import APIAnswers
import APIClient
import NIOCore
import Units

/// Keeps the instances on this proxy's own node while the catalog lacks that node. A stopping agent leaves the catalog, and returns
/// some time after its start. Its services run in the meantime.
actor NeighborInstances {
    private let api: any AgentAPI
    private let show: @Sendable ([AgentInstance]) async -> Void
    private var node: String?
    private var listed: [AgentInstance] = []
    /// The instances that the catalog has lost.
    private var kept: [AgentInstance] = []
    private var checks: Task<Void, Never>?

    /// - Parameter show: gets the instances to use.
    init(api: any AgentAPI, show: @escaping @Sendable ([AgentInstance]) async -> Void) {
        (self.api, self.show) = (api, show)
    }

    /// - Parameter found: the instances in the catalog.
    func update(_ found: [AgentInstance]) async {
        await self.stop()
        if self.node == nil {
            self.node = try? await self.api.ask(XdsListeners.self, "/v1/agent/connect/xds", timeout: .seconds(2)).value
                .Node
        }
        let own: Set<String> = Set(found.filter { $0.node == self.node }.map(\.Service.id))
        self.kept = (self.listed + self.kept).filter { $0.node == self.node && !own.contains($0.Service.id) }
        self.listed = found
        await self.check()
        if self.kept.isEmpty { return }
        self.checks = Task {
            while !self.kept.isEmpty, (try? await Task.sleep(for: .seconds(1))) != nil { await self.check() }
        }
    }

    func stop() async {
        let task: Task<Void, Never>? = self.checks.take()
        task?.cancel()
        await task?.value
    }

    /// Drops what the agent does not know as healthy. Without an agent, the last known state counts.
    private func check() async {
        var healthy: [AgentInstance] = []
        for instance in self.kept {
            let path: String = "/v1/agent/health/service/id/\(PercentEncoding.of(instance.Service.id))"
            guard let reply = try? await self.api.send(.GET, path, timeout: .seconds(2)) else {
                healthy.append(instance)
                continue
            }
            // With other tags or metadata, an instance may have left a subset.
            if let own = try? reply.decoded(LocalHealth.self),
                own.AggregatedStatus == "critical" || own.Service?.hasLabels(of: instance.Service) != true
            {
                continue
            }
            if reply.status != 403 { healthy.append(instance) }
        }
        self.kept = healthy
        await self.show(self.listed + self.kept)
    }
}

private struct LocalHealth: Decodable {
    var AggregatedStatus: String
    var Service: ServiceRow<ProxyPorts>?
}

extension ServiceRow {
    fileprivate func hasLabels(of other: Self) -> Bool {
        self.Tags ?? [] == other.Tags ?? [] && self.Meta ?? [:] == other.Meta ?? [:] && self.Port == other.Port
    }
}
