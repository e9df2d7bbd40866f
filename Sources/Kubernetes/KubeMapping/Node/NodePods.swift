import Units

/// Decides how the registrations of an agent follow the pods of its node.
///
/// The shell passes on the news of the watch, and calls `actions` after each event and every `readInterval`. It carries the
/// actions out concurrently, and calls `finished` for each, also after a failure. These rules always hold:
///
/// - Nothing is removed unless the watch is current.
/// - A pod's absence from the watch proves nothing, because a sidecar can be faster than the watch. A direct read decides.
/// - A check keeps its status while nothing is known of its pod.
/// - A new instance may lack its grant for `grantDelay`, because a login can be faster than the agent's grants.
/// - The check of a starting pod stays as it was registered.
public struct NodePods: Sendable {
    public struct Service: Sendable, Equatable {
        public var id: String
        public var name: String
        public var meta: [String: String]
        public var hasPort: Bool

        public init(id: String, name: String, meta: [String: String], hasPort: Bool = true) {
            self.hasPort = hasPort
            self.id = id
            self.name = name
            self.meta = meta
        }
    }

    public struct Check: Sendable, Equatable {
        public var id: String
        public var serviceID: String
        public var isTTL: Bool
        public var status: String
        public var output: String

        public init(id: String, serviceID: String, isTTL: Bool, status: String, output: String) {
            self.id = id
            self.serviceID = serviceID
            self.isTTL = isTTL
            self.status = status
            self.output = output
        }

        var isAsRegistered: Bool { self.status == "critical" && self.output.isEmpty }
    }

    public enum Action: Sendable, Hashable {
        case report(check: String, status: String, output: String)
        /// Get the pod from the API server. Then call `found`.
        case read(PodReference)
        /// The instance's pod has ended.
        case remove(service: String)
        /// Another service has taken an id that belongs to a pod. The pod's token could not replace the row.
        case evictService(String)
        case evictCheck(String)
        /// The instance has no grant. Remove it if its token has ended.
        case verify(service: String)
    }

    /// The facts about a pod that the watch does not show.
    private struct Unwatched {
        var stage: NodePod.Stage?
        var account: String?
        var readAt: Instant?
    }

    /// The time between two direct reads of one pod.
    public static let readInterval: Nanoseconds = .seconds(2)
    /// All checks are renewed together, so that they share a write to the agent's disk.
    private static let renewalInterval: Nanoseconds = .seconds(60)
    /// The kubelet updates the file of the grants up to 90 s late.
    private static let grantDelay: Nanoseconds = .seconds(180)
    private static let mostReads: Int = 8
    private static let sidecarSuffix: String = "-sidecar-proxy"
    private static let withdrawn: String = "The pod's namespace may no longer use this name"
    private static let portless: String = "The pod has no port, so it only makes calls"

    /// Nil while they are unknown.
    public var grants: NameGrants?
    /// The time from which each pod needs its grant.
    private var grantDeadlines: [PodReference: Instant] = [:]
    private var pods: [PodReference: NodePod] = [:]
    private var isCurrent: Bool = false
    private var unwatched: [PodReference: Unwatched] = [:]
    private var running: Set<Action> = []
    private var runningReads: Int = 0
    /// The reports since `renewedAt`.
    private var reported: Set<Action> = []
    private var renewedAt: Instant = .start

    public init() {}

    // MARK: - Events

    public mutating func listed(_ pods: [NodePod]) {
        self.pods = [:]
        for pod in pods { self.changed(pod) }
        self.isCurrent = true
    }

    public mutating func changed(_ pod: NodePod) { self.pods[PodReference(pod)] = pod }

    /// A pod that was not terminating may only have lost its label.
    public mutating func deleted(_ pod: NodePod) {
        self.pods[PodReference(pod)] = nil
        self.unwatched[PodReference(pod)] = pod.meta.isTerminating ? Unwatched(stage: .ended) : nil
    }

    public mutating func lost() { self.isCurrent = false }

    /// - Parameter pod: the one that has the name now, or nil.
    public mutating func found(_ pod: NodePod?, for reference: PodReference) {
        guard self.unwatched[reference]?.stage != .ended else { return }
        var stage: NodePod.Stage = .ended
        if let pod, pod.meta.uid == reference.uid {
            stage = pod.stage
            self.unwatched[reference]?.account = pod.service
        }
        self.unwatched[reference]?.stage = stage
    }

    public mutating func finished(_ action: Action) {
        if self.running.remove(action) != nil, case .read = action { self.runningReads -= 1 }
    }

    // MARK: - Decisions

    /// Takes all registrations of the agent. Returns no action that is still running.
    public mutating func actions(services: [Service], checks: [Check], at now: Instant) -> [Action] {
        if now.since(self.renewedAt) >= Self.renewalInterval { (self.reported, self.renewedAt) = ([], now) }
        var readiness: [String: Check] = [:]
        for check in checks where check.isTTL && check.id == PodInstance.checkID(of: check.serviceID) {
            readiness[check.serviceID] = check
        }
        var due: [Action] = []
        var claimed: [PodReference: Unwatched] = [:]
        for service in services {
            guard let reference = PodReference(claimedBy: service) else { continue }
            if self.pods[reference] == nil { claimed[reference] = self.unwatched[reference] ?? Unwatched() }
            let stage: NodePod.Stage? = self.pods[reference]?.stage ?? claimed[reference]?.stage
            if let account = self.pods[reference]?.service ?? claimed[reference]?.account,
                account != service.name.lowercased()
            {
                if self.isCurrent { due.append(.evictService(service.id)) }
                continue
            }
            let isGranted: Bool? = self.grants?.allows(service.name, in: reference.namespace)
            var obstacle: String? = service.hasPort ? nil : Self.portless
            if self.isWithdrawn(reference, isGranted, readiness[service.id], at: now) { obstacle = Self.withdrawn }
            if isGranted == false, self.isCurrent { due.append(.verify(service: service.id)) }
            if stage == .ended, self.isCurrent { due.append(.remove(service: service.id)) }
            // A removal needs the disk, and a report does not.
            if let check = readiness[service.id], let report = self.report(stage, obstacle, to: check) {
                due.append(report)
            }
        }
        self.unwatched = claimed
        self.grantDeadlines = self.grantDeadlines.filter { self.pods[$0.key] != nil || claimed[$0.key] != nil }
        if self.isCurrent {
            due += self.evictions(services, checks)
            due += self.beginReads(at: now)
        }
        due.removeAll { self.running.contains($0) }
        self.running.formUnion(due)
        return due
    }

    private mutating func isWithdrawn(_ pod: PodReference, _ isGranted: Bool?, _ check: Check?, at now: Instant) -> Bool
    {
        // A check that has changed before the first look is older than this process, and so older than its grants.
        let first: Instant = check?.isAsRegistered == false ? now : now + Self.grantDelay
        let deadline: Instant = isGranted == true ? now : (self.grantDeadlines[pod] ?? first)
        self.grantDeadlines[pod] = deadline
        guard let isGranted else { return check?.output == Self.withdrawn }
        return !isGranted && now >= deadline
    }

    private mutating func report(_ stage: NodePod.Stage?, _ obstacle: String?, to check: Check) -> Action? {
        let status: String =
            obstacle != nil ? "critical" : stage.map { $0 == .ready ? "passing" : "critical" } ?? check.status
        let isStarting: Bool = check.isAsRegistered && stage != .ready
        let output: String = isStarting ? "" : (stage?.rawValue ?? check.output)
        let report: Action = .report(check: check.id, status: status, output: obstacle ?? output)
        // The output of an unknown pod's check may be any text, so it is not kept.
        let mark: Action = stage == nil && obstacle == nil ? .report(check: check.id, status: "", output: "") : report
        let isNew: Bool = self.reported.insert(mark).inserted
        return isNew || status != check.status ? report : nil
    }

    /// The pod that has waited longest comes first.
    private mutating func beginReads(at now: Instant) -> [Action] {
        var waiting: [(since: Instant, reference: PodReference)] = []
        for reference in self.unwatched.keys.sorted() where !self.running.contains(.read(reference)) {
            guard let known = self.unwatched[reference], known.stage != .ended else { continue }
            if let last = known.readAt, now.since(last) < Self.readInterval { continue }
            waiting.append((known.readAt ?? .start, reference))
        }
        var reads: [Action] = []
        for next in waiting.sorted(by: { $0.since < $1.since }).prefix(Self.mostReads - self.runningReads) {
            self.unwatched[next.reference]?.readAt = now
            reads.append(.read(next.reference))
        }
        self.runningReads += reads.count
        return reads
    }

    /// The catalog takes all spellings of an id for one.
    private func evictions(_ services: [Service], _ checks: [Check]) -> [Action] {
        var owners: [String: String] = [:]
        for reference in self.pods.keys.sorted() {
            guard let service = self.pods[reference]?.service else { continue }
            let id: String = PodInstance.id(service: service, uid: reference.uid)
            owners[id] = service
            owners[id + Self.sidecarSuffix] = service + Self.sidecarSuffix
        }
        var evictions: [Action] = []
        for service in services {
            guard let owner = owners[service.id.lowercased()], owner != service.name.lowercased() else { continue }
            evictions.append(.evictService(service.id))
        }
        for check in checks where !check.serviceID.isEmpty && check.id.utf8.contains(UInt8(ascii: ":")) {
            // The checks of a pod are `ID:NAME` and `service:ID:NUMBER`.
            let parts: [Substring] = check.id.lowercased().split(separator: ":")
            let id: String = .init(parts.dropFirst(parts.first == "service" ? 1 : 0).first ?? "")
            let holder: String = check.serviceID.lowercased()
            if owners[id] != nil, holder != id, holder != id + Self.sidecarSuffix {
                evictions.append(.evictCheck(check.id))
            }
        }
        return evictions
    }
}
