import FoundationEssentials
import JSON
import KubeClient
import KubeMapping
import Logging
import NIOCore

/// The Lease that makes one replica the writer. A replica measures how long the Lease stays unchanged, so clocks may differ.
actor SyncLease {
    private static let name: String = "serai-sync"
    private static let seconds: Int64 = 15
    /// The holder stops this long after its last renewal began, which is well before another replica starts.
    private static let patience: TimeAmount = .seconds(10)

    private let kube: KubeClient
    private let collection: String
    private let identity: String
    private var outage: Outage
    private var seen: (spec: JSONValue, since: NIODeadline) = (.null, .now())
    private var heldUntil: NIODeadline = .distantPast

    private var path: String { "\(self.collection)/\(Self.name)" }

    init(namespace: String, identity: String, kube: KubeClient, logger: Logger) {
        self.kube = kube
        self.collection = "/apis/coordination.k8s.io/v1/namespaces/\(namespace)/leases"
        self.identity = identity
        self.outage = Outage("taking the Lease \(Self.name)", logger: logger)
    }

    /// False if the task was cancelled.
    func acquire() async -> Bool {
        while !Task.isCancelled {
            if await self.take(until: .now() + Self.patience) == true { return true }
            try? await Task.sleep(for: .milliseconds(500))
        }
        return false
    }

    /// Returns when the Lease is lost, or the task is cancelled.
    func hold() async {
        repeat {
            try? await Task.sleep(for: .seconds(2))
            guard !Task.isCancelled, NIODeadline.now() < self.heldUntil else { return }
        } while await self.take(until: self.heldUntil) != false
    }

    /// Lets another replica start at once.
    func release() async throws {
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
        let meta: JSONValue = lease.isNull ? JSONValue(texts: ["name": Self.name]) : lease["metadata"]
        return JSONValue(["metadata": meta, "spec": JSONValue(spec)])
    }
}
