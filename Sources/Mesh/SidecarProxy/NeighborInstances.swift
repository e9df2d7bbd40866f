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
    /// Since when each of those is critical, by its id.
    private var criticalSince: [String: ContinuousClock.Instant] = [:]
    private var checks: Task<Void, Never>?

    /// The checks of an agent that returns are critical until they have run, which they do within a second.
    private static let firstResults: Duration = .seconds(2)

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
        let own: [AgentInstance] = found.filter { $0.node == self.node }
        let healthy: Set<String> = Set(own.filter { $0.getsCalls(onlyPassing: false) }.map(\.Service.id))
        let known: Set<String> = Set((own + self.kept).map(\.Service.id))
        self.kept =
            self.kept.filter { !healthy.contains($0.Service.id) }
            + self.listed.filter { $0.node == self.node && !known.contains($0.Service.id) }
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
        var critical: [String: ContinuousClock.Instant] = [:]
        for instance in self.kept {
            let path: String = "/v1/agent/health/service/id/\(PercentEncoding.of(instance.Service.id))"
            guard let reply = try? await self.api.send(.GET, path, timeout: .seconds(2)) else {
                healthy.append(instance)
                continue
            }
            let (id, own): (String, LocalHealth?) = (instance.Service.id, try? reply.decoded(LocalHealth.self))
            // With other tags or metadata, an instance may have left a subset.
            if reply.status == 403 || own != nil && own?.Service?.hasLabels(of: instance.Service) != true { continue }
            if own?.AggregatedStatus == "critical"
                || self.listed.contains(where: { $0.node == self.node && $0.Service.id == id })
            {
                let since: ContinuousClock.Instant = self.criticalSince[id] ?? .now
                if .now - since > Self.firstResults { continue }
                critical[id] = since
            }
            healthy.append(instance)
        }
        (self.kept, self.criticalSince) = (healthy, critical)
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
