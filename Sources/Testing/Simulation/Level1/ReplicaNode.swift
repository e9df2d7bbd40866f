import FaultDisk
import FoundationEssentials
import Protocol
import Raft
import RaftInvariants
import Registry
import Replica
import Storage
import SwiftProtobuf
import Synchronization
import Transport
import Units

/// Level 1: the whole replica with real storage, on a disk in memory that simulates bad crashes, with real frames on
/// the network. This class does the work of the server's threads in production, and makes no decisions.
final class ReplicaNode: SimulatedNode {
    unowned let world: World
    let slot: Int
    private(set) var id: NodeID
    private(set) var epoch = 0
    private(set) var isUp = false
    var diskFactor: UInt64 = 1

    var replica: Replica?
    var disk: FaultDisk
    var storage: LogStorage?
    var snapshots: SnapshotStore?
    var queue: [ReplicaWork] = []
    var diskInFlight = 0
    var diskTicket = 0
    var isFull = false
    var promiseWrittenAt: UInt64 = 0
    var compactThrough = LogIndex.zero
    var diskTrouble = DiskTrouble()
    var backup: Backup?
    var formerMembersAtStart: [NodeID] = []
    /// How many frames of the write-ahead log the last process knew as committed.
    var committedFrames: Int = 0
    var plan = CrashPlan()
    /// The timers and tasks of the process, if it has any.
    var time: ServerTime?
    /// How this server finds the others. Only in runs that change addresses.
    var peers: SimulatedPeers?
    /// Level 2: the server process around the replica.
    var server: SimulatedServer?

    private var inbox: [ReplicaInput] = []
    private var isProcessing = false
    private var wakeIsDue = false
    private var nextTick = Instant.start
    var crashCountdown: Int?
    private(set) var clock = NodeClock()
    private var wallSkew: UInt64 = 0
    private var readRequests: [Int: ClientRequest] = [:]
    private var standing: WaitingQueries

    static let directory = "data"
    private static let disksMade = Mutex(0)

    init(world: World, slot: Int, id: NodeID) {
        self.world = world
        self.slot = slot
        self.id = id
        self.disk = Self.newDisk(seed: world.nodeRandom.next())
        self.standing = WaitingQueries(options: world.options)
    }

    /// SQLite needs a name for each disk that is unique in the process. Nothing else depends on it.
    private static func newDisk(seed: UInt64) -> FaultDisk {
        let number = Self.disksMade.withLock { count in
            count += 1
            return count
        }
        return FaultDisk(name: "simulated-\(number)", seed: seed)
    }

    var invariants: Invariants { self.world.invariants }
    /// The checks that assume a single past. Nil at level 4.
    var history: Invariants? { self.world.pasts == nil ? self.invariants : nil }

    var localNow: Instant { self.clock.reading(in: self.world) }

    var wallTime: UInt64 { self.wallSkew + self.world.now }
    private static let epoch: UInt64 = 1_700_000_000_000_000_000

    /// - Parameter time: how many nanoseconds the clock is ahead of the correct time.
    func setClock(_ time: UInt64) { self.wallSkew = Self.epoch + time }

    private var settings: ReplicaSettings {
        var settings = ReplicaSettings()
        settings.raft = self.world.options.raft
        settings.snapshotThreshold =
            self.world.options.snapshotThreshold > 0 ? self.world.options.snapshotThreshold : 100_000
        settings.trailingLogs = self.world.options.trailing
        return settings
    }

    var storageSettings: StorageSettings {
        var settings = StorageSettings()
        settings.checkpointPages = self.world.options.checkpointPages
        settings.reserveBytes = .kibibytes(256)
        settings.cacheBytes = .mebibytes(1)
        settings.tailBytes = ByteCount(self.world.options.raft.cachedBytes.rawValue)
        return settings
    }

    // MARK: - Life cycle

    /// Work on an intact disk must not fail.
    func expectingNoTrouble(_ what: String, _ body: () throws -> Void) {
        do { try body() } catch { self.invariants.fail("I19", "s\(self.slot) \(what): \(error)") }
    }

    func found(_ configuration: Configuration) {
        self.expectingNoTrouble("founding") {
            let storage = try LogStorage(
                directory: Self.directory, settings: self.storageSettings, fileSystem: self.disk)
            let snapshots = try SnapshotStore(directory: "\(Self.directory)/snapshots", fileSystem: self.disk)
            _ = try storage.recover(snapshots: snapshots)
            if try !storage.found(configuration) { self.invariants.fail("I19", "s\(self.slot) can't found a cluster") }
        }
        self.history?.found(
            slot: self.slot, Entry(term: Term(1), index: LogIndex(1), payload: .configuration(configuration)),
            configuration)
        self.world.oracle.note(Entry(term: Term(1), index: LogIndex(1), payload: .configuration(configuration)))
    }

    func start() {
        self.isUp = true
        self.clock = NodeClock(startingIn: self.world)
        self.nextTick = .start
        self.wallSkew = Self.epoch + self.world.nodeRandom.within(0...self.world.options.wallSkew)
        self.standing = WaitingQueries(options: self.world.options)
        self.world.clients.started(slot: self.slot)
        let seed = self.world.nodeRandom.next()
        self.startAsPlanned {
            let storage = try LogStorage(
                directory: Self.directory, settings: self.storageSettings, fileSystem: self.disk)
            let snapshots = try SnapshotStore(directory: "\(Self.directory)/snapshots", fileSystem: self.disk)
            let recovery = try storage.recover(snapshots: snapshots)
            self.storage = storage
            if self.world.level == 4 { self.formerMembersAtStart = recovery.restored.formerMembers }
            self.snapshots = snapshots
            self.history?.recovered(slot: self.slot, recovery.restored, findings: recovery.findings)
            if recovery.restored.quarantinedUntil != nil { self.checkRepairLasts() }
            let replica = Replica(
                id: self.id, settings: self.settings, restored: recovery.restored,
                registry: recovery.registry ?? Registry(),
                seed: seed, now: self.localNow)
            self.replica = replica
            self.makeProcess(around: replica)
            self.history?.started(slot: self.slot, status: self.status, restored: recovery.restored)
            // The state restored from a snapshot must be the one that the snapshot was taken of.
            if let hash = self.stateHash, self.appliedIndex > 0 {
                self.history?.checkState(
                    slot: self.slot, index: self.appliedIndex,
                    stateHash: self.world.stateHash(hash, slot: self.slot, at: self.appliedIndex))
            }
            self.world.record(
                .started, slot: self.slot, recovery.restored.lastIndex.rawValue,
                recovery.restored.hardState.term.rawValue, recovery.restored.snapshot?.index.rawValue ?? 0)
            if let until = recovery.restored.quarantinedUntil {
                self.world.record(.amnesia, slot: self.slot, recovery.restored.lastIndex.rawValue, until.rawValue)
            }
        }
        guard self.isUp else { return }
        self.world.schedule(
            .tick(slot: self.slot, epoch: self.epoch),
            at: self.world.now + self.world.nodeRandom.within(0...World.tickGap))
        self.peers?.begin()
    }

    func crash() {
        guard self.isUp else { return }
        self.isUp = false
        self.epoch += 1
        self.endProcess()
        self.replica = nil
        let mode = self.crashDisk()
        self.committedFrames = self.storage?.walPages ?? 0
        self.storage = nil
        self.snapshots = nil
        self.history?.vanished(slot: self.slot)
        self.world.tally.crashes += 1
        self.world.record(.crashed, slot: self.slot, UInt64(mode.rawValue), UInt64(self.queue.count))
        self.queue.removeAll()
        self.inbox.removeAll()
        self.wakeIsDue = false
        self.crashCountdown = nil
        self.diskInFlight = 0
        self.isFull = false
        self.compactThrough = .zero
        self.diskTrouble = DiskTrouble()
        self.readRequests.removeAll()
        self.disk.setCapacity(nil)
        self.world.nodeIsDown(self.slot)
    }

    func crashAfter(directives: Int) { if self.isUp { self.crashCountdown = directives } }

    func wipe(newID: NodeID) {
        self.crash()
        self.epoch += 1
        self.id = newID
        self.disk = Self.newDisk(seed: self.world.nodeRandom.next())
        self.backup = nil
        self.history?.wiped(slot: self.slot, newID: newID)
        self.world.record(.wiped, slot: self.slot, newID.rawValue)
    }

    /// Ends the process, and replaces the whole data directory.
    func replaceDisk(by image: FaultDisk.Image, of id: NodeID) {
        self.wipe(newID: id)
        self.disk.restore(image)
    }

    // MARK: - Inputs

    func tick() {
        self.world.schedule(.tick(slot: self.slot, epoch: self.epoch), at: self.world.now + World.tickGap)
        self.server?.tick()
        // Like the real shell, this one sends no more ticks than the replica demands.
        let now = self.localNow
        if let replica = self.replica, now < self.nextTick, now < replica.nextDeadline { return }
        self.nextTick = now + (self.replica?.longestTick ?? .zero)
        self.handle(.tick)
    }

    func submit(_ request: ClientRequest, attempt: Int) {
        if let server = self.server { return server.submit(request, attempt: attempt) }
        switch request.kind {
        case .staleGet:
            if self.replica?.isReady ?? false {
                self.answerRead(request, attempt: attempt)
            } else {
                self.world.respond(attempt: attempt, .refused(leader: nil))
            }
        case .get:
            self.history?.readAsked(attempt: attempt)
            self.readRequests[attempt] = request
            self.handle(.read(token: UInt64(attempt)))
        case .put, .delete, .cas, .deleteCAS:
            let lowest = self.world.clients.lowestOutstanding(beside: request)
            self.handle(.propose(token: UInt64(attempt), envelope: Oracle.envelope(request, lowest: lowest)))
        }
    }

    func load(_ count: Int) {
        self.gather(
            (0..<count).map { number -> ReplicaInput in
                var envelope = LogEnvelope()
                envelope.command.kvPut.key = .init("bulk/\(number)".utf8)
                envelope.command.kvPut.value = .init("\(self.world.now)".utf8)
                return .propose(token: World.unheardToken + UInt64(number), envelope: envelope)
            })
    }

    func administer(_ request: AdminRequest, token: UInt64) {
        switch request {
        case .change(let change): self.handle(.changeMembership(token: token, change))
        case .transfer(let to): self.handle(.transferLeadership(token: token, to: to))
        }
    }

    func snapshotNow() { if self.isUp { self.handle(.rewriteSnapshot) } }
    func later(_ work: Int) { self.time?.run(work) }

    func wake() {
        self.wakeIsDue = false
        self.process()
    }

    func handle(_ input: ReplicaInput) {
        self.inbox.append(input)
        if self.world.gather == 0 {
            self.process()
        } else if !self.wakeIsDue, !self.isProcessing {
            self.wakeIsDue = true
            self.world.schedule(
                .wake(slot: self.slot, epoch: self.epoch), at: self.world.now + self.world.gather)
        }
    }

    func peerEnded(_ peer: NodeID) { self.handle(.peerEnded(peer)) }

    /// Inputs that arrive together are processed together.
    func gather(_ inputs: [ReplicaInput]) {
        self.inbox += inputs
        self.process()
    }

    private func process() {
        if self.isProcessing { return }
        self.isProcessing = true
        defer { self.isProcessing = false }
        while self.replica != nil, !self.inbox.isEmpty {
            let inputs = self.inbox
            self.inbox.removeAll(keepingCapacity: true)
            var directives: [ReplicaDirective] = []
            let (now, wallTime) = (self.localNow, self.wallTime)
            for input in inputs { self.replica?.step(input, at: now, wallTime: wallTime, into: &directives) }
            self.replica?.flush(at: now, wallTime: wallTime, into: &directives)
            self.observe(directives)
            for directive in directives {
                if let left = self.crashCountdown {
                    if left == 0 {
                        self.crash()
                        self.world.scheduleRestart(self.slot)
                        return
                    }
                    self.crashCountdown = left - 1
                }
                self.obey(directive)
                if !self.isUp { return }
            }
            if let replica = self.replica { self.server?.tell(directives, of: replica) }
        }
    }

    private func observe(_ directives: [ReplicaDirective]) {
        if let pasts = self.world.pasts { return pasts.checks.observe(self) }
        for case .persist(let batch) in directives {
            for entry in batch.entries { self.world.oracle.note(entry) }
            self.history?.emitted(slot: self.slot, batch)
        }
        let before = self.invariants.subjects[self.slot]
        let status = self.status
        self.history?.observed(slot: self.slot, status)
        for case .persist(let batch) in directives { self.history?.checkConfigurations(slot: self.slot, batch) }
        if status.commit != before.status.commit {
            self.world.record(.commit, slot: self.slot, status.commit, status.term, UInt64(status.role.rawValue))
            self.world.oracle.advance()
        }
        if self.appliedIndex != before.applied, let hash = self.stateHash {
            self.world.record(.applied, slot: self.slot, self.appliedIndex, hash)
            self.history?.appliedThrough(
                slot: self.slot, self.appliedIndex,
                stateHash: self.world.stateHash(hash, slot: self.slot, at: self.appliedIndex))
            if let registry = self.replica?.registry { self.world.oracle.check(registry, slot: self.slot) }
        }
        if self.replica?.isReady ?? false { self.history?.showsState(slot: self.slot, applied: self.appliedIndex) }
    }

    // MARK: - Directives

    private func obey(_ directive: ReplicaDirective) {
        switch directive {
        case .persist(let batch): self.enqueue(.persist(batch))
        case .send(let message):
            self.history?.sending(slot: self.slot, message)
            guard let frame = Self.encode(message) else {
                self.invariants.fail("I19", "a message can't be encoded: \(message)")
                return
            }
            if let peers = self.peers {
                peers.send(message, frame: frame)
            } else {
                self.world.send(message, from: self.slot, frame: frame)
            }
        case .fetchEntries(let peer, let from, let to, let maxBytes):
            self.enqueue(.fetch(peer: peer, from: from, to: to, maxBytes: maxBytes))
        case .readSnapshotChunk(let peer, let meta, let offset, let maxBytes):
            self.enqueue(.readChunk(peer: peer, meta: meta, offset: offset, maxBytes: maxBytes))
        case .storeSnapshotChunk(let chunk, let from): self.enqueue(.storeChunk(chunk, from: from))
        case .installSnapshot(let meta, let from): self.enqueue(.install(meta, from: from))
        case .takeSnapshot(let request): self.enqueue(.snapshot(request))
        case .compact(let through): self.enqueue(.compact(through: through))
        case .answer, .buildAnswer, .refuse, .sessionRenewed, .readable, .readRefused: self.reply(directive)
        case .journal: break
        case .publish(let touched, let everything):
            guard let registry = self.replica?.registry else { break }
            if let wrong = self.standing.published(registry, touched: touched, everything: everything) {
                self.invariants.fail("I14", "s\(self.slot): \(wrong)")
            }
        case .administered(let token, let reason):
            self.peers?.answered(token)
            self.world.administrator.answered(token: token, refusal: reason)
        case .trace(let event):
            self.world.traced(event, slot: self.slot)
            if case .quarantineLifted = event { self.enqueue(.liftQuarantine) }
        case .halt(let reason): self.invariants.fail("I5", "s\(self.slot) halts: \(reason)")
        case .leadership: break
        }
    }

    /// Sends an answer to whoever asked. At level 2, the server does this after the whole batch.
    private func reply(_ directive: ReplicaDirective) {
        if self.server != nil { return }
        switch directive {
        case .answer(let token, let result): self.answer(token, result)
        case .buildAnswer(let token, let deferred): self.answer(token, deferred.build())
        case .refuse(let token, let reason, let mayApply):
            if token >= Holders.firstToken {
                self.world.holders.answered(
                    attempt: Int(token - Holders.firstToken),
                    mayApply ? .uncertain : .refused(leader: reason.leader))
            } else {
                self.world.respond(attempt: Int(token), mayApply ? .uncertain : .refused(leader: reason.leader))
            }
        case .sessionRenewed(let token, let found):
            self.world.holders.answered(attempt: Int(token - Holders.firstToken), .renewed(found))
        case .readable(let tokens):
            self.world.record(.readReady, slot: self.slot, self.appliedIndex, UInt64(tokens.count))
            for token in tokens {
                self.history?.readReady(slot: self.slot, attempt: Int(token), index: self.appliedIndex)
                if let request = self.readRequests.removeValue(forKey: Int(token)) {
                    self.answerRead(request, attempt: Int(token))
                }
            }
        case .readRefused(let tokens, let reason):
            for token in tokens {
                self.readRequests[Int(token)] = nil
                self.world.respond(attempt: Int(token), .refused(leader: reason.leader))
            }
        default: break
        }
    }

    private func answer(_ token: UInt64, _ result: LogResult) {
        if token >= Holders.firstToken {
            self.world.holders.answered(attempt: Int(token - Holders.firstToken), .result(result))
        } else if case .ok(let ok) = result.kind {
            self.world.respond(attempt: Int(token), .written(ok, index: result.index))
        } else if case .txn(let txn) = result.kind {
            self.world.respond(attempt: Int(token), .written(txn.errors.isEmpty, index: result.index))
        } else {
            // The result was deleted, so it is unknown whether the request was applied.
            self.world.clients.forgotten(attempt: Int(token))
            self.world.respond(attempt: Int(token), .uncertain)
        }
    }

    private func answerRead(_ request: ClientRequest, attempt: Int) {
        guard let registry = self.replica?.registry else { return }
        let entry = registry.kvEntry(Oracle.key(request.key)).value
        self.world.respond(
            attempt: attempt,
            .found(
                entry.flatMap { UInt64(String(decoding: $0.value, as: UTF8.self)) },
                modifyIndex: entry?.modifyIndex ?? 0,
                applied: registry.appliedIndex.rawValue))
    }

    // MARK: - Status

    var appliedIndex: UInt64 { self.replica?.registry.appliedIndex.rawValue ?? 0 }
    var configuration: Configuration { self.replica?.raft.configuration ?? .empty }
    func isCaughtUp(_ id: NodeID) -> Bool { self.replica?.raft.isCaughtUp(id) ?? false }

    var stateHash: UInt64? {
        guard let replica = self.replica else { return nil }
        var digest = Digest()
        digest.add(replica.registry.combinedHash)
        digest.add(replica.registry.latestRememberedHash?.hash ?? [])
        return digest.value
    }

    var status: NodeStatus { self.replica?.raft.observedStatus ?? self.invariants.subjects[self.slot].status }
}

extension RaftNode {
    /// Both kinds of server call this through the optional that contains the node. A copy of the node after each step
    /// would cost more than the step itself.
    var observedStatus: NodeStatus {
        NodeStatus(
            role: self.role == .leader ? .leader : .follower, term: self.term.rawValue, leader: self.leader,
            commit: self.commitIndex.rawValue, last: self.lastIndex.rawValue,
            configuration: self.configurationIndex.rawValue, persisted: self.persistedIndex.rawValue)
    }
}
