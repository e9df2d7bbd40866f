import Admission
import Certificates
import ClusterAPI
import Diagnosis
import Journal
import Leases
import Logging
import NIOCore
import NodeParts
import Raft
import RaftRecovery
import Registry
import Replica
import Storage
import Synchronization
import Threads
import Transport
import Units

// How a server starts and stops.
extension Server {
    /// Opens and locks the data directory. The server talks to nobody until `start`, and `stop` unlocks the directory.
    public static func open(
        _ settings: ServerSettings, group: any EventLoopGroup, logger: Logger
    ) async throws(StartError) -> Server {
        if let complaint = settings.replica.complaint { throw .setting(complaint) }
        let opening = BlockingThread(name: "serai-opening")
        defer { opening.close() }
        let files: ServerFiles
        do {
            files = try await opening.run {
                let files = try ServerFiles.open(settings, logger)
                Self.removeLeftovers(in: settings.dataDirectory)
                return files
            }
        } catch let error as StartError {
            throw error
        } catch {
            throw .storage("\(error)")
        }
        return try Self.make(files, settings, group: group, logger: logger)
    }

    private static func make(
        _ files: ServerFiles, _ settings: ServerSettings, group: any EventLoopGroup, logger: Logger
    ) throws(StartError) -> Server {
        let loop = ReplicaLoop(watches: WatchHub(eventLoop: group.next()), logger: logger)
        if let registry = files.log.recovery.registry {
            if let complaint = registry.levelComplaint { throw .storage("the snapshot \(complaint)") }
            loop.published.withLock { $0.state = SharedRegistry(registry) }
        }
        do throws(TransportError) {
            let security = try TransportSecurity(
                files.credentials,
                refusal: { [unapplied = files.unappliedShutOuts] identity in
                    let (ledger, hasLeader): (Ledger?, Bool) = loop.published.withLock { published in
                        if published.pardoned == identity.nodeID { return (nil, false) }
                        if published.isRevoked(identity.nodeID) {
                            return (Ledger(published.registry), published.leaderStanding.outlivesRemoved)
                        }
                        return (published.isReady ? nil : unapplied, false)
                    }
                    let outlived: RefusalCode = ledger?.mayReturn(identity.nodeID) == true ? .mayReturn : .outlived
                    let code: RefusalCode =
                        ledger?.shutOut(identity.nodeID) != nil ? .shutOut : hasLeader ? outlived : .removed
                    return ledger?.refusal(ofNode: identity.name, id: identity.nodeID).map { NodeRefusal(code, $0) }
                },
                keyRefusal: { [unapplied = files.unappliedShutOuts] identity, key in
                    let (state, isReady): (SharedRegistry, Bool) = loop.published.withLock { ($0.state, $0.isReady) }
                    // A ledger is a copy of the state, which would take a quarter of the time of a small request.
                    if isReady, !state.registry.binds(identity.nodeID, toOtherKeyThan: key.bytes) { return nil }
                    return Ledger(state.registry).refusal(of: key, for: identity)
                        ?? (isReady ? nil : unapplied?.refusal(of: key, for: identity))
                },
                keysVersion: {
                    let (state, isReady): (SharedRegistry, Bool) = loop.published.withLock { ($0.state, $0.isReady) }
                    return isReady ? state.registry.bindingsVersion : nil
                },
                clusterLevel: { loop.published.withLock { $0.registry.featureLevel } })
            let peers = PeerDirectory()
            let generations = GenerationGate(
                own: files.log.isEmpty ? nil : files.generations.own, newest: files.generations.newest,
                follows: files.log.isEmpty)
            let clusters: ClusterGate = Self.clusterGate(files, settings, loop, generations)
            let identities = IdentityGuard(
                host: settings.advertiseAddress, advice: settings.findingAsCopy.logLine,
                hasLeader: { loop.published.withLock { $0.leaderStanding.isLed } })
            let pool = try PeerPool(
                security: security, local: Self.localPeer(settings, generations, clusters, identities),
                group: settings.raftLoop ?? group,
                clientGroup: group,
                settings: settings.transport,
                logger: logger,
                events: { event in
                    switch event {
                    case .up(_, let peer): peers.introduce(peer)
                    case .down(_, let peer?, _) where loop.isRunning:
                        loop.report(.peerUnreachable(peer.identity.nodeID))
                    case .ended(let peer) where loop.isRunning: loop.report(.peerEnded(peer.identity.nodeID))
                    case .down, .ended: break
                    }
                })
            return Server(
                files, settings: settings, security: security, pool: pool, peers: peers, generations: generations,
                clusters: clusters, identities: identities,
                loop: loop, logger: logger)
        } catch {
            throw .network("\(error)")
        }
    }

    private static func localPeer(
        _ settings: ServerSettings, _ generations: GenerationGate, _ clusters: ClusterGate, _ identities: IdentityGuard
    ) -> LocalPeer {
        LocalPeer(
            featureLevel: NodeProtocol.featureLevel, oldestLevel: Registry.baseLevel, rpcAddress: settings.address,
            datacenter: settings.datacenter,
            generations: generations, identities: identities, clusters: clusters)
    }

    /// Starts the log, the RPC listener and the jobs. With an empty log, the server searches for others in the background, and
    /// answers `noLeader` until it has found them. Call this once, and call `stop` after a failure, too.
    public func start(with services: any ServerServices, group: any EventLoopGroup) async throws(StartError) {
        guard let log = self.life.withLock({ $0.log }) else { return }
        self.life.withLock { ($0.callers, $0.datacenters) = (services.callers, services.links?.datacenters) }
        self.life.withLock { $0.peerings = services.links?.peerings }
        self.identities.use { await self.findOriginal($0) }
        let formerAddress: String? = log.recovery.restored.newestConfiguration?.member(self.nodeID)?.address
        var jobs: [any ServerJob] = [CopyWatcher(server: self, formerAddress: formerAddress)]
        if log.isEmpty {
            do throws(StorageError) {
                let bootstrapper: Bootstrapper = try self.makeBootstrapper(log)
                self.life.withLock { ($0.bootstrapper, $0.hasBegunEmpty) = (bootstrapper, true) }
                jobs.append(ClusterSearch(server: self, log: log, bootstrapper: bootstrapper))
            } catch {
                throw StartError(error, directory: self.settings.dataDirectory)
            }
        } else if self.generations.successor == nil {
            if self.generations.own?.index == log.recovery.restored.lastIndex { self.noteRecovery() }
            self.begin(log)
        }
        do throws(TransportError) {
            let listener = try await PeerListener.start(
                address: self.settings.bindAddress, port: self.settings.serverPort, security: self.security,
                local: Self.localPeer(self.settings, self.generations, self.clusters, self.identities),
                handler: ServerPeerHandler(server: self, services: services), links: services.links?.door,
                group: self.settings.clusterLoops ?? group, clientGroup: group, serverGroup: self.settings.raftLoop,
                settings: self.settings.transport, logger: self.logger)
            self.life.withLock { $0.listener = listener }
        } catch {
            throw .network("\(error)")
        }
        for job in self.jobs + jobs {
            self.keep(
                Task {
                    var job: any ServerJob = job
                    await job.run()
                })
        }
    }

    private func keep(_ task: Task<Void, Never>) {
        let isStopping = self.life.withLock { life in
            if !life.isStopping { life.tasks.append(task) }
            return life.isStopping
        }
        if isStopping { task.cancel() }
    }

    func makeBootstrapper(_ log: OpenedLog) throws(StorageError) -> Bootstrapper {
        let me = Member(id: self.nodeID, name: self.settings.nodeName, address: self.settings.address)
        return try Bootstrapper(
            me: me, terms: self.joinTerms, settings: self.settings, log: log, pool: self.pool,
            generations: self.generations,
            thread: self.files, logger: self.logger)
    }

    /// Starts the threads. From now on, this server takes part in the cluster.
    func begin(_ log: OpenedLog) {
        let recovery = log.recovery
        if let index = recovery.restored.quarantinedUntil {
            self.logger.error(
                "log entries that this server had confirmed are missing on its disk: it does not vote until the leader has restored them",
                metadata: ["until": "\(index)"])
        }
        let replica = Replica(
            id: self.nodeID, settings: self.settings.replica, restored: recovery.restored,
            registry: recovery.registry ?? Registry(), seed: .random(in: .min ... .max), now: SystemClock.now())
        self.life.withLock { life in
            guard !life.isStopping else { return }
            life.bootstrapper = nil
            life.log = nil
            let snapshot = recovery.restored.snapshot.map { log.snapshots.path(of: $0) }
            // The replica's thread passes changes to it at once.
            let journal = self.journal.start(from: snapshot, at: recovery.restored.snapshot?.index ?? .zero)
            life.threads = Threads(
                storage: self.storageLoop.start(log),
                snapshots: self.snapshotLoop.start(from: recovery.restored.snapshot),
                replica: self.loop.start(replica, receivers: self.receivers), journal: journal)
        }
    }

    private var receivers: ReplicaLoop.Receivers {
        let storage = self.storageLoop.inbox
        let fatal = self.settings.fatal
        return ReplicaLoop.Receivers(
            persist: { storage.post(.persist($0), always: true) },
            send: { [self] in self.send($0) },
            storage: { [self] in self.pass($0) },
            journal: { [journal] in journal.add($0) },
            leadershipChanged: { [self] in self.forwarded.giveUp(exceptTo: self.leader?.member.id) },
            quarantineLifted: { storage.post(.liftQuarantine, always: true) },
            halt: { fatal("this server stops: \($0)") })
    }

    private func pass(_ directive: ReplicaDirective) {
        let storage = self.storageLoop.inbox
        let snapshots = self.snapshotLoop.inbox
        switch directive {
        case .fetchEntries(let peer, let from, let to, let maxBytes):
            storage.post(.fetch(peer: peer, from: from, to: to, maxBytes: maxBytes), always: true)
        case .readSnapshotChunk(let peer, let meta, let offset, let maxBytes):
            snapshots.post(.readChunk(peer: peer, meta: meta, offset: offset, maxBytes: maxBytes), always: true)
        case .storeSnapshotChunk(let chunk, let from):
            // The chunk is dropped when too many are waiting. The sender repeats it.
            snapshots.post(.storeChunk(chunk, from: from))
        case .installSnapshot(let meta, let from):
            snapshots.post(.install(meta, from: from), always: true)
        case .takeSnapshot(let request):
            let loop = self.loop
            let asked = StorageItem.chain(at: request.index) { chain in
                if let chain {
                    snapshots.post(.write(request, chain: chain), always: true)
                } else {
                    loop.report(.snapshotWritten(nil))
                }
            }
            storage.post(asked, always: true)
        case .compact(let through):
            storage.post(.compact(through: through), always: true)
        case .persist, .send, .answer, .buildAnswer, .refuse, .readable, .readRefused, .sessionRenewed, .administered,
            .journal,
            .publish, .leadership, .trace, .halt:
            break
        }
    }

    /// Creates one batch for each peer, with its messages in order.
    private func send(_ messages: [Message]) {
        var batches: [(to: NodeID, messages: [Message])] = []
        for message in messages {
            if let position = batches.firstIndex(where: { $0.to == message.to }) {
                batches[position].messages.append(message)
            } else {
                batches.append((message.to, [message]))
            }
        }
        for batch in batches {
            guard let address = self.address(of: batch.to), let connection = try? self.pool.connection(to: address)
            else {
                continue
            }
            connection.send(raft: batch.messages)
        }
    }

    // MARK: - Shutdown

    public var isStopping: Bool { self.life.withLock { $0.isStopping } }

    /// Sends the agents with a lease at this server to other servers, while their requests are still served. Returns
    /// when all have gone, or after the time that they need to notice.
    public func dismissAgents() async {
        self.agents.withLock { $0.isDismissing = true }
        let spreadTime: Nanoseconds = self.loop.published.withLock { $0.registry.spreadTime }
        let end = SystemClock.now() + NodeProtocol.leaseInterval(for: spreadTime) + .milliseconds(500)
        while SystemClock.now() < end {
            if self.agents.withLock({ $0.hasDismissedAll }) { break }
            try? await Task.sleep(nanoseconds: 20_000_000)
        }
        // This is time to answer the agents' last requests. In a large cluster, they take longer to go.
        try? await Task.sleep(nanoseconds: 200_000_000 + spreadTime.rawValue / 2)
    }

    /// Stops the threads in an order in which each still accepts the items of the one before. Blocks.
    func endThreads(_ threads: Threads?) {
        guard let threads else { return }
        self.loop.inbox.post(.stop, always: true)
        threads.replica.join(timeout: .seconds(20))
        self.snapshotLoop.inbox.post(.stop, always: true)
        threads.snapshots.join(timeout: .seconds(20))
        self.journal.stop(threads.journal)
        self.storageLoop.inbox.post(.stop, always: true)
        threads.storage.join(timeout: .seconds(20))
    }

    /// Stops everything in order. Acknowledged data are already on disk. Returns when the data directory is unlocked.
    public func stop() async {
        let life = self.life.withLock { life -> Life? in
            if life.isStopping { return nil }
            life.listener?.beginShutdown()
            life.isStopping = true
            let before = life
            life.listener = nil
            life.callers = nil
            (life.datacenters, life.peerings) = (nil, nil)
            life.tasks = []
            life.threads = nil
            life.bootstrapper = nil
            life.log = nil
            life.lastStep = nil
            return before
        }
        guard let life else { return }
        for task in life.tasks { task.cancel() }
        await life.listener?.shutdown()
        self.identities.use(nil)
        for task in life.tasks { await task.value }
        await self.settings.search?.stop()
        let stopping = BlockingThread(name: "serai-stopping")
        let hasLeft = life.hasLeft
        let directory = self.settings.dataDirectory
        let id = self.nodeID
        try? await stopping.run {
            self.endThreads(life.threads)
            life.log?.close()
            if hasLeft { try RecoveryStep(in: directory).putLogAside(of: id) } else { life.lastStep?() }
        }
        stopping.close()
        self.pool.shutdown()
        self.files.close()
        self.watches.publish([], at: self.loop.published.withLock { $0.registry.appliedIndex }, everything: true)
    }
}
