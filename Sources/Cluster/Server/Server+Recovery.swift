import Certificates
import ClusterAPI
import Diagnosis
import Logging
import NodeParts
import Protocol
import Raft
import RaftRecovery
import Registry
import Storage
import Synchronization
import Transport
import Units

// A running server's part in `raft recover`: it answers the command, and stops serving when it is from before a recovery.
// Whatever replaces the log is done between a stop and a new start in the same process. So nothing in memory outlives its history.
extension Server {
    var generationFiles: GenerationFiles { GenerationFiles(in: self.settings.dataDirectory) }

    /// Stops this server, runs `step` while the log is closed, and starts a new one.
    /// - Returns: false if the server stops already.
    @discardableResult
    func restart(after step: @escaping @Sendable () -> Void) -> Bool {
        let isTaken = self.life.withLock { life in
            guard !life.isStopping, !life.hasLeft, life.lastStep == nil else { return false }
            life.lastStep = step
            return true
        }
        if isTaken { self.settings.restart() }
        return isTaken
    }

    /// Puts the log aside, and joins as a new server.
    @discardableResult
    func rejoin(answering file: RequestFile? = nil) -> Bool {
        self.restart { [settings, nodeID, logger] in
            do throws(StorageError) {
                let path = try RecoveryStep(in: settings.dataDirectory).putLogAside(of: nodeID)
                logger.notice("this server joins again with an empty log", metadata: ["old_log": "\(path)"])
                file?.give(.putAside(path: path))
            } catch {
                file?.give(.failed("\(error)"))
                if file == nil { settings.fatal("the old log can't be moved aside: \(error)") }
            }
        }
    }

    // MARK: - Generations

    /// Stores each newer generation that this server hears of, and obeys it. Runs until cancelled.
    func followGenerations(stored: Generation?) async {
        let news = AsyncStream.makeStream(of: Void.self, bufferingPolicy: .bufferingNewest(1))
        self.generations.observe { news.continuation.yield() }
        news.continuation.yield()
        var stored = stored
        for await _ in news.stream {
            let successor = self.generations.successor
            if let successor { self.halt(for: successor) }
            if let newest = self.generations.newest, newest != stored {
                stored = await self.store(newest) ? newest : stored
            }
            guard let successor else { continue }
            if successor.invites(self.nodeID), stored == successor, await self.secureFiles() == nil, self.rejoin() {
                return
            }
            if successor.survivor.id == self.nodeID {
                self.logger.error(
                    """
                    this server is from before its own recovery, and serves nothing any more. If you have gone back from that \
                    recovery, stop all nodes, remove DATA/generation on each, and start them
                    """)
                continue
            }
            self.logger.error(
                """
                this server is from before \(successor), and serves nothing any more. To join as a new server, run: \
                \(Shell.line("serai operator raft rejoin -data-dir \(path: self.settings.dataDirectory)"))
                """)
        }
    }

    private func store(_ newest: Generation) async -> Bool {
        do {
            try await self.files.run { try self.generationFiles.write(newest, to: .newest) }
            return true
        } catch {
            self.logger.error("a restart will forget \(newest)", metadata: ["reason": "\(error)"])
            return false
        }
    }

    private func halt(for successor: Generation) { self.halt("this server is from before \(successor)") }

    /// Stops serving for good. The threads of the storage go on, so the data directory stays locked.
    func halt(_ reason: String) {
        self.loop.halt(reason)
        self.watches.publish([], at: self.loop.published.withLock { $0.registry.appliedIndex }, everything: true)
        for address in self.pool.addresses { self.pool.close(address) }
    }

    /// Fixes the generation of a log that is about to get its first entries.
    /// - Returns: false if the log must not be started.
    func settleGeneration(of log: OpenedLog) async throws -> Bool {
        if let own = self.generations.settle(isFounder: !log.isEmpty) {
            try await self.files.run { try self.generationFiles.write(own, to: .log) }
            self.noteRecovery()
        } else {
            try await self.files.run { try self.generationFiles.remove(.log) }
        }
        guard let successor = self.generations.successor else { return true }
        self.life.withLock { $0.founding = nil }
        self.halt(for: successor)
        self.restart {}
        return false
    }

    /// Clients of this server may still have indexes of writes that a recovery has lost.
    func noteRecovery() { self.restores.withLock { $0.last = NewHistory(noticed: self.surroundings.now()) } }

    /// For `serai doctor`: this server if it is from before a recovery, or those that the leader has last found.
    public var recoveryRemarks: Remarks {
        let returned = self.life.withLock { $0.returned }
        let names = self.generations.successor != nil ? [self.identity.nodeName] : returned.map(\.name)
        guard let newest = self.generations.newest, !names.isEmpty else { return Remarks(findings: [], notes: []) }
        let key = " If the cluster's key was replaced since, first give it a new join token, and restart it."
        let finding = Finding(
            "server-outdated", .warning, subjects: names,
            summary: "The cluster refuses \(Words.list(names)), whose log is from before \(newest).",
            remedy:
                "The command makes such a server join as a new one. Correct the path if its data_dir is another. "
                + "With version 0.3.0 or older, upgrade it first."
                + (self.authority.secret.hasOlderKeys ? key : ""),
            command: Words.command(
                Words.rejoin(in: self.settings.dataDirectory), on: returned.map { Words.host(of: $0.address) }))
        return Remarks(findings: [finding], notes: [])
    }

    /// How long after a recovery the leader looks for the lost servers.
    private static let lookingTime = Nanoseconds.seconds(30 * 24 * 3600)

    /// A lost server usually calls the survivor, and learns of the recovery so. One that was recovered itself calls nobody, so the
    /// leader calls them all. Runs until cancelled.
    func callFormerServers() async {
        // A clock that was behind at the recovery must not end the search when it is set right.
        var (end, hasMadeIt): (Instant, Bool) = (.start, self.generations.own?.survivor.id == self.nodeID)
        while (try? await Task.sleep(nanoseconds: 5_000_000_000)) != nil {
            var returned: [Member] = []
            defer { self.life.withLock { $0.returned = returned } }
            guard let own = self.generations.own else { continue }
            let (wall, last): (UInt64, UInt64) = (SystemClock.wallTime(), own.time &+ Self.lookingTime.rawValue)
            if wall < last { end = max(end, SystemClock.now() + min(Nanoseconds(last - wall), Self.lookingTime)) }
            if exchange(&hasMadeIt, with: false), self.currentConfiguration.allMembers.count == 1 {
                end = SystemClock.now() + Self.lookingTime
            }
            guard self.isLeader, SystemClock.now() < end else { continue }
            let members = self.currentConfiguration.allMembers
            let former = own.former.filter { old in !members.contains { $0.address == old.address } }
            let survey = await Survey(of: former.map(\.address), through: self.pool)
            PeerSearch(self).close(Set(former.map(\.address)))
            returned = survey.outdated.compactMap { address in former.first { $0.address == address } }
        }
    }

    // MARK: - The command

    /// Runs until cancelled.
    func serveRecoveryRequests() async {
        let directory = self.settings.dataDirectory
        var ticket: (number: UInt64, until: Instant, shown: Situation) = (0, .start, Situation(own: nil))
        var seconds: Int = 0
        while (try? await EverySecond.shared.next()) != nil {
            seconds += 1
            if seconds.isMultiple(of: 60) { await self.watchKey() }
            let taken = try? await self.files.run { RequestFile.take(in: directory).map { ($0, $0.request) } }
            guard let (file, request) = taken else { continue }
            var answer: OperatorAnswer? = .failed("the server has restarted, or has waited too long: try again")
            switch request {
            case .look where self.generations.successor == nil && self.loop.published.withLock { $0.halted != nil }:
                answer = .failed("nothing was changed: " + TransportSecurity.adviceAfterNewKey(for: .server))
            case .look:
                let situation = await self.situation()
                ticket = (.random(in: 1 ... .max), SystemClock.now() + .seconds(60), situation)
                answer = .situation(situation, ticket: ticket.number)
            case .recover(ticket.number, let invited) where SystemClock.now() < ticket.until:
                answer = await self.recover(
                    inviting: invited.map { NodeID($0) }, after: ticket.shown, answering: file)
            case .rejoin(ticket.number) where self.generations.successor != nil:
                if let failure = await self.secureFiles() {
                    answer = .failed("\(failure): nothing was changed")
                } else if self.rejoin(answering: file) {
                    answer = nil
                }
            case .recover, .rejoin: break
            case nil: answer = .failed("the server does not know this request: use the program of its version")
            }
            if let answer { try? await self.files.run { file.give(answer) } }
        }
    }

    private func situation() async -> Situation {
        let survey = self.isRunning ? await self.surveyOthers() : Survey()
        if let successor = self.generations.successor { return Situation(own: nil, successor: "\(successor)") }
        let status = await self.statusHere()
        if status.configuration.voters.isEmpty { return Situation(own: nil) }
        let own = Survivor(status, id: self.nodeID, place: self.settings.dataDirectory, cluster: self.clusterID)
        return Situation(own: own, survey: survey)
    }

    func surveyOthers() async -> Survey {
        let others = self.currentConfiguration.allMembers.filter { $0.id != self.nodeID }
        return await Survey(of: others.map(\.address), through: self.pool)
    }

    /// Nil if the answer follows.
    private func recover(inviting invited: [NodeID], after shown: Situation, answering file: RequestFile) async
        -> OperatorAnswer?
    {
        let began: Instant = SystemClock.now()
        self.storageLoop.isSparing.store(true, ordering: .relaxed)
        defer { self.storageLoop.isSparing.store(self.life.withLock { $0.lastStep != nil }, ordering: .relaxed) }
        if let failure = await self.secureState() { return .failed("\(failure): nothing was changed") }
        // A large state takes minutes to write.
        let survey: Survey = SystemClock.now().since(began) > .seconds(3) ? await self.surveyOthers() : shown.survey
        guard self.leader == nil, self.generations.successor == nil,
            survey.servers.allSatisfy({ $0.leader == 0 && shown.survey.servers.map(\.id).contains($0.id) }),
            survey.refusing.allSatisfy(shown.survey.refusing.contains)
        else {
            return .failed("other servers have come back meanwhile: nothing was changed")
        }
        let isTaken = self.restart { [settings, logger, loop, credentials = self.security.credentials] in
            do {
                let step = RecoveryStep(in: settings.dataDirectory)
                let (kept, copy): (LogIndex, String) = try step.run(
                    as: credentials, inviting: invited, now: SystemClock.wallTime(),
                    from: loop.lastState.withLock { $0.take() },
                    keeping: LogIndex(shown.own?.lastIndex ?? 0))
                logger.notice(
                    "recovered: this is the only server now", metadata: ["last_entry": "\(kept)", "old_log": "\(copy)"])
                file.give(.recovered(kept: kept.rawValue, copy: copy))
            } catch {
                logger.error("the recovery has failed", metadata: ["reason": "\(error)"])
                file.give(.failed("\(error)"))
            }
        }
        return isTaken ? nil : .failed("the server is stopping: nothing was changed")
    }
}
