import ClusterAPI
import Logging
import Protocol
import Registry
import Synchronization
import Threads
import Units

/// Makes the scheduled backups. It runs on every server. They agree through `BackupRecord` on who makes the next one.
public final class BackupScheduler: Sendable {
    private struct State {
        var schedule: BackupSchedule?
        var times: BackupTimes
        /// True from a reload with another schedule until the next decision.
        var isChanged = false
        /// The document that `times.record` comes from, in the state with this applied index.
        var document: Document?
        var applied: LogIndex?
        /// True while the document is not that record, but what a restore has brought.
        var isRestored = false
        /// The last backup that was looked for, and whether it is gone with the folder of its server.
        var sought: (name: String, isGone: Bool)?
        var task: Task<Void, Never>?
    }

    let cluster: any ServerAPI
    let clusterID: String
    let source: any BackupSource
    let dataDirectory: String
    let logger: Logger
    private let leads: @Sendable () -> Bool
    let isMember: @Sendable (_ server: String) -> Bool
    private let isOff: Bool
    private let warnings: LogThrottle = .init()
    private let state: Mutex<State>

    /// - Parameters:
    ///   - isOff: true to ignore each schedule. The store of a drill may be that of production.
    ///   - leads: returns whether this server is the leader now.
    public init(
        _ schedule: BackupSchedule?, isOff: Bool = false, cluster: any ServerAPI, clusterID: String,
        source: any BackupSource,
        dataDirectory: String, leads: @escaping @Sendable () -> Bool,
        isMember: @escaping @Sendable (_ server: String) -> Bool, logger: Logger
    ) {
        self.cluster = cluster
        self.clusterID = clusterID
        self.source = source
        self.dataDirectory = dataDirectory
        self.leads = leads
        self.isMember = isMember
        self.logger = logger
        self.isOff = isOff
        self.state = Mutex(State(schedule: isOff ? nil : schedule, times: BackupTimes(at: SystemClock.now())))
    }

    var server: String { self.cluster.identity.nodeName }

    public func start() { self.state.withLock { $0.task = Task { await self.run() } } }

    /// Does not wait for a running attempt, because that may wait for a dead store.
    public func stop() { self.state.withLock { $0.task?.cancel() } }

    /// A running attempt ends with its own schedule.
    public func reload(_ schedule: BackupSchedule?) {
        self.state.withLock { state in
            if self.isOff || schedule == state.schedule { return }
            // The age of a new schedule begins now, not at the start of the process.
            if state.times.record == nil, state.schedule == nil { state.times = BackupTimes(at: SystemClock.now()) }
            (state.schedule, state.isChanged) = (schedule, true)
        }
    }

    public var status: BackupStatus {
        if let view = self.cluster.currentView { self.look(at: view) }
        var status: BackupStatus = self.state.withLock { state in
            let age = state.applied == nil ? nil : state.times.age(at: SystemClock.now())
            return BackupStatus(state.schedule, state.times.record, age: age)
        }
        status.elsewhere = status.elsewhere?.filter { self.isMember($0.server) }
        return status
    }

    // MARK: - The schedule

    private func run() async {
        while !Task.isCancelled {
            var pause = Nanoseconds.seconds(1)
            do {
                if let wait = try await self.step() { pause = min(pause, max(wait, .milliseconds(10))) }
            } catch {
                if !Task.isCancelled, self.warnings.isNew("\(error)") {
                    self.logger.warning("the servers can't agree on the next backup", metadata: ["reason": "\(error)"])
                }
            }
            if pause < .seconds(1) {
                try? await Task.sleep(nanoseconds: pause.rawValue)
            } else {
                try? await EverySecond.shared.next()
            }
        }
    }

    /// - Returns: the time until this server's turn. Nil if it has none.
    private func step() async throws -> Nanoseconds? {
        guard let view = self.cluster.currentView else { return nil }
        self.look(at: view)
        guard view.knownLeader else { return nil }
        if self.state.withLock({ $0.isRestored && $0.times.record != nil }) { try await self.change { $0 } }
        guard let schedule = self.state.withLock({ $0.schedule }) else { return nil }
        defer { self.state.withLock { if $0.schedule == schedule { $0.isChanged = false } } }
        await self.lookForLast(schedule)
        let wait = self.wait(schedule)
        if wait > .zero { return wait }
        try await BackupAttempt(self, schedule).run()
        return .zero
    }

    func wait(_ schedule: BackupSchedule) -> Nanoseconds {
        let (server, leads) = (self.server, self.leads())
        return self.state.withLock { state in
            let isGone: Bool = state.sought?.isGone == true && state.sought?.name == state.times.record?.last?.name
            return state.times.wait(
                for: server, leads: leads, schedule, isChanged: state.isChanged, isLastGone: isGone,
                at: SystemClock.now())
        }
    }

    /// This process has made the backup. An operator may move such files away, so it is never looked for.
    func noteOwn(_ name: String) { self.state.withLock { $0.sought = (name, false) } }

    /// A folder may have ended with its server. Another machine may also have taken the server's name.
    private func lookForLast(_ schedule: BackupSchedule) async {
        guard case .folder = schedule.place, let last = self.state.withLock({ $0.times.record?.last }),
            self.state.withLock({ $0.sought?.name != last.name }),
            last.server == self.server || !self.isMember(last.server)
        else { return }
        // The next attempt reports a folder that can't be read.
        let isGone: Bool = (try? await schedule.place.open().files(beginning: last.name))?.isEmpty == true
        self.state.withLock { $0.sought = (last.name, isGone) }
        guard isGone else { return }
        self.logger.notice(
            "the last backup is gone, so the next one is due now",
            metadata: ["name": "\(last.name)", "server": "\(last.server)"])
    }

    // MARK: - The record

    /// - Returns: the newest known record, and the modify index of its document.
    @discardableResult
    private func look(at view: ReadView) -> (record: BackupRecord?, index: UInt64) {
        let registry = view.registry
        let document = registry.document(Registry.backupsKind, namedExactly: self.clusterID).value
        return self.state.withLock { state in
            // Several tasks look, and one may bring an older state.
            if registry.appliedIndex >= state.applied ?? .zero {
                var record = state.times.record
                let isRestored = registry.restoreIndex > 0 && document?.modifyIndex ?? 0 <= registry.restoreIndex
                if document != state.document || isRestored != state.isRestored {
                    let stored = document.flatMap { BackupRecord($0) }
                    // A record that comes with a backup is older than the last look.
                    if isRestored, record == nil, stored != nil { state.times = BackupTimes(at: SystemClock.now()) }
                    // The backup's cluster may still write its series. A recovery is there at the first look, and keeps it.
                    let isOfOtherServers: Bool = isRestored && record == nil && state.applied != nil
                    record = isRestored ? BackupRecord.afterRestore(stored, known: record) : stored
                    if isOfOtherServers, let series = record?.series {
                        record?.series = [BackupRecord.newSeries()] + series.prefix(15)
                    }
                }
                (state.document, state.applied, state.isRestored) = (document, registry.appliedIndex, isRestored)
                state.times.see(
                    record, at: SystemClock.now(), wall: SystemClock.wallTime(), logTime: registry.newestWallTime,
                    lag: view.lastContact)
            }
            return (state.times.record, state.document?.modifyIndex ?? 0)
        }
    }

    /// Changes the cluster's newest record.
    /// - Parameter body: returns nil to change nothing. It may run several times.
    /// - Returns: what was written.
    @discardableResult
    func change(_ body: (BackupRecord?) -> BackupRecord?) async throws -> BackupRecord? {
        for _ in 0..<8 {
            let (old, index) = self.look(at: try await self.cluster.view(.default, timeout: .seconds(10)))
            guard var new = body(old) else { return nil }
            // Only a new body gives the document a new index.
            new.replaces = index
            switch try await DocumentStore(self.cluster).put(
                new.document(ofCluster: self.clusterID), ifModifiedAt: index)
            {
            case .done:
                self.look(at: try await self.cluster.view(.default, timeout: .seconds(10)))
                return new
            case .refused(let failure): throw BackupError(failure.text)
            case .outdated: continue
            }
        }
        throw BackupError("other servers keep changing the record of the backups")
    }
}
