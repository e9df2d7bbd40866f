import FoundationEssentials
import JSON
import KubeClient
import KubeMapping
import Logging
import NIOCore

/// The Lease that makes one replica the writer. A replica measures how long the Lease stays unchanged, so clocks may differ.
actor SyncLease {
    private static let seconds: Int64 = 15
    /// The holder stops this long after its last renewal began, which is well before another replica starts.
    private static let patience: TimeAmount = .seconds(10)

    private let name: String
    private let kube: KubeClient
    private let logger: Logger
    private let collection: String
    private let identity: String
    private var outage: Outage
    private var seen: (spec: JSONValue, since: NIODeadline) = (.null, .now())
    private var heldUntil: NIODeadline = .distantPast

    private var path: String { "\(self.collection)/\(self.name)" }

    init(_ name: String, namespace: String, identity: String, kube: KubeClient, logger: Logger) {
        self.name = name
        self.logger = logger
        self.kube = kube
        self.collection = "/apis/coordination.k8s.io/v1/namespaces/\(namespace)/leases"
        self.identity = identity
        self.outage = Outage("taking the Lease \(name)", logger: logger)
    }

    /// Runs `work` whenever this replica has the Lease and reaches the catalog, until the task is cancelled.
    /// - Parameter job: such as `syncs Services`.
    nonisolated func lead(_ job: String, contact: CatalogContact, work: @escaping @Sendable () async -> Void) async {
        while !Task.isCancelled {
            // A replica shows its token only to its own node's agent. Without that agent, the other replica must write.
            await contact.wait(untilReachable: true)
            if await self.acquire() {
                self.logger.info("this replica \(job)")
                await withTaskGroup(of: Void.self) { group in
                    group.addTask { await work() }
                    group.addTask { await self.hold() }
                    group.addTask { await contact.wait(untilReachable: false) }
                    await group.next()
                    group.cancelAll()
                }
            }
            if !Task.isCancelled {
                self.logger.warning("this replica has lost the Lease or the catalog, and no longer \(job)")
            }
            // A new task is not cancelled.
            let release: Task<Void, any Error> = Task { try await self.release() }
            if case .failure(let error) = await release.result {
                self.logger.warning("the Lease is left to expire", metadata: ["reason": "\(error)"])
            }
        }
    }

    /// False if the task was cancelled.
    private func acquire() async -> Bool {
        while !Task.isCancelled {
            if await self.take(until: .now() + Self.patience) == true { return true }
            try? await Task.sleep(for: .milliseconds(500))
        }
        return false
    }

    /// Returns when the Lease is lost, or the task is cancelled.
    private func hold() async {
        repeat {
            try? await Task.sleep(for: .seconds(2))
            guard !Task.isCancelled, NIODeadline.now() < self.heldUntil else { return }
        } while await self.take(until: self.heldUntil) != false
    }

    /// Lets another replica start at once.
    private func release() async throws {
        guard let lease = try await self.kube.get(self.path, timeout: .seconds(2)),
            lease["spec"]["holderIdentity"].text == self.identity
        else { return }
        try await self.kube.replace(self.path, self.changed(lease, holder: ""), timeout: .seconds(2))
    }

    /// Takes or renews the Lease. False if another replica has it, and nil if that is unknown.
    private func take(until deadline: NIODeadline) async -> Bool? {
        let began: NIODeadline = .now()
        do {
            let lease: JSONValue = try await self.kube.get(self.path, timeout: deadline - began) ?? .null
            if lease["spec"] != self.seen.spec { self.seen = (lease["spec"], .now()) }
            let holder: String = lease["spec"]["holderIdentity"].text ?? ""
            let hasExpired: Bool = began > self.seen.since + TimeAmount.seconds(Self.seconds)
            let isFree: Bool = holder.isEmpty || holder == self.identity || hasExpired
            if isFree {
                let ours: JSONValue = self.changed(lease, holder: self.identity)
                if lease.isNull {
                    try await self.kube.create(self.collection, ours, timeout: deadline - NIODeadline.now())
                } else {
                    try await self.kube.replace(self.path, ours, timeout: deadline - NIODeadline.now())
                }
                self.heldUntil = began + Self.patience
            }
            self.outage.end()
            return isFree
        } catch {
            // With 409, another replica was faster.
            if (error as? KubeError)?.status != 409 { self.outage.note(error) }
            return nil
        }
    }

    private func changed(_ lease: JSONValue, holder: String) -> JSONValue {
        // The API server demands exactly six decimal places.
        let now: JSONValue = .string(RFC3339.format(UInt64(max(Date().timeIntervalSince1970, 0) * 1e9), digits: 6))
        var spec: [String: JSONValue] = lease["spec"].fields
        if spec["holderIdentity"]?.text != holder { spec["acquireTime"] = now }
        spec["holderIdentity"] = .string(holder)
        spec["renewTime"] = now
        spec["leaseDurationSeconds"] = JSONValue(integer: Int(Self.seconds))
        let meta: JSONValue = lease.isNull ? JSONValue(texts: ["name": self.name]) : lease["metadata"]
        return JSONValue(["metadata": meta, "spec": JSONValue(spec)])
    }
}
