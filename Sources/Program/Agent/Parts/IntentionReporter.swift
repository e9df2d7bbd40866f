import AgentLink
import Certificates
import ClusterAPI
import LocalAgent
import MeshPolicy
import Registry
import Server
import Synchronization
import Units
import Xds

/// Tells this node's server which intentions the proxies here enforce. It sends only changes, and all again to each new server.
final class IntentionReporter: Sendable {
    private let role: NodeRole
    private let xds: Xds
    private let hasNewServer: Atomic<Bool> = Atomic(false)

    init(_ role: NodeRole, _ xds: Xds) {
        self.role = role
        self.xds = xds
        guard case .agent(let link) = role else { return }
        link.observe { [weak self] event in
            guard let self, case .using = event else { return }
            self.hasNewServer.store(true, ordering: .sequentiallyConsistent)
            self.xds.ledger.noteChange()
        }
    }

    /// Runs until cancelled.
    func run() async {
        let ledger: IntentionLedger = self.xds.ledger
        var told: [HeldIntentions]?
        var timer: Task<Void, Never>?
        ledger.noteChange()
        for await _ in ledger.changes {
            timer?.cancel()
            let began: ContinuousClock.Instant = .now
            let held: [HeldIntentions]? = await self.xds.reviewIntentions()
            let took: Duration = began.duration(to: .now)
            let report: [HeldIntentions] = held ?? []
            if self.hasNewServer.exchange(false, ordering: .sequentiallyConsistent) || report != told {
                told = await self.send(report) ? report : nil
            }
            if held != nil || told == nil {
                // Nothing announces a failed check, or that a proxy is overdue.
                timer = Task { if (try? await Task.sleep(for: .seconds(2))) != nil { ledger.noteChange() } }
            }
            // Collect the confirmations of many proxies.
            try? await Task.sleep(for: min(max(.milliseconds(10), took * 5), .milliseconds(250)))
        }
        timer?.cancel()
    }

    private func send(_ report: [HeldIntentions]) async -> Bool {
        switch self.role {
        case .server(let server):
            self.xds.ledger.record(report, of: server.identity.nodeName)
            return true
        case .agent(let link): return await link.send(NodeReport.heldIntentions(MeshWire.encode(report)))
        }
    }

    /// One series for each proxy with old intentions. A server adds those of failed agents, which don't know of the change.
    func metrics(of streams: [ProxyStream]) -> [Metric] {
        var found: [(node: String, proxy: String)] = []
        let own: String = self.role.cluster.identity.nodeName
        for stream in streams where stream.problems.contains(where: { $0.code == .oldIntentions }) {
            found.append((own, stream.proxyID))
        }
        if let registry = self.role.server?.currentView?.registry {
            for (node, report) in self.xds.ledger.reports.sorted(by: { $0.key < $1.key })
            where node != own.asciiLowercased
                && registry.check(Registry.agentCheckID, onNode: node)?.status == .critical
            {
                let registered: Set<String> = Set(registry.services(onNode: node).map(\.id))
                for held in report.proxies where registered.contains(held.proxy) {
                    if held.stamps?.allSatisfy({ registry.intentionStamp(of: $0.key) == $0.value }) == true { continue }
                    found.append((node, held.proxy))
                }
            }
        }
        return found.prefix(100).map { (node, proxy) -> Metric in
            var metric: Metric = .gauge("serai.mesh.proxy.outdated", 1)
            metric.labels = [Metric.Label("proxy", proxy), Metric.Label("proxy_node", node)]
            return metric
        }
    }
}
