import Admission
import ClusterAPI
import FoundationEssentials
import Logging
import NodeParts
import Protocol
import Raft
import Registry
import Replica
import Storage
import SwiftProtobuf
import Synchronization
import Transport
import Units

/// Runs `Bootstrap` with a real network and disk. A server with an empty log asks other servers until it knows whether to
/// create a cluster, wait for another server that creates it, or join an existing one. Meanwhile it answers the same questions.
final class Bootstrapper: Sendable {
    private let me: Member
    /// The terms of this server's join token. Nil if it has none.
    private let terms: JoinTerms?
    private let settings: ServerSettings
    private let pool: PeerPool
    private let generations: GenerationGate
    private let thread: BlockingThread
    private let durable: DurableState
    private let logger: Logger
    private let shown: Mutex<Shown>
    private let raftHeard = Atomic(false)

    /// The data that other servers' probes can see.
    private struct Shown {
        var promisedTo: NodeID?
        /// The addresses and names to ask, in the order in which they were learned.
        var addresses: [String]
        /// Addresses that lead to this server itself.
        var own: Set<String> = []
        /// The other servers' addresses at the last lookup, and the names and searches without an answer.
        var others: [String] = []
        /// The searches whose first question had not ended at the last lookup.
        var awaited: [String] = []
        /// The files that show that this server has left a cluster. Nil until it has looked for them.
        var leavingFiles: [String]?
        /// The addresses of the servers whose last answer showed a cluster. Their silence does not mean that it is gone.
        var clusterServers: Set<String> = []
        /// The leader's last reason not to add this server, and how often it was given in a row.
        var refusal: (text: String, count: Int) = ("", 0)
        /// The last refusal by a server of another datacenter or generation.
        var mismatch: (text: String, at: Instant)?
    }

    /// Used only on the blocking thread, so that each decision is durable before the next one.
    /// Unchecked: only closures that run on `thread` access it.
    private final class DurableState: @unchecked Sendable {
        var bootstrap: Bootstrap
        let log: OpenedLog

        init(_ bootstrap: Bootstrap, _ log: OpenedLog) {
            self.bootstrap = bootstrap
            self.log = log
        }

        func keep(_ promise: Bootstrap.Promise) throws(StorageError) {
            try self.log.use { storage throws(StorageError) in
                try storage.setBootstrapPromise(
                    BootstrapPromise(
                        founder: promise.founder, ballot: promise.ballot, configuration: promise.configuration))
            }
        }
    }

    /// The pause between two rounds of questions.
    private static let pause = Nanoseconds.milliseconds(300)
    private static let probeTimeout = Nanoseconds.seconds(1)
    /// The maximum number of addresses to ask. Probes from other servers add new ones.
    private static let addressesMax = 64

    init(
        me: Member, terms: JoinTerms?, settings: ServerSettings, log: OpenedLog, pool: PeerPool,
        generations: GenerationGate, thread: BlockingThread, logger: Logger
    ) throws(StorageError) {
        let kept = try log.use { storage throws(StorageError) in storage.bootstrapPromise }
        let promise = kept.map {
            Bootstrap.Promise(founder: $0.founder, ballot: $0.ballot, configuration: $0.configuration)
        }
        self.me = me
        self.terms = terms
        self.settings = settings
        self.pool = pool
        self.generations = generations
        self.thread = thread
        self.logger = logger
        self.durable = DurableState(Bootstrap(me: me, expect: settings.expect, promise: promise), log)
        self.shown = Mutex(Shown(promisedTo: promise?.founder, addresses: []))
        for address in settings.join { self.learn(address) }
    }

    // MARK: - Requests from others

    func answer(_ probe: PeerProbe) -> PeerResponse {
        self.learn(probe.address)
        var response = PeerResponse()
        response.probe.nodeID = self.me.id.rawValue
        response.probe.name = self.me.name
        response.probe.address = self.me.address
        response.probe.expect = UInt32(clamping: self.settings.expect)
        response.probe.oneUseToken = self.oneUseToken
        response.probe.promisedTo = self.shown.withLock { $0.promisedTo?.rawValue ?? 0 }
        return response
    }

    private var oneUseToken: String { self.terms.flatMap { $0.isForOneUse ? $0.id : nil } ?? "" }

    func answer(_ prepare: PeerPrepare) async -> PeerResponse {
        let isFree: Bool = self.shown.withLock { $0.leavingFiles == [] && $0.clusterServers.isEmpty }
        guard isFree else { return .with { $0.prepare.promised = false } }
        let asked = Bootstrap.Promise(
            founder: NodeID(prepare.founder), ballot: prepare.ballot, configuration: prepare.configuration.configuration
        )
        let durable = self.durable
        do {
            let (given, promise) = try await self.thread.run { () throws -> (Bool, Bootstrap.Promise?) in
                let given = durable.bootstrap.prepare(asked, logIsEmpty: durable.log.isEmpty)
                if given { try durable.keep(asked) }
                return (given, durable.bootstrap.promise)
            }
            self.show(promise)
            var response = PeerResponse()
            response.prepare.promised = given
            response.prepare.promisedTo = promise?.founder.rawValue ?? 0
            response.prepare.ballot = promise?.ballot ?? 0
            return response
        } catch {
            self.settings.fatal("can't save this server's agreement to the creation of the cluster: \(error)")
            return .failure(.failed, "the server could not save its agreement to the creation of the cluster")
        }
    }

    private func show(_ promise: Bootstrap.Promise?) {
        self.shown.withLock { $0.promisedTo = promise?.founder }
    }

    /// Call this when Raft messages arrive. Then a server with a log has this one in its configuration.
    func heardRaft() { self.raftHeard.store(true, ordering: .relaxed) }

    func learn(_ address: String) {
        guard address != self.me.address, (try? PeerAddress(address)) != nil else { return }
        self.shown.withLock { shown in
            guard shown.addresses.count < Self.addressesMax, !shown.addresses.contains(address) else { return }
            shown.addresses.append(address)
        }
    }

    private func noteOwn(_ address: String) {
        self.pool.close(address)
        self.shown.withLock { shown in
            shown.own.insert(address)
            shown.addresses.removeAll { $0 == address }
            shown.others.removeAll { $0 == address }
        }
    }

    /// Resolves names again at each call, because a name may stand for several servers, including this one.
    private func places() async -> [String] {
        let (addresses, own) = self.shown.withLock { ($0.addresses, $0.own) }
        let search = self.settings.search?.survey(logger: self.logger)
        var places = await ResolvedAddresses.of(addresses + (search?.found ?? []))
        places.found.removeAll { own.contains($0) || $0 == self.me.address }
        let others = places.found + places.unknown + (search?.unanswered ?? [])
        let before = self.shown.withLock { shown in
            shown.awaited = search?.awaited ?? []
            return exchange(&shown.others, with: others)
        }
        // The pool would try these for ever.
        for address in before where !others.contains(address) { self.pool.close(address) }
        let spare = await ResolvedAddresses.of(search?.spare ?? []).found
        return places.found + spare.filter { !own.contains($0) && $0 != self.me.address && !places.found.contains($0) }
    }

    // MARK: - Rounds

    /// Returns when the log can be started. It either has its first entry, or is empty and will be filled by a leader.
    /// Throws when the disk fails or the task is cancelled.
    func run(after left: LeftCluster) async throws {
        for address in left.addresses { self.learn(address) }
        self.shown.withLock { $0.leavingFiles = left.paths }
        var lastReason = ""
        var deadline = JoinDeadline(self.settings.joinNames.isEmpty ? nil : self.settings.joinTime)
        while true {
            try Task.checkCancellation()
            let durable = self.durable
            let generation = try await self.thread.run { durable.bootstrap.generation }
            if let recovered = self.generations.newest { self.learn(recovered.survivor.address) }
            let answers = await self.probeAll()
            if !answers.isEmpty { deadline.isMet = true }
            if let complaint = deadline.complaint(self.settings.joinNames) { throw StartError.network(complaint) }
            switch try await self.step(answers, asked: generation) {
            case .wait(let reason):
                if reason != lastReason {
                    self.logger.info("no cluster yet", metadata: ["reason": "\(reason)"])
                    lastReason = reason
                }
            case .join:
                if await self.join(answers) { return self.leave(answers) }
            case .prepare(let promise):
                if try await self.found(promise) { return self.leave(answers) }
            case .forget:
                self.show(nil)
                continue
            }
            try await Task.sleep(nanoseconds: Self.pause.rawValue)
        }
    }

    private func step(_ answers: [PeerProbeAnswer], asked generation: UInt64) async throws -> Bootstrap.Step {
        let (listed, awaited) = self.shown.withLock { ($0.others, $0.awaited) }
        // A spare address counts only if a server answers there.
        let others = listed.isEmpty ? answers.map(\.address) : listed
        let seesCluster = answers.contains(where: \.hasConfiguration_p)
        let clusterServers: [String] = self.shown.withLock { shown in
            shown.clusterServers.subtract(answers.map(\.address))
            shown.clusterServers.formUnion(answers.filter(\.hasConfiguration_p).map(\.address))
            return shown.clusterServers.sorted()
        }
        // New servers that all lack the datacenter must not found a cluster beside the one that refuses them.
        if let mismatch = self.mismatch, !seesCluster { return .wait(mismatch) }
        if let recovered = self.generations.newest, !seesCluster {
            return .wait(
                "no reachable server continues from \(recovered). If all of them are lost, stop all servers, and remove "
                    + "\(self.settings.dataDirectory)/generation on each to create a new cluster")
        }
        if let path = self.shown.withLock({ $0.leavingFiles?.first }), !seesCluster {
            return .wait(
                "this server has left a cluster, and none of its servers responds. Name one in retry_join. If all of them are lost, "
                    + "remove \(path), and restart this server to create a new cluster")
        }
        if !clusterServers.isEmpty, !seesCluster {
            return .wait(
                "the servers at \(clusterServers.joined(separator: ", ")) have a cluster, and do not respond now. "
                    + "If it is gone for good, restart this server to create a new cluster")
        }
        if self.settings.expect > 1, !awaited.isEmpty, !seesCluster {
            // New servers that have found each other must not create a cluster beside one that a slower search finds.
            return .wait("\(awaited.joined(separator: ", ")) may still find an existing cluster")
        }
        let tokens = (answers.map(\.oneUseToken) + [self.oneUseToken]).filter { !$0.isEmpty }
        if Set(tokens).count < tokens.count, !seesCluster {
            return .wait("several servers have the same join token, which is for one use: give each server its own")
        }
        if self.settings.expect == 1, !others.isEmpty, !seesCluster {
            // This server might have lost its disk while its cluster is temporarily unreachable.
            return .wait(
                "bootstrap_expect is 1, but the servers at \(others.joined(separator: ", ")) may already have a "
                    + "cluster, and do not respond: start them, or remove them from retry_join to create a new cluster")
        }
        let durable = self.durable
        return try await self.thread.run { durable.bootstrap.round(answers.map(\.bootstrap), asked: generation) }
    }

    /// Closes connections to addresses of servers that are also reachable at their reported address.
    private func leave(_ answers: [PeerProbeAnswer]) {
        let canonical = Set(answers.map(\.address))
        for address in self.pool.addresses where !canonical.contains(address) { self.pool.close(address) }
    }

    private func probeAll() async -> [PeerProbeAnswer] {
        let asked: PeerRequest = .with {
            ($0.probe.nodeID, $0.probe.name, $0.probe.address) = (self.me.id.rawValue, self.me.name, self.me.address)
            $0.probe.expect = UInt32(clamping: self.settings.expect)
        }
        let addresses = await self.places()
        let answers = await withTaskGroup(of: PeerProbeAnswer?.self) { group in
            for address in addresses { group.addTask { await self.probe(address, asked) } }
            return await group.reduce(into: [PeerProbeAnswer]()) { if let answer = $1 { $0.append(answer) } }
        }
        // A server may be known by several addresses.
        var seen: Set<UInt64> = [self.me.id.rawValue]
        return answers.sorted { $0.nodeID < $1.nodeID }.filter { seen.insert($0.nodeID).inserted }
    }

    private func probe(_ address: String, _ request: PeerRequest) async -> PeerProbeAnswer? {
        do throws(TransportError) {
            let response = try await self.pool.call(request, to: address, timeout: Self.probeTimeout)
            guard case .probe(let answer) = response.kind else { return nil }
            for member in answer.configuration.configuration.allMembers { self.learn(member.address) }
            return answer
        } catch {
            switch error {
            case .thisNode: self.noteOwn(address)
            case .refused(_, let reason, .otherCluster):
                self.shown.withLock { $0.mismatch = (reason, SystemClock.now()) }
            default: self.logger.debug("no response", metadata: ["address": "\(address)", "reason": "\(error)"])
            }
            return nil
        }
    }

    // MARK: - Steps

    /// The reason that the leader has given for some seconds, if it does not add this server.
    var refusal: String? {
        self.shown.withLock { $0.refusal.count >= 10 && !$0.refusal.text.isEmpty ? $0.refusal.text : nil }
            ?? self.mismatch
    }

    var triedAddresses: [String] { self.shown.withLock { $0.others }.filter { (try? PeerAddress($0)) != nil } }

    private var mismatch: String? {
        let advice: String? = self.generations.newest.map {
            ". This server waits for the cluster of \($0). To join the other, remove \(self.settings.dataDirectory)/generation"
        }
        return self.shown.withLock { $0.mismatch }.flatMap {
            SystemClock.now().since($0.at) < .seconds(5) ? $0.text + (advice ?? "") : nil
        }
    }

    /// Asks an existing cluster to add this server. Returns true when that has happened and the cluster sends messages
    /// to this server.
    private func join(_ answers: [PeerProbeAnswer]) async -> Bool {
        let existing = answers.filter(\.hasConfiguration_p)
        if existing.contains(where: { $0.configuration.configuration.contains(self.me.id) }) {
            // Until then, this server can still take part in the creation of another cluster, if the existing servers
            // lose their disks.
            return self.raftHeard.exchange(false, ordering: .relaxed)
        }
        guard let address = existing.map(\.leaderAddress).first(where: { !$0.isEmpty }) else { return false }
        var request = PeerRequest()
        request.joinCluster.member = PeerMember(self.me)
        request.joinCluster.tokenTerms = .init(self.terms?.bytes ?? [])
        do throws(TransportError) {
            let response = try await self.pool.call(request, to: address, timeout: .seconds(12))
            if response.failureKind == .denied {
                self.settings.fatal("the cluster refuses this server: \(response.error)")
                return false
            }
            let count: Int = self.shown.withLock { shown in
                shown.refusal = (response.error, shown.refusal.text == response.error ? shown.refusal.count + 1 : 1)
                return shown.refusal.count
            }
            if response.error.isEmpty {
                self.logger.notice("this server was added to the cluster", metadata: ["leader": "\(address)"])
                return false
            }
            guard count == 1 else { return false }
            self.logger.warning(
                "this server was not added to the cluster yet",
                metadata: ["leader": "\(address)", "reason": "\(response.error)"])
        } catch {
            self.logger.warning(
                "this server was not added to the cluster yet",
                metadata: ["leader": "\(address)", "reason": "\(error)"])
        }
        return false
    }

    /// Collects the promises of all servers and then writes the first entry. Returns true when it is durable.
    private func found(_ promise: Bootstrap.Promise) async throws -> Bool {
        let durable = self.durable
        try await self.thread.run { try durable.keep(promise) }
        self.show(promise)
        let others = promise.configuration.voters.filter { $0.id != self.me.id }
        let promised = await withTaskGroup(of: Bool.self) { group in
            for member in others { group.addTask { await self.ask(member, for: promise) } }
            return await group.reduce(into: 0) { if $1 { $0 += 1 } }
        }
        guard promised == others.count else { return false }
        let founded = try await self.thread.run { () throws -> Bool in
            guard durable.bootstrap.promise == promise else { return false }
            let founded = try durable.log.use { storage throws(StorageError) in try storage.found(promise.configuration)
            }
            if founded { try durable.log.reopen() }
            return founded
        }
        if founded {
            let names = promise.configuration.voters.map(\.name).joined(separator: ",")
            self.logger.notice("created the cluster", metadata: ["servers": "\(names)"])
        }
        return founded
    }

    private func ask(_ member: Member, for promise: Bootstrap.Promise) async -> Bool {
        var request = PeerRequest()
        request.prepare.founder = promise.founder.rawValue
        request.prepare.ballot = promise.ballot
        request.prepare.configuration = PeerConfiguration(promise.configuration)
        let response = await self.pool.ask(request, of: member.address, timeout: .seconds(2))
        guard case .prepare(let answer) = response?.kind else { return false }
        return answer.promised
    }
}

extension PeerProbeAnswer {
    fileprivate var bootstrap: Bootstrap.Answer {
        Bootstrap.Answer(
            member: Member(id: NodeID(self.nodeID), name: self.name, address: self.address), expect: Int(self.expect),
            hasConfiguration: self.hasConfiguration_p,
            promisedTo: self.promisedTo == 0 ? nil : NodeID(self.promisedTo))
    }
}
