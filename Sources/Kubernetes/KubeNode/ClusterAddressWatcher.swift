import KubeClient
import KubeMapping
import Logging
import MeshAddresses

/// The shell of `ClusterAddresses`. It follows the Services, their endpoints, the nodes and the meshed pods of the whole Kubernetes.
public actor ClusterAddressWatcher {
    private enum Source: CaseIterable { case services, slices, pods, nodes }

    /// The saved addresses may be outdated. So proxies get them only if the API server is silent for this time after the start.
    private static let patience: Duration = .seconds(5)

    private let kube: KubeClient
    private let directory: String
    private let logger: Logger
    private let publish: @Sendable (AddressTable?) async -> Void
    private var core: ClusterAddresses
    private var grants: NameGrants?
    /// Nothing changes while a source is not current. A new pod could count as one without a sidecar.
    private var incomplete: Set<Source> = Set(Source.allCases)
    private var saved: SavedAddresses?
    private var published: SavedAddresses?
    private var isLate: Bool = false
    private let changes: (stream: AsyncStream<Void>, continuation: AsyncStream<Void>.Continuation) =
        AsyncStream.makeStream(of: Void.self, bufferingPolicy: .bufferingNewest(1))

    /// - Parameter publish: gets all addresses after a change, and nil while they are unknown.
    public init(
        nodeName: String, kube: KubeClient, dataDirectory: String, logger: Logger,
        publish: @escaping @Sendable (AddressTable?) async -> Void
    ) {
        self.core = ClusterAddresses(node: nodeName)
        self.kube = kube
        self.directory = dataDirectory
        self.logger = logger
        self.publish = publish
    }

    /// Call this before proxies can connect, and before `run`.
    public func prepare() async {
        await self.publish(nil)
        do {
            self.saved = try await SavedAddresses.read(from: self.directory)
            self.core.memories = self.saved?.memories ?? [:]
        } catch {
            self.logger.warning(
                "can't read the saved addresses of Services",
                metadata: ["directory": "\(self.directory)", "reason": "\(error)"])
        }
    }

    public func use(_ grants: NameGrants) {
        self.grants = grants
        self.changes.continuation.yield()
    }

    /// Runs until it is cancelled.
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
                    labels: EndpointSlice.serviceLabel, logger: logger
                ) { await self.take(slice: $0) }
            }
            group.addTask {
                await kube.follow(
                    InjectedPod.self, at: "/api/v1/pods", labels: PodInstance.injectedSelector, logger: logger
                ) { await self.take(pod: $0) }
            }
            group.addTask {
                await kube.follow(NodePortHost.self, at: "/api/v1/nodes", logger: logger) { await self.take(node: $0) }
            }
            group.addTask { await self.saveChanges() }
            await self.publishChanges()
        }
    }

    private func take(service change: KubeChange<KubeService>) {
        change.apply(to: &self.core.services)
        self.note(change, of: .services)
    }

    private func take(slice change: KubeChange<EndpointSlice>) {
        change.apply(to: &self.core.slices)
        self.note(change, of: .slices)
    }

    private func take(node change: KubeChange<NodePortHost>) {
        let before: [String: NodePortHost] = self.core.nodes
        change.apply(to: &self.core.nodes)
        // Most changes of a node are to its status.
        if case .changed = change, self.core.nodes == before { return }
        self.note(change, of: .nodes)
    }

    private func take(pod change: KubeChange<InjectedPod>) {
        switch change {
        case .listed(let all): self.core.list(pods: all)
        case .changed(let one): self.core.set(pod: one, exists: true)
        case .deleted(let one): self.core.set(pod: one, exists: false)
        case .lost: break
        }
        self.note(change, of: .pods)
    }

    private func note<Object: KubeObject>(_ change: KubeChange<Object>, of source: Source) {
        if case .listed = change { self.incomplete.remove(source) }
        if case .lost = change { self.incomplete.insert(source) }
        self.changes.continuation.yield()
    }

    private func publishChanges() async {
        for await _ in self.changes.stream {
            let began: ContinuousClock.Instant = .now
            var next: SavedAddresses? = self.published ?? (self.isLate ? self.saved : nil)
            let grants: NameGrants? = self.grants ?? next?.grants.map { NameGrants($0) }
            if self.incomplete.isEmpty, let grants { next = self.addresses(with: grants) }
            let isNew: Bool = next?.table != self.published?.table
            self.published = next
            if isNew { await self.publish(next?.table) }
            // Each pass looks at all endpoints and all proxies. It may take a tenth of the time.
            let pause: Duration = min(max(began.duration(to: .now) * 9, .milliseconds(100)), .seconds(1))
            do { try await Task.sleep(for: pause) } catch { return }
        }
    }

    private func addresses(with grants: NameGrants) -> SavedAddresses {
        let before: [String] = self.core.beyondLimit
        let table: AddressTable = self.core.table(grants: grants)
        if let first: String = self.core.beyondLimit.first, self.core.beyondLimit != before {
            self.logger.warning(
                "too many node ports: calls to these Services at other nodes' addresses leave the mesh. Call their cluster IPs",
                metadata: ["first": "\(first)", "count": "\(self.core.beyondLimit.count)"])
        }
        return SavedAddresses(table: table, memories: self.core.memories, grants: grants.patterns)
    }

    private func saveChanges() async {
        do { try await Task.sleep(for: Self.patience) } catch { return }
        self.isLate = true
        self.changes.continuation.yield()
        if self.grants == nil, self.saved?.grants == nil, self.incomplete.isEmpty {
            self.logger.warning("sidecars get no changes until this agent can read the granted names: correct them")
        } else if self.published == nil, self.saved == nil {
            self.logger.warning(
                "sidecars get no changes until the API server has listed Services, endpoints, nodes and pods")
        }
        var outage = Outage("saving the addresses of Services", logger: self.logger)
        var isRunning: Bool = true
        while isRunning {
            // The end of the agent gets one more round.
            isRunning = (try? await Task.sleep(for: .seconds(2))) != nil
            guard let current: SavedAddresses = self.published, current != self.saved else { continue }
            let directory: String = self.directory
            let writing: Task<Void, any Error> = Task { try await current.write(to: directory) }
            do {
                try await writing.value
                self.saved = current
                outage.end()
            } catch {
                outage.note(error)
            }
        }
    }
}

extension KubeChange {
    /// - Parameter objects: by key.
    fileprivate func apply(to objects: inout [String: Object]) {
        switch self {
        case .listed(let all): objects = Dictionary(all.map { ($0.meta.key, $0) }) { _, last in last }
        case .changed(let one): objects[one.meta.key] = one
        case .deleted(let one): objects[one.meta.key] = nil
        case .lost: break
        }
    }
}
