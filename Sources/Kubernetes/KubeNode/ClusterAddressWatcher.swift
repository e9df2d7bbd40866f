import Files
import FoundationEssentials
import KubeClient
import KubeMapping
import Logging
import NIOPosix

/// Follows the cluster IPs that lead into the mesh. A file keeps them for the next start, so that proxies don't lose them
/// until the API server has answered.
public actor ClusterAddressWatcher {
    private var grants: NameGrants?
    private var isListed: Bool = false
    private let kube: KubeClient
    private let path: String
    private let logger: Logger
    private let publish: @Sendable ([ClusterAddress]) async -> Void
    /// By the key of their Service.
    private var addresses: [String: [ClusterAddress]] = [:]
    private var published: [ClusterAddress] = []
    private let changes: (stream: AsyncStream<Void>, continuation: AsyncStream<Void>.Continuation) =
        AsyncStream.makeStream(of: Void.self, bufferingPolicy: .bufferingNewest(1))

    /// - Parameter publish: gets all addresses after a change.
    public init(
        kube: KubeClient, dataDirectory: String, logger: Logger,
        publish: @escaping @Sendable ([ClusterAddress]) async -> Void
    ) {
        self.kube = kube
        self.path = dataDirectory + "/cluster-ips.json"
        self.logger = logger
        self.publish = publish
    }

    /// Publishes the addresses of the last run. Call this before `run`.
    public func restore() async {
        let path: String = self.path
        do {
            let bytes: [UInt8]? = try await NIOThreadPool.singleton.runIfActive { () throws -> [UInt8]? in
                guard FileManager.default.fileExists(atPath: path) else { return nil }
                return try OpenFile(reading: path).readToEnd(atMost: 64 << 20)
            }
            guard let bytes else { return }
            self.published = try JSONDecoder().decode([ClusterAddress].self, from: Data(bytes))
            await self.publish(self.published)
        } catch {
            self.logger.warning(
                "can't read the saved cluster IPs; proxies lack them until the API server responds",
                metadata: ["file": "\(path)", "reason": "\(error)"])
        }
    }

    /// The saved addresses stay until this is called and the API server has answered.
    public func use(_ grants: NameGrants) {
        self.grants = grants
        self.changes.continuation.yield()
    }

    /// Runs until it is cancelled.
    public nonisolated func run() async {
        await withDiscardingTaskGroup { group in
            group.addTask { await self.publishChanges() }
            await self.kube.follow(KubeService.self, at: "/api/v1/services", logger: self.logger) {
                await self.receive($0)
            }
        }
    }

    private func receive(_ change: KubeChange<KubeService>) {
        switch change {
        case .listed(let services):
            (self.addresses, self.isListed) = ([:], true)
            for service in services { self.note(service) }
        case .changed(let service): self.note(service)
        case .deleted(let service): self.addresses[service.meta.key] = nil
        case .lost: return
        }
        self.changes.continuation.yield()
    }

    private func note(_ service: KubeService) {
        let found: [ClusterAddress] = ClusterAddress.all(of: service)
        self.addresses[service.meta.key] = found.isEmpty ? nil : found
    }

    private func publishChanges() async {
        var outage = Outage("saving the cluster IPs", logger: self.logger)
        var saved: [ClusterAddress]?
        for await _ in self.changes.stream {
            guard self.isListed, let grants = self.grants else { continue }
            let all: [ClusterAddress] = self.addresses.sorted { $0.key < $1.key }.flatMap { $0.value }
                .filter { $0.isAllowed(by: grants) }
            if all != self.published {
                self.published = all
                await self.publish(all)
            }
            do {
                if all != saved { try await self.save(all) }
                saved = all
                outage.end()
            } catch {
                outage.note(error)
                self.changes.continuation.yield()
            }
            // Each change makes the agent look at all transparent proxies.
            do { try await Task.sleep(for: .milliseconds(500)) } catch { return }
        }
    }

    private func save(_ addresses: [ClusterAddress]) async throws {
        let path: String = self.path
        let bytes: [UInt8] = Array(try JSONEncoder().encode(addresses))
        try await NIOThreadPool.singleton.runIfActive { try OpenFile.replace(path, by: bytes, via: path + ".new") }
    }
}
