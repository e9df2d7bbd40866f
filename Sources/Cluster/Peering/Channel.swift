import Certificates
import ClusterAPI
import Dialing
import Federation
import NIOCore
import Registry
import Succession
import Synchronization
import Transport
import Units

/// One open peering at one server.
final class Channel: Sendable {
    struct State: Sendable {
        var record: PeeringRecord
        var home: LinkHome
        var task: Task<Void, Never>?
        var source: RowSource = .init()
        /// Why the last rows of the peer have not arrived.
        var failure: String = ""
        /// Why the peer has not taken this side's rows.
        var pushFailure: String = ""
        /// Why the record lacks the peer's last facts. Each greeting renews it.
        var unstored: (reason: String, at: Instant)?
        var leftOut: [String] = []
        var unreadableGateways: [String] = []
        var hasLoggedEnd: Bool = false
        var requests: Int = 0
        /// The peer's bytes and writes so far are paid for at these times.
        var bytesPaid: Instant = .start
        var writesPaid: Instant = .start
        var parcels = Parcels()
    }

    final class Shared: Sendable {
        let state: Mutex<State>
        init(_ record: PeeringRecord) {
            self.state = Mutex(State(record: record, home: LinkHome(record.home, at: SystemClock.now())))
        }
    }

    /// One peer's work takes one thread at most.
    actor Worker {
        private var exporter: Exporter
        init(peer: String) { self.exporter = Exporter(to: peer) }
        func run<Value: Sendable>(_ body: @Sendable (inout Exporter) throws(ClusterError) -> Value) throws(ClusterError)
            -> Value
        {
            try body(&self.exporter)
        }
    }

    /// Changes that come within this time travel together.
    static let round: Nanoseconds = .milliseconds(50)

    let ports: any FederationPorts
    let imports: Imports
    let pool: PeerPool
    let dialer: Dialer<Void>
    let log: PeeringLog
    private let shared: Shared
    private let worker: Worker

    init(_ record: PeeringRecord, _ ports: any FederationPorts, files: ImportFiles, log: PeeringLog) {
        self.log = log
        let shared = Shared(record)
        (self.ports, self.shared, self.worker) = (ports, shared, Worker(peer: record.name))
        self.pool = ports.pool(
            for: LinkTrust(frameBytes: Parcels.frameBytes) { peer in
                shared.state.withLock { $0.record.admits(peer) }
                    ? nil : "it is another cluster, or has another key: \(PeeringRecord.repair)"
            })
        self.imports = Imports(on: self.pool.group.next())
        self.dialer = Dialer(.peer, pool: self.pool)
        let task: Task<Void, Never> = Task.detached {
            await files.load(record.rowsID, into: self.imports)
            async let relayed: Void = self.followSiblings()
            if record.dials { await self.dialer.run(self.perform) }
            await relayed
        }
        self.with { $0.task = task }
    }

    func with<Value: Sendable>(_ body: (inout State) -> Value) -> Value { self.shared.state.withLock { body(&$0) } }

    var record: PeeringRecord { self.with { $0.record } }

    func update(_ record: PeeringRecord) {
        self.with { state in
            state.record = record
            state.home.update(record.home, at: SystemClock.now())
        }
        self.dial()
    }

    /// True if this server has left the original for a copy. It may be the only one, so that the record does not say so.
    var hasMoved: Bool { self.with { $0.home.record?.formers.isEmpty == false } }

    func dial() {
        let record: PeeringRecord = self.record
        guard record.dials else { return }
        let addresses: [String] = record.link?.addresses ?? []
        self.dialer.dial(addresses, formers: record.formerAddresses ?? (self.hasMoved ? addresses : []))
    }

    func close(_ reason: ClusterError) {
        self.dialer.close()
        self.with { $0.task.take() }?.cancel()
        self.imports.close(reason)
        self.pool.shutdown()
    }

    // MARK: - Copies of the peer

    /// False for a restored copy of the peer, while the original may still respond.
    func accepts(_ history: PeerHistory?) -> Bool {
        guard let history else { return true }
        let servers: [String] = history.servers(isDialed: self.record.dials)
        return self.judge { $0.accepts(history.far, servers: servers, hasLeader: history.hasLeader, at: $1) }
    }

    /// False for a restored copy of the peer, until an operator has declared the original lost.
    func obeysDeletion(by history: PeerHistory?) -> Bool {
        guard let history else { return true }
        let servers: [String] = history.servers(isDialed: self.record.dials)
        return self.judge { $0.isFinal(history.far, servers: servers, at: $1) }
    }

    private func judge(_ question: (inout LinkHome, Instant) -> Bool) -> Bool {
        let age: Nanoseconds? = self.imports.rows?.age
        return self.with { (state: inout State) -> Bool in
            let now: Instant = SystemClock.now()
            // A peer that dials may call only some servers here. The others know from the rows that it is not silent.
            if let age, !state.record.dials { state.home.noteHeard(ago: age, at: now) }
            return question(&state.home, now)
        }
    }

    // MARK: - Rows

    /// Returns when the exports differ from the digest, or after a second. A server without a quorum exports nothing, because it
    /// may have missed a withdrawal.
    /// - Parameter digest: nil for a difference without services, which asks for the other side's digest.
    func exports(since digest: String?) async throws(ClusterError) -> [UInt8] {
        let end: Instant = SystemClock.now() + .seconds(1)
        var view: ReadView = try await self.ports.view(.default, timeout: .seconds(2))
        while true {
            let (began, registry): (Instant, Registry) = (SystemClock.now(), view.registry)
            let stored: PeeringRecord? = registry.document(Registry.peeringKind, namedExactly: self.record.name).value
                .flatMap { PeeringRecord($0) }
            guard let stored, stored.isSame(as: self.record), !Task.isCancelled else { throw Self.ended }
            let set: ExportSet = try await self.worker.run { exporter in
                exporter.update(from: registry, isLinked: !self.ports.otherDatacenters.isEmpty)
                self.with { [leftOut = exporter.leftOut] in $0.leftOut = leftOut }
                self.with { [ids = exporter.unreadableGateways] in $0.unreadableGateways = ids }
                return exporter.set
            }
            if set.digest != digest { return try await self.difference(of: set, from: digest ?? set.digest) }
            let rest: Nanoseconds = max(Self.round, Nanoseconds(4 * SystemClock.now().since(began).rawValue))
            try await self.ports.waitForChange(
                of: Exporter.watch, after: registry.appliedIndex, timeout: end.since(SystemClock.now()))
            await Self.pause(min(began + rest, end).since(SystemClock.now()))
            // The time of this response must not depend on what else has changed.
            if SystemClock.now() >= end { return set.difference(from: set.digest) }
            view = try await self.ports.view(.stale, timeout: .seconds(2))
        }
    }

    private func difference(of set: ExportSet, from digest: String) async throws(ClusterError) -> [UInt8] {
        let bytes: [UInt8] = try await self.worker.run { _ in set.difference(from: digest) }
        self.charge(bytes: bytes.count)
        return bytes
    }

    func take(fromPeer part: some Collection<UInt8>, at offset: Int?, isLast: Bool) async throws(ClusterError) {
        self.charge(bytes: part.count)
        self.with { $0.source.notePeer(now: SystemClock.now()) }
        do throws(ClusterError) {
            guard let difference = try self.with({ $0.parcels.receive(part, at: offset, isLast: isLast) }).get() else {
                return
            }
            try await self.worker.run { _ throws(ClusterError) in
                // A few bytes can make many rows.
                let began: Instant = SystemClock.now()
                defer { self.charge(Nanoseconds(4 * SystemClock.now().since(began).rawValue)) }
                try self.imports.take(difference)
            }
            self.with { $0.failure = "" }
        } catch {
            self.with { $0.failure = "\(error)" }
            throw error
        }
    }

    static let ended: ClusterError = .refused(.unavailable, "the peering has ended")

    // MARK: - Budgets

    /// A peering moves 16 MB in a second at most.
    private func charge(bytes: Int) { self.charge(Nanoseconds(UInt64(bytes) * 62)) }

    private func charge(_ time: Nanoseconds) {
        self.with { $0.bytesPaid = max($0.bytesPaid, SystemClock.now()) + time }
    }

    /// Call it before each exchange of rows.
    func waitForTurn() async { await Self.pause(max(Self.round, self.with { $0.bytesPaid }.since(SystemClock.now()))) }

    static func pause(_ time: Nanoseconds) async { try? await Task.sleep(nanoseconds: time.rawValue) }

    /// Stores what has changed. A peer gets 16 log entries at once, and then one in a minute.
    /// - Parameter facts: nil if they can't be read.
    func learn(_ facts: PeerFacts?, from history: PeerHistory?) async {
        let failure: String? = await self.store(facts, from: history)
        guard let failure else { return self.with { $0.unstored = nil } }
        if Task.isCancelled { return }
        let reason: String = "the peer's old roots, keys and addresses stay in use: \(failure)"
        self.with { $0.unstored = (reason, SystemClock.now()) }
        self.log.warn(.facts, of: self.record.name, reason)
    }

    /// - Returns: the failure.
    private func store(_ facts: PeerFacts?, from history: PeerHistory?) async -> String? {
        guard let registry = self.ports.currentView?.registry else { return nil }
        let (known, home): (PeeringRecord, LinkHome) = self.with { ($0.record, $0.home) }
        guard let facts, facts.isWellFormed, facts.link.cluster == known.link?.cluster, facts.link.id == known.peerID
        else { return "its message is malformed" }
        guard home.record == nil || home.isCurrent(history?.far) else { return nil }
        var record: PeeringRecord = known
        record.follow(home.record)
        record.learn(facts, in: registry)
        guard record != known else { return nil }
        let mayWrite: Bool = self.with { state in
            let now: Instant = SystemClock.now()
            if state.writesPaid.since(now) > .seconds(15 * 60) { return false }
            state.writesPaid = max(state.writesPaid, now) + .seconds(60)
            return true
        }
        guard mayWrite else { return "it changes them too often. One change in a minute is stored" }
        return await self.ports.change(known, by: Place.of(peer: known.name)) { stored, newest in
            // Another server may have returned to the original meanwhile.
            guard stored.home == known.home else { return }
            stored.follow(home.record)
            stored.learn(facts, in: newest)
        }
    }
}

extension FederationPorts {
    /// Changes the record unless it has been closed or replaced.
    /// - Returns: the failure.
    func change(_ known: PeeringRecord, by author: String?, _ edit: (inout PeeringRecord, Registry) -> Void) async
        -> String?
    {
        do throws(ClusterError) {
            try await DocumentStore(self, by: author).change(peering: known.name) { stored, registry in
                guard var record = stored, record.isSame(as: known) else { return }
                edit(&record, registry)
                stored = record
            }
            return nil
        } catch {
            return "\(error)"
        }
    }
}

extension PeeringRecord {
    /// Names the imported rows. It differs for another cluster that takes over a pending peering.
    var rowsID: String { String(LinkToken.id(of: "\(self.id) \(self.peerID) \(self.link?.cluster ?? "")").prefix(32)) }

    /// True if this is open, and between the same two records as the other one.
    func isSame(as other: PeeringRecord) -> Bool {
        self.isOpen && self.id == other.id && self.peerID == other.peerID && self.link?.cluster == other.link?.cluster
    }
}
