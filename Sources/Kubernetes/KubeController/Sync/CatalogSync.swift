import APIClient
import JSON
import KubeClient
import KubeMapping
import Logging
import NIOCore
import Units

/// Keeps the Services of a Kubernetes in the catalog. `SyncState` decides what is written.
///
/// Each replica follows Kubernetes, so that it can take over at once. Each also renews the node's TTL, because nobody holds
/// the Lease while the API server is away. Only the holder writes.
public actor CatalogSync {
    public struct Settings: Sendable {
        let clusterName: String
        let namespace: String
        let identity: String
        let grants: NameGrants
        let syncsByDefault: Bool
        let nodeTTL: Nanoseconds

        public init(
            clusterName: String, namespace: String, identity: String, grants: NameGrants, syncsByDefault: Bool,
            nodeTTL: Nanoseconds
        ) {
            self.clusterName = clusterName
            self.namespace = namespace
            self.identity = identity
            self.grants = grants
            self.syncsByDefault = syncsByDefault
            self.nodeTTL = nodeTTL
        }
    }

    /// A write has up to two operations, and a transaction may have 128.
    private static let mostWrites: Int = 63
    private static let repairInterval: Duration = .seconds(5)

    private let namespace: String
    private let kube: KubeClient
    private let logger: Logger
    private let lease: SyncLease
    private let resources: ResourceSync?
    private var node: SyncNode
    private var state: SyncState
    private var wakeWriter: AsyncStream<Void>.Continuation?

    /// - Parameter resources: the node names its problems too, for doctor.
    public init(_ settings: Settings, resources: ResourceSync?, kube: KubeClient, serai: any AgentAPI, logger: Logger) {
        self.resources = resources
        self.namespace = settings.namespace
        self.kube = kube
        self.logger = logger
        self.lease = SyncLease(
            "serai-sync", namespace: settings.namespace, identity: settings.identity, kube: kube, logger: logger)
        self.node = SyncNode(name: "k8s-sync-" + settings.clusterName, ttl: settings.nodeTTL, serai: serai)
        self.state = SyncState(grants: settings.grants, syncsByDefault: settings.syncsByDefault)
    }

    /// Runs until the task is cancelled, and then hands the Lease over. The catalog stays as it is.
    public nonisolated func run() async {
        let (kube, logger): (KubeClient, Logger) = (self.kube, self.logger)
        await withDiscardingTaskGroup { group in
            group.addTask {
                await kube.follow(KubeService.self, at: "/api/v1/services", logger: logger) {
                    await self.take(service: $0)
                }
            }
            group.addTask {
                await kube.follow(
                    EndpointSlice.self, at: "/apis/discovery.k8s.io/v1/endpointslices",
                    labels: EndpointSlice.serviceLabel,
                    logger: logger
                ) { await self.take(slice: $0) }
            }
            group.addTask {
                await kube.follow(
                    InjectedPod.self, at: "/api/v1/pods", labels: PodInstance.injectedSelector, logger: logger
                ) {
                    await self.take(pod: $0)
                }
            }
            group.addTask {
                await kube.follow(NodePortHost.self, at: "/api/v1/nodes", logger: logger) { await self.take(host: $0) }
            }
            group.addTask { await self.sweep() }
            group.addTask { await self.keepNodeAlive() }
            group.addTask { await self.lead() }
        }
    }

    // MARK: Each replica

    private func take(service change: KubeChange<KubeService>) {
        switch change {
        case .listed(let all): self.state.list(services: all)
        case .changed(let one): self.state.set(service: one, at: one.meta.key)
        case .deleted(let one): self.state.set(service: nil, at: one.meta.key)
        case .lost: self.state.lose(.services)
        }
        self.wakeWriter?.yield()
    }

    private func take(slice change: KubeChange<EndpointSlice>) {
        switch change {
        case .listed(let all): self.state.list(slices: all)
        case .changed(let one): self.state.set(slice: one, at: one.meta.key)
        case .deleted(let one): self.state.set(slice: nil, at: one.meta.key)
        case .lost: self.state.lose(.slices)
        }
        self.wakeWriter?.yield()
    }

    private func take(pod change: KubeChange<InjectedPod>) {
        switch change {
        case .listed(let all): self.state.list(pods: all)
        case .changed(let one): self.state.set(pod: one, exists: true)
        case .deleted(let one): self.state.set(pod: one, exists: false)
        case .lost: self.state.lose(.pods)
        }
        self.wakeWriter?.yield()
    }

    private func take(host change: KubeChange<NodePortHost>) {
        switch change {
        case .listed(let all): self.state.list(hosts: all)
        case .changed(let one): self.state.set(host: one, named: one.meta.name)
        case .deleted(let one): self.state.set(host: nil, named: one.meta.name)
        case .lost: self.state.lose(.hosts)
        }
        self.wakeWriter?.yield()
    }

    private func sweep() async {
        while !Task.isCancelled {
            self.state.sweep()
            try? await Task.sleep(for: .seconds(60))
        }
    }

    private func keepNodeAlive() async {
        var outage = Outage("renewing the TTL of the node \(self.node.name)", logger: self.logger)
        while !Task.isCancelled {
            do {
                try await self.node.renew()
                outage.end()
            } catch {
                outage.note(error)
            }
            try? await Task.sleep(for: min(Duration.nanoseconds(self.node.ttl.rawValue / 3), Duration.seconds(10)))
        }
    }

    private func identifyCluster() async {
        var outage = Outage("reading the namespace kube-system", logger: self.logger)
        while !Task.isCancelled {
            do {
                let namespace: JSONValue? = try await self.kube.get("/api/v1/namespaces/kube-system")
                guard let uid = namespace?["metadata"]["uid"].text else { throw SyncFailure.unknownCluster }
                self.node.owner = uid
                return outage.end()
            } catch {
                await outage.pause(after: error)
            }
        }
    }

    private func lead() async {
        await self.identifyCluster()
        let node: SyncNode = self.node
        let contact = CatalogContact(logger: self.logger, probe: { try await node.probe() })
        await self.lease.lead("syncs Services", contact: contact) { await self.work() }
    }

    // MARK: The holder of the Lease

    private func work() async {
        await withDiscardingTaskGroup { group in
            group.addTask { await self.write() }
            group.addTask { await self.repair() }
            group.addTask { await self.tellProblems() }
        }
        self.state.forgetCatalog()
    }

    /// Nil while the problems of Services are unknown.
    private func problemSummary() async -> String? {
        let resources: String = await self.resources?.problemSummary() ?? ""
        guard let services: String = self.state.problemSummary else { return nil }
        let both: String = [resources, services].filter { !$0.isEmpty }.joined(separator: " ")
        return String(decoding: both.utf8.prefix(500), as: UTF8.self)
    }

    private func write() async {
        let (wakes, wake): (AsyncStream<Void>, AsyncStream<Void>.Continuation) = AsyncStream.makeStream(
            bufferingPolicy: .bufferingNewest(1))
        self.wakeWriter = wake
        wake.yield()
        var outage = Outage("writing Services to the catalog", logger: self.logger)
        for await _ in wakes {
            do {
                // A burst becomes one transaction, and the watches catch up with each other.
                try await Task.sleep(for: .milliseconds(100))
                for reason in try await self.writeDifferences() { outage.note(SyncFailure.refused(reason)) }
                if !self.state.hasRefusals { outage.end() }
            } catch {
                if Task.isCancelled { return }
                await outage.pause(after: error)
                wake.yield()
            }
        }
    }

    /// Returns the reasons of the last refusal that concerns single writes.
    private func writeDifferences() async throws -> [String] {
        var limit: Int = Self.mostWrites
        var refusals: [String] = []
        while true {
            try await self.settle(self.state.openClaims)
            try Task.checkCancellation()
            let writes: [SyncWrite] = self.state.nextWrites(atMost: limit)
            if writes.isEmpty { return refusals }
            var outcome: SyncState.Outcome = .unknown
            defer { self.state.finish(writes, outcome) }
            outcome = try await self.node.apply(writes)
            guard case .refused(let reasons) = outcome else { continue }
            if reasons.isEmpty { limit = max(writes.count / 2, 1) } else { refusals = reasons.values.sorted() }
        }
    }

    private func settle(_ claims: [SyncState.Claim]) async throws {
        let verdicts: [Bool] = try await self.node.areTaken(claims)
        for (claim, isTaken) in zip(claims, verdicts) { self.state.settle(claim, isTaken: isTaken) }
    }

    /// Notices what others have done to the catalog. The writer does not wait for this, except for the first reading.
    private func repair() async {
        var outage = Outage("keeping the node \(self.node.name) in the catalog", logger: self.logger)
        var compared: [UInt64] = []
        var hasTold: Bool = false
        var due: ContinuousClock.Instant = .now
        while !Task.isCancelled {
            do {
                let problems: String? = await self.problemSummary()
                let isNew: Bool = try await self.node.claim(problems: problems)
                let began: ContinuousClock.Instant = .now
                if isNew || began >= due {
                    due = began
                    var version: [UInt64] = try await self.node.indexes()
                    version.append(UInt64(self.state.transactions))
                    if version != compared { try await self.compare() }
                    compared = version
                    self.state.retryRefused()
                    self.wakeWriter?.yield()
                    // A large catalog is read less often.
                    due = began + min(began.duration(to: .now) * 20, Duration.seconds(60))
                }
                outage.end()
                try await Task.sleep(for: Self.repairInterval)
            } catch {
                if error as? SyncFailure == .foreignNode(self.node.name) {
                    self.state.forgetCatalog()
                    (compared, due) = ([], .now)
                    if !hasTold { await self.tellOfForeignNode() }
                    hasTold = true
                }
                await outage.pause(after: error)
            }
        }
    }

    private func compare() async throws {
        try await self.settle(self.state.allClaims)
        var rows: SyncedRows?
        self.state.beginReading()
        defer { self.state.endReading(rows) }
        rows = try await self.node.rows()
    }

    private func tellProblems() async {
        while !Task.isCancelled {
            guard let news = self.state.takeProblem() else {
                try? await Task.sleep(for: .milliseconds(500))
                continue
            }
            let message: String = news.problem.message
            self.logger.warning(
                "a Service has a problem", metadata: ["service": "\(news.service.key)", "problem": "\(message)"])
            await self.tell(news.service, news.problem.reason, message)
        }
    }

    private func tellOfForeignNode() async {
        var own = ObjectMeta(of: .null)
        (own.namespace, own.name) = (self.namespace, "serai-controller")
        await self.tell(own, .notSynced, SyncFailure.foreignNode(self.node.name).description)
    }

    /// Gives up after three attempts, because a namespace that is being deleted refuses Events for good.
    private func tell(_ service: ObjectMeta, _ reason: SyncProblem.Reason, _ message: String) async {
        var outage = Outage("creating an Event for \(service.key)", logger: self.logger)
        for _ in 0..<3 {
            do {
                return try await self.kube.warn(of: service, kind: "Service", reason: reason.rawValue, message: message)
            } catch {
                await outage.pause(after: error)
            }
        }
    }
}
