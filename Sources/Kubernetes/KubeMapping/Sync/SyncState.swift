/// Decides what the sync writes. It is told what Kubernetes and the catalog have, and maps only Services that have changed.
///
/// "Key" means `ObjectMeta.key`, of a Service unless another object is named.
public struct SyncState: Sendable {
    public enum Source: Sendable, CaseIterable {
        case services
        case slices
        case pods
        case hosts
    }

    private let grants: NameGrants
    private let syncsByDefault: Bool

    // Kubernetes.
    var incomplete: Set<Source> = Set(Source.allCases)
    var services: [String: SyncedService] = [:]
    /// By the key of the Service, and of the slice.
    var slices: [String: [String: EndpointSlice]] = [:]
    private var sliceOwners: [String: String] = [:]
    var hosts: [String: String] = [:]
    var meshedPods: Set<String> = []
    /// The meshed pods that were deleted, with the number of sweeps since then. A slice may still have them.
    private var endedPods: [String: Int] = [:]
    /// The keys for each pod, once for each endpoint.
    private var podUsers: [String: [String]] = [:]
    /// The keys that want each name.
    var claims: [String: Set<String>] = [:]

    // The catalog.
    /// Nil until the catalog was read.
    var stored: SyncedRows?
    /// The ids that were written since a reading began. Nil between readings.
    var writtenMeanwhile: Set<String>?
    /// Whether another node has the name, by key. A Service without a grant waits for this.
    var isNameTaken: [String: Bool] = [:]

    // The work.
    var changed: Set<String> = []
    /// By key. The next write is the last one.
    var planned: [String: [SyncWrite]] = [:]
    var refusals: [String: String] = [:]
    var problems: [String: [SyncProblem]] = [:]
    var untold: [String: [SyncProblem]] = [:]
    var hasMappedAll: Bool = false
    /// Grows with each transaction.
    public internal(set) var transactions: Int = 0

    public init(grants: NameGrants, syncsByDefault: Bool) {
        self.grants = grants
        self.syncsByDefault = syncsByDefault
    }

    /// Nothing is written until the source is listed again. The hosts hold back only NodePort Services.
    public mutating func lose(_ source: Source) { self.incomplete.insert(source) }

    mutating func mark(_ key: String) {
        self.planned[key] = nil
        if self.stored != nil, key.isEmpty || self.services[key] != nil || self.stored?.instances[key] != nil {
            self.changed.insert(key)
        } else {
            self.changed.remove(key)
            self.refusals[key] = nil
        }
    }

    // MARK: Services

    public mutating func list(services: [KubeService]) {
        for key in Set(self.services.keys).subtracting(services.map(\.meta.key)).sorted() {
            self.set(service: nil, at: key)
        }
        for service in services { self.set(service: service, at: service.meta.key) }
        self.incomplete.remove(.services)
    }

    public mutating func set(service: KubeService?, at key: String) {
        let old: SyncedService? = self.services[key]
        guard old?.source != service else { return }
        let new: SyncedService? = service.map {
            SyncedService($0, grants: self.grants, syncsByDefault: self.syncsByDefault)
        }
        self.services[key] = new
        if old?.source.meta.uid != service?.meta.uid {
            self.problems[key] = nil
            self.untold[key] = nil
        }
        self.mark(key)
        guard old?.claim != new?.claim else { return }
        self.isNameTaken[key] = nil
        if let name = old?.claim {
            self.claims[name]?.remove(key)
            if self.claims[name]?.isEmpty == true { self.claims[name] = nil }
            self.markClaimants(of: name)
        }
        if let name = new?.claim {
            self.claims[name, default: []].insert(key)
            self.markClaimants(of: name)
        }
    }

    mutating func markClaimants(of name: String) {
        for key in self.claims[name, default: []].sorted() where self.services[key]?.isGranted == false {
            self.mark(key)
        }
    }

    // MARK: Slices

    public mutating func list(slices: [EndpointSlice]) {
        for key in Set(self.sliceOwners.keys).subtracting(slices.map(\.meta.key)).sorted() {
            self.set(slice: nil, at: key)
        }
        for slice in slices { self.set(slice: slice, at: slice.meta.key) }
        self.incomplete.remove(.slices)
    }

    public mutating func set(slice: EndpointSlice?, at key: String) {
        let old: EndpointSlice? = self.sliceOwners[key].flatMap { self.slices[$0]?[key] }
        guard old != slice else { return }
        self.sliceOwners[key] = slice?.service
        if let old {
            self.slices[old.service]?[key] = nil
            if self.slices[old.service]?.isEmpty == true { self.slices[old.service] = nil }
            for pod in old.endpoints.compactMap(\.pod) {
                if let place = self.podUsers[pod]?.firstIndex(of: old.service) { self.podUsers[pod]?.remove(at: place) }
                if self.podUsers[pod]?.isEmpty == true { self.podUsers[pod] = nil }
            }
            self.mark(old.service)
        }
        guard let slice else { return }
        self.slices[slice.service, default: [:]][key] = slice
        for pod in slice.endpoints.compactMap(\.pod) { self.podUsers[pod, default: []].append(slice.service) }
        self.mark(slice.service)
    }

    // MARK: Meshed pods

    public mutating func list(pods: [InjectedPod]) {
        for pod in self.meshedPods.sorted() where self.endedPods[pod] == nil { self.endedPods[pod] = 0 }
        for pod in pods { self.set(pod: pod, exists: true) }
        self.incomplete.remove(.pods)
    }

    public mutating func set(pod: InjectedPod, exists: Bool) {
        for reference in pod.references {
            self.endedPods[reference] = exists ? nil : 0
            guard self.meshedPods.insert(reference).inserted else { continue }
            for key in self.podUsers[reference] ?? [] { self.mark(key) }
        }
    }

    /// Forgets the pods that ended before the previous call, and are in no slice. Call it less often than a watch can lag.
    public mutating func sweep() {
        self.endedPods = self.endedPods.mapValues { $0 + 1 }
        for pod in self.endedPods.filter({ $0.value > 1 }).keys.sorted() where self.podUsers[pod] == nil {
            self.endedPods[pod] = nil
            self.meshedPods.remove(pod)
        }
    }

    // MARK: Nodes

    public mutating func list(hosts: [NodePortHost]) {
        let before: [String: String] = self.hosts
        self.hosts = [:]
        for host in hosts { self.hosts[host.meta.name] = host.address }
        if self.hosts != before { self.markNodePorts() }
        self.incomplete.remove(.hosts)
    }

    public mutating func set(host: NodePortHost?, named name: String) {
        guard self.hosts[name] != host?.address else { return }
        self.hosts[name] = host?.address
        self.markNodePorts()
    }

    private mutating func markNodePorts() {
        for key in self.services.filter({ $0.value.source.kind == .nodePort }).keys.sorted() { self.mark(key) }
    }
}
