import Certificates
import ClusterAPI
import FoundationEssentials
import HTTPAPI
import Logging
import NIOCore
import Protocol
import Registry
import Synchronization
import Threads
import Units

/// A server's part in a migration from Consul. Without one, it only waits for the record to appear.
///
/// There is one owner at a time, and until the finish it is Consul. Every server passes requests on to it
/// (`ServerMigration+Relay.swift`), and the leader keeps the `Mirror`.
public final class ServerMigration: Sendable {
    struct State {
        var client: (sealed: String, made: ConsulClient)?
        var mirror: Mirror?
        /// False while Consul is away or has no leader.
        var isReachable: Bool = true
        var writesUnderWay: Int = 0
        /// The passed writes, with the id of the finish that they are noted for.
        var passed: (id: UInt32, writes: PassedWrites) = (0, PassedWrites())
        /// The reads that wait at Consul.
        var waits: [UInt64: (route: RelayedRoute, cancel: @Sendable () -> Void)] = [:]
        var lastWait: UInt64 = 0
    }

    let cluster: any ServerAPI
    let logger: Logger
    let state: Mutex<State> = Mutex(State())
    /// True until the state shows that there is no migration. So a server that has just started can't take a write by mistake.
    /// It stays true until the whole federation has finished, because a write for another datacenter must not be repeated.
    let isActive: Atomic<Bool> = Atomic(true)
    let requests: Atomic<Int> = Atomic(0)
    let lookups: Atomic<Int> = .init(0)
    let links: @Sendable () -> (any DatacenterAPI)?
    private let warnings: LogThrottle = .init(every: .minutes(1))
    private let sealer: Sealer
    private let leads: @Sendable () -> Bool

    public init(
        cluster: any ServerAPI, sealer: Sealer, leads: @escaping @Sendable () -> Bool,
        links: @escaping @Sendable () -> (any DatacenterAPI)? = { nil }, logger: Logger
    ) {
        self.links = links
        (self.cluster, self.sealer, self.leads, self.logger) = (cluster, sealer, leads, logger)
    }

    /// Runs until cancelled.
    public func run() async {
        while !Task.isCancelled {
            guard let (index, record, isUnreadable, watch) = self.look() else {
                _ = try? await self.cluster.view(.stale, timeout: .seconds(5))
                if self.cluster.currentView == nil { _ = await pause(.milliseconds(100)) }
                continue
            }
            if isUnreadable { self.logger.error("\(Self.unreadableRecord.text)") }
            let isActive: Bool = record != nil && record?.phase != .finished
            self.isActive.store(
                isActive || isUnreadable || record?.federation != nil, ordering: .sequentiallyConsistent)
            if isActive {
                await withDiscardingTaskGroup { group in
                    group.addTask { await self.probe() }
                    await self.follow()
                    group.cancelAll()
                }
                self.interrupt { _ in true }
            } else if let record, record.federation != nil {
                if self.leads() { await self.forgetFederationIfMoved(record) }
                _ = await pause(.seconds(1))
            } else if (try? await self.cluster.waitForChange(of: watch, after: index, timeout: .seconds(3600))) == nil {
                _ = await pause(.seconds(1))
            }
        }
    }

    static let unreadableRemedy: String =
        "Run the newest version of Serai that this cluster has used. If that does not help, stop Consul, and make Serai "
        + "the owner: give a backup of the last owner to serai snapshot restore -consul-is-lost"
    static var unreadableRecord: APIError {
        APIError(500, "the record of the migration can't be read, so Consul may own the data. \(Self.unreadableRemedy)")
    }

    /// Nil only if there is no migration.
    static func readRecord(in registry: Registry) throws(APIError) -> MigrationRecord? {
        if let record = MigrationRecord(in: registry) { return record }
        if MigrationRecord.isUnreadable(in: registry) { throw Self.unreadableRecord }
        return nil
    }

    /// Logs at most one line a minute for each task.
    func warn(cannot task: StaticString, _ reason: String) {
        let isDue: Bool = self.warnings.isNew("", of: task.description)
        if isDue { self.logger.warning("the migration can't \(task)", metadata: ["reason": "\(reason)"]) }
    }

    /// Keeps no state, because that would keep its rows in memory.
    private func look() -> (index: LogIndex, record: MigrationRecord?, isUnreadable: Bool, watch: [WatchKey])? {
        guard let registry = self.cluster.currentView?.registry else { return nil }
        let record: MigrationRecord? = MigrationRecord(in: registry)
        let isUnreadable: Bool = record == nil && MigrationRecord.isUnreadable(in: registry)
        return (registry.appliedIndex, record, isUnreadable, MigrationRecord.found(in: registry).watch)
    }

    /// Runs the mirror while this server leads, and ends a pause that lasts too long. Returns when the migration is over.
    private func follow() async {
        var running: (mirror: Mirror, task: Task<Void, Never>)?
        var heldSince: (attempt: [Int], time: Instant)?
        defer {
            running?.task.cancel()
            self.state.withLock { ($0.mirror, $0.client) = (nil, nil) }
        }
        while !Task.isCancelled {
            guard let (index, found, _, watch) = self.look() else {
                _ = await pause(.milliseconds(100))
                continue
            }
            guard let record = found, record.phase != .finished else { return }
            let client: ConsulClient? = self.leads() ? self.clientOrWarning(for: record) : nil
            if running?.mirror.client !== client {
                running?.task.cancel()
                running = client.map { client in
                    let mirror: Mirror = .init(
                        cluster: self.cluster, sealer: self.sealer, client: client, links: self.links,
                        logger: self.logger
                    ) {
                        [weak self] in await self?.passedWritesOfAll(within: $0) ?? PassedWrites()
                    }
                    return (mirror, Task { await mirror.run() })
                }
                self.state.withLock { $0.mirror = running?.mirror }
            }
            if let request = record.finish, record.phase.holdsWrites {
                let attempt: [Int] = [Int(request.id), record.attempts]
                if heldSince?.attempt != attempt { heldSince = (attempt, SystemClock.now()) }
                // The last tenth is for this write, and for the requests that have waited.
                if let since = heldSince?.time,
                    SystemClock.now().since(since) >= .milliseconds(UInt64(request.pauseMilliseconds) * 9 / 10)
                {
                    let why: String =
                        "The last copy took more than \(request.pauseMilliseconds) ms each time. Raise -max-pause"
                    _ = try? await record.replace(by: record.interrupted(why), in: self.cluster)
                }
            }
            let time: Nanoseconds = .milliseconds(record.finish == nil ? 100 : 20)
            if (try? await self.cluster.waitForChange(of: watch, after: index, timeout: time)) == nil {
                _ = await pause(time)
            }
        }
    }

    func client(for record: MigrationRecord) throws -> ConsulClient {
        if let known = self.state.withLock({ $0.client }), known.sealed == record.sealedAccess { return known.made }
        let access: ConsulAccess = try ConsulAccess(sealed: record.sealedAccess, self.cluster.tokenSecrets)
        let client: ConsulClient = try ConsulClient(addresses: record.addresses, access: access)
        return self.state.withLock { state in
            if state.client?.sealed != record.sealedAccess { state.client = (record.sealedAccess, client) }
            return state.client?.made ?? client
        }
    }

    private func clientOrWarning(for record: MigrationRecord) -> ConsulClient? {
        do { return try self.client(for: record) } catch {
            self.warn(cannot: "use its settings for Consul", "\(error)")
            return nil
        }
    }

    /// A blocking query can't tell a Consul that has nothing new from one that is cut off.
    private func probe() async {
        var failures: Int = 0
        var reachedAt: Instant = SystemClock.now()
        repeat {
            guard let record = self.look()?.record, let client = self.clientOrWarning(for: record) else { continue }
            failures = await client.probe() ? 0 : failures + 1
            if failures == 0 { reachedAt = SystemClock.now() }
            self.state.withLock { $0.isReachable = failures <= client.addresses.count }
            if failures > client.addresses.count { self.interrupt { $0 == .discovery } }
            // The holder of a lock must hear of this before its session ends. With the shortest TTL of 10 s, that is 20 s after
            // a renewal, which may be 5 s old. An election is over sooner.
            if failures > 1, SystemClock.now().since(reachedAt) >= .seconds(10) { self.interrupt { _ in true } }
        } while await pause(.milliseconds(failures == 0 ? 1000 : 250))
    }

    private func interrupt(_ isMeant: (RelayedRoute) -> Bool) {
        for wait in self.state.withLock({ Array($0.waits.values) }) where isMeant(wait.route) { wait.cancel() }
    }

    // MARK: - Questions between servers

    /// Waits a moment until no write is on its way to Consul.
    func passedWrites() async -> PassedWrites {
        let end: Instant = SystemClock.now() + .milliseconds(400)
        while self.state.withLock({ $0.writesUnderWay }) > 0, SystemClock.now() < end,
            await pause(.milliseconds(2))
        {}
        // The writes of an earlier finish would hide direct ones.
        let id: UInt32? = self.look()?.record?.finish?.id
        return self.state.withLock { $0.passed.id == id ? $0.passed.writes : PassedWrites() }
    }

    /// A server that does not answer can't confirm a write either, once the last copy has begun.
    private func passedWritesOfAll(within timeout: Nanoseconds) async -> PassedWrites {
        async let own: PassedWrites = self.passedWrites()
        let others: [OtherServer] = await self.cluster.askOthers(
            MigrationPath.request("PUT", MigrationPath.writes, ""), timeout: timeout)
        var all: PassedWrites = await own
        for case let answer? in others.map(\.answer) {
            do { all.add(try JSONDecoder().decode(PassedWrites.self, from: answer.body)) } catch {
                self.warn(cannot: "read which writes another server has passed on", "status \(answer.status)")
            }
        }
        return all
    }

    /// Sends a request to the leader. Nil if this server leads, or if the leader does not answer.
    func askLeader(_ request: PeerHTTPRequest, timeout: Nanoseconds) async -> PeerHTTPResponse? {
        if self.leads() { return nil }
        return await self.cluster.ask(request, ofServerAt: await self.cluster.leaderAddress(), timeout: timeout)
    }

    /// Returns when this server has what Consul had before the call, or after a few seconds.
    func catchUp() async {
        let time: Nanoseconds = .seconds(4)
        if let mirror = self.state.withLock({ $0.mirror }) { return await mirror.catchUp(within: time) }
        _ = await self.askLeader(MigrationPath.request("PUT", MigrationPath.copy), timeout: time + .seconds(1))
        _ = try? await self.cluster.view(.default, timeout: .seconds(1))
    }
}

/// The paths at which nodes ask servers.
enum MigrationPath {
    static let phase: StaticString = "/v1/internal/migration/phase"
    static let copy: StaticString = "/v1/internal/migration/copy"
    static let active: StaticString = "/v1/internal/migration/active"
    static let writes: StaticString = "/v1/internal/migration/writes"
    static let status: StaticString = "/v1/internal/migration/status"

    static func request(_ method: String, _ path: StaticString, _ query: String = "") -> PeerHTTPRequest {
        var request: PeerHTTPRequest = .init()
        (request.method, request.target) = (method, path.description + query)
        return request
    }
}
