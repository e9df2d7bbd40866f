import APIClient
import FoundationEssentials
import JSON
import KubeClient
import KubeMapping
import KubeResources
import Logging
import MeshPolicy
import NIOCore
import Threads
import Units

/// Keeps config entries as the custom resources say. `ResourcePlanner` decides what is written.
///
/// Each replica follows the resources. Only the holder of the Lease reads entries, and writes.
public actor ResourceSync {
    private struct Kind {
        /// By key. Nil unless the watch is current.
        var resources: [String: ConfigResource]?
        /// By name. Nil until they are read.
        var stored: [String: StoredEntry]?
        /// The uid of the CRD.
        var definition: String?
        /// By the entry's name.
        var attempts: [String: Attempt] = [:]
    }

    /// A change that the stored entries don't show yet.
    private struct Attempt {
        let change: EntryChange
        let refusal: String?
        let failures: Int
        let due: ContinuousClock.Instant
    }

    private typealias News = (resource: ConfigResource, status: ResourceStatus)

    /// For each kind and pass, so that a long list of one kind does not hold up the intentions.
    private static let mostChanges: Int = 32
    private static let longestPause: Duration = .seconds(5)
    private static let backoff: Backoff = .init(from: .milliseconds(200), to: .seconds(4))

    private let planner: ResourcePlanner
    private let lease: SyncLease
    private let kube: KubeClient
    private let serai: any AgentAPI
    private let logger: Logger
    private var kinds: [ResourceKind: Kind] = [:]
    /// The statuses to write.
    private var news: [News] = []
    /// The statuses that were written and may not have come back through the watch, by the resource's uid.
    private var told: [String: (status: ResourceStatus, at: ContinuousClock.Instant)] = [:]
    private var hasChanged: Bool = false

    /// - Parameters:
    ///   - namespace: that of the Lease.
    ///   - identity: this replica's name.
    public init(
        _ planner: ResourcePlanner, namespace: String, identity: String, kube: KubeClient, serai: any AgentAPI,
        logger: Logger
    ) {
        self.planner = planner
        self.lease = SyncLease("serai-resources", namespace: namespace, identity: identity, kube: kube, logger: logger)
        self.kube = kube
        self.serai = serai
        self.logger = logger
    }

    /// Runs until the task is cancelled. The entries stay as they are.
    public nonisolated func run() async {
        let (kube, serai, logger): (KubeClient, any AgentAPI, Logger) = (self.kube, self.serai, self.logger)
        await withDiscardingTaskGroup { group in
            for kind in ResourceKind.allCases {
                group.addTask {
                    await kube.follow(ConfigResource.self, at: kind.collection, logger: logger) {
                        await self.take($0, of: kind)
                    }
                }
            }
            let contact = CatalogContact(logger: logger) {
                _ = try await serai.demand(
                    .GET, "/v1/acl/token/self", timeout: .seconds(10), failing: "GET /v1/acl/token/self")
            }
            await self.lease.lead("syncs custom resources", contact: contact) { await self.work() }
        }
    }

    /// The first resources that are not synced, in at most 250 bytes.
    public func problemSummary() -> String {
        var found: [String] = []
        for (kind, state) in self.kinds {
            for (key, resource) in state.resources ?? [:] {
                if let problem = resource.problem { found.append("\(kind.rawValue)/\(key) (\(problem))") }
            }
        }
        guard let first: String = found.min() else { return "" }
        return String(decoding: first.utf8.prefix(230), as: UTF8.self) + (found.count > 1 ? " and more" : "")
    }

    private func take(_ change: KubeChange<ConfigResource>, of kind: ResourceKind) {
        switch change {
        case .listed(let all):
            self.kinds[kind, default: Kind()].resources = Dictionary(all.map { ($0.meta.key, $0) }) { $1 }
        case .changed(let one): self.kinds[kind]?.resources?[one.meta.key] = one
        case .deleted(let one): self.kinds[kind]?.resources?[one.meta.key] = nil
        case .lost: self.kinds[kind]?.resources = nil
        }
        self.hasChanged = true
    }

    // MARK: The holder of the Lease

    private func work() async {
        await withDiscardingTaskGroup { group in
            for kind in ResourceKind.allCases { group.addTask { await self.followEntries(of: kind) } }
            group.addTask { await self.writeEntries() }
            group.addTask { await self.writeStatuses() }
        }
        self.kinds = self.kinds.mapValues { Kind(resources: $0.resources) }
        self.news = []
    }

    private func followEntries(of kind: ResourceKind) async {
        let path: String = "/v1/config/" + kind.entryKind.rawValue
        var outage = Outage("reading \(path)", logger: self.logger)
        var index: UInt64 = 0
        while !Task.isCancelled {
            do {
                let reply: AgentReply = try await self.serai.demand(
                    .GET, path, query: [("index", String(index)), ("wait", "30s")], timeout: .seconds(40),
                    failing: "GET \(path)")
                let entries: [StoredEntry] = try JSONValue.parse(reply.body).elements.map { StoredEntry($0, of: kind) }
                self.kinds[kind, default: Kind()].stored = Dictionary(entries.map { ($0.name, $0) }) { $1 }
                self.hasChanged = true
                index = reply.index
                outage.end()
                try await Task.sleep(for: .milliseconds(200))
            } catch {
                self.kinds[kind]?.stored = nil
                index = 0
                await outage.pause(after: error)
            }
        }
    }

    private func writeEntries() async {
        var outage = Outage("syncing custom resources", logger: self.logger)
        while (try? await Task.sleep(for: .milliseconds(100))) != nil {
            let isDue: Bool = self.kinds.values.contains { $0.attempts.values.contains { $0.due <= .now } }
            guard self.hasChanged || isDue else { continue }
            self.hasChanged = false
            do {
                try await self.pass()
                outage.end()
            } catch {
                self.hasChanged = true
                await outage.pause(after: error)
            }
        }
    }

    private func pass() async throws {
        var plans: [(kind: ResourceKind, plan: ResourcePlanner.Plan)] = []
        for kind in ResourceKind.allCases {
            let plan: ResourcePlanner.Plan = try await self.plan(kind) ?? ResourcePlanner.Plan()
            let names: Set<String> = Set((plan.writes + plan.deletions).map(\.name))
            let attempts: [String: Attempt] = self.kinds[kind]?.attempts.filter { names.contains($0.key) } ?? [:]
            self.kinds[kind]?.attempts = attempts
            plans.append((kind, plan))
        }
        for (kind, plan) in plans { await self.apply(plan.writes, of: kind) }
        for (kind, plan) in plans.reversed() { await self.apply(plan.deletions, of: kind) }
        var news: [News] = []
        for (kind, plan) in plans {
            news += plan.statuses
            for write in plan.writes {
                guard let resource = write.resource, let attempt = self.kinds[kind]?.attempts[write.name],
                    attempt.change.repeats(write), let refusal = attempt.refusal
                else { continue }
                news.append((resource, ResourceStatus(of: resource, .refusedByServers, refusal)))
            }
        }
        self.news = news.filter { !$0.status.isShown(by: $0.resource) }
    }

    /// Nil while something is unknown. A plan with changes counts only if the CRD is still the same afterwards.
    private func plan(_ kind: ResourceKind) async throws -> ResourcePlanner.Plan? {
        guard let state = self.kinds[kind], let resources = state.resources, let stored = state.stored else {
            return nil
        }
        let plan: ResourcePlanner.Plan? = state.definition.map {
            self.planner.plan(resources: Array(resources.values), stored: stored, definition: $0)
        }
        if let plan, !(plan.writes + plan.deletions).contains(where: { self.isDue($0, of: kind) }) { return plan }
        let found: ObjectMeta? = try await self.kube.get(kind.definition).map { ObjectMeta(of: $0) }
        let uid: String? = found?.isTerminating == false ? found?.uid : nil
        if uid == state.definition { return plan }
        self.kinds[kind]?.definition = uid
        self.hasChanged = true
        return nil
    }

    private func isDue(_ change: EntryChange, of kind: ResourceKind) -> Bool {
        guard let last = self.kinds[kind]?.attempts[change.name], last.change.repeats(change) else { return true }
        return last.due <= .now
    }

    private func apply(_ changes: [EntryChange], of kind: ResourceKind) async {
        let due: [EntryChange] = changes.filter { self.isDue($0, of: kind) }
        if due.count > Self.mostChanges { self.hasChanged = true }
        let isRetry: (EntryChange) -> Bool = { self.kinds[kind]?.attempts[$0.name]?.change.repeats($0) == true }
        for change in (due.filter { !isRetry($0) } + due.filter(isRetry)).prefix(Self.mostChanges) {
            let last: Attempt? = isRetry(change) ? self.kinds[kind]?.attempts[change.name] : nil
            let refusal: String? = await self.send(change, of: kind)
            if Task.isCancelled { return }
            if let refusal, refusal != last?.refusal {
                self.logger.warning(
                    "a config entry can't be changed, and is tried again",
                    metadata: ["entry": "\(kind.entryKind.rawValue)/\(change.name)", "reason": "\(refusal)"])
            }
            let failures: Int = (last?.failures ?? 0) + 1
            let pause: Duration = refusal == nil ? Self.longestPause : Self.backoff.pause(after: failures).asDuration
            self.kinds[kind]?.attempts[change.name] = Attempt(
                change: change, refusal: refusal, failures: failures, due: .now + pause)
        }
    }

    /// Returns why it failed. A lost comparison is no failure: the next list shows what has happened.
    private func send(_ change: EntryChange, of kind: ResourceKind) async -> String? {
        let path: String =
            change.body == nil
            ? "/v1/config/\(kind.entryKind.rawValue)/\(PercentEncoding.of(change.name))" : "/v1/config"
        do {
            if change.body == nil, try await self.isStillWanted(change, of: kind) { return nil }
            let reply: AgentReply = try await self.serai.send(
                change.body == nil ? .DELETE : .PUT, path, query: [("cas", String(change.modifyIndex))],
                body: change.body, timeout: .seconds(10))
            return reply.refusal?.text
        } catch {
            return "\(error)"
        }
    }

    /// The watch may lag behind that of the replica that has written the entry.
    private func isStillWanted(_ deletion: EntryChange, of kind: ResourceKind) async throws -> Bool {
        let parts: [String] = deletion.formerResource.split(separator: "/").map(String.init)
        guard parts.count == 2, let found = try await self.kube.get(kind.path(namespace: parts[0], name: parts[1]))
        else { return false }
        let resource = ConfigResource(found)
        return !resource.meta.isTerminating && resource.entryName == deletion.name
    }

    private func writeStatuses() async {
        var outage = Outage("writing the status of custom resources", logger: self.logger)
        while !Task.isCancelled {
            guard let next: News = self.news.popLast() else {
                self.told = self.told.filter { $0.value.at.duration(to: .now) < Self.longestPause }
                try? await Task.sleep(for: .milliseconds(100))
                continue
            }
            if self.told[next.resource.meta.uid]?.status == next.status { continue }
            do {
                try await self.tell(next.status, of: next.resource)
                outage.end()
            } catch {
                if (error as? KubeError)?.status == 404 { continue }
                self.hasChanged = true
                await outage.pause(after: error)
            }
        }
    }

    private func tell(_ status: ResourceStatus, of resource: ConfigResource) async throws {
        guard let kind: ResourceKind = resource.kind else { return }
        let meta: ObjectMeta = resource.meta
        let path: String = kind.path(namespace: meta.namespace, name: meta.name)
        let now: String = RFC3339.format(second: Int(Date().timeIntervalSince1970))
        try await self.kube.patch(path + "/status", status.patch(at: now))
        self.told[meta.uid] = (status, .now)
        if status.isSynced { return }
        try await self.kube.warn(
            of: meta, apiVersion: ResourceKind.apiVersion, kind: kind.rawValue, reason: status.reason,
            message: status.message)
    }
}
