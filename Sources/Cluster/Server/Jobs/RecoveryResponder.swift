import Certificates
import ClusterAPI
import Logging
import NodeParts
import Protocol
import Raft
import RaftRecovery
import Synchronization
import Transport
import Units

/// Answers the requests that `raft recover`, `rejoin` and `take-over` put into the data directory. Once a minute, it also makes sure
/// that the cluster's key is on the disk.
struct RecoveryResponder: RepeatedJob {
    let server: Server
    /// The last situation that the operator was shown. A request must name its number.
    var ticket: (number: UInt64, until: Instant, shown: Situation) = (0, .start, Situation(own: nil))
    var seconds: Int = 0

    mutating func work() async {
        self.seconds += 1
        if self.seconds.isMultiple(of: 60) { await self.server.watchKey() }
        let directory: String = self.server.settings.dataDirectory
        let taken = try? await self.server.files.run { RequestFile.take(in: directory).map { ($0, $0.request) } }
        guard let (file, request) = taken else { return }
        var answer: OperatorAnswer? = .failed("the server has restarted, or has waited too long: try again")
        switch request {
        case .look where self.server.identities.refusal != nil:
            answer = .failed(
                "nothing was changed: this server is a copy of one that runs. serai doctor says what to do")
        case .look where self.server.conflict != nil:
            answer = .failed(
                "nothing was changed: this server's log differs from the leader's. Stop the server, and try again")
        case .look
        where self.server.generations.successor == nil && self.server.loop.published.withLock { $0.halted != nil }:
            answer = .failed("nothing was changed: " + TransportSecurity.adviceAfterNewKey(for: .server))
        case .look:
            let situation: Situation = await self.situation()
            self.ticket = (.random(in: 1 ... .max), SystemClock.now() + .seconds(60), situation)
            answer = .situation(situation, ticket: self.ticket.number)
        case .recover(self.ticket.number, let invited) where SystemClock.now() < self.ticket.until:
            answer = await self.recover(inviting: invited.map { NodeID($0) }, after: self.ticket.shown, answering: file)
        case .rejoin(self.ticket.number) where self.server.generations.successor != nil:
            if let failure = await self.server.secureFiles() {
                answer = .failed("\(failure): nothing was changed")
            } else if self.server.rejoin(answering: file) {
                answer = nil
            }
        case .takeOver(self.ticket.number, let isConfirmed) where SystemClock.now() < self.ticket.until:
            do { answer = try await self.server.takeOver(isConfirmed: isConfirmed) } catch {
                answer = .failed("\(error)")
            }
        case .recover, .rejoin, .takeOver: break
        case nil: answer = .failed("the server does not know this request: use the program of its version")
        }
        if let answer { try? await self.server.files.run { file.give(answer) } }
        guard case .takeOver(_, isConfirmed: true) = request, self.server.generations.successor != nil else { return }
        do { try await self.server.obeyOwnTakeOver() } catch { self.server.note(error, ofJob: "RecoveryResponder") }
    }

    /// If all peers of a removed server were replaced, only `retry_join` leads to the cluster.
    private func surveyAll() async -> Survey {
        let members: [String] = self.server.currentConfiguration.allMembers.map(\.address)
        async let near: Survey = self.server.surveyOthers()
        let further: Set<String> = Set(await self.server.places([])).subtracting(members)
        let far: Survey = await Survey(of: Array(further), through: self.server.pool)
        PeerSearch(self.server).close(further)
        var survey: Survey = await near
        let known: [UInt64] = survey.servers.map(\.id)
        survey.servers += far.servers.filter { $0.leader != 0 && !known.contains($0.id) }
        survey.isRemoved = survey.isRemoved || far.isRemoved
        return survey
    }

    private func situation() async -> Situation {
        let survey = self.server.isRunning ? await self.surveyAll() : Survey()
        if let successor = self.server.generations.successor { return Situation(own: nil, successor: "\(successor)") }
        let status = await self.server.statusHere()
        if status.configuration.voters.isEmpty { return Situation(own: nil) }
        let own = Survivor(
            status, id: self.server.nodeID, place: self.server.settings.dataDirectory, cluster: self.server.clusterID)
        return Situation(own: own, survey: survey)
    }

    /// Nil if the answer follows.
    private func recover(inviting invited: [NodeID], after shown: Situation, answering file: RequestFile) async
        -> OperatorAnswer?
    {
        let began: Instant = SystemClock.now()
        self.server.storageLoop.isSparing.store(true, ordering: .relaxed)
        defer {
            self.server.storageLoop.isSparing.store(
                self.server.life.withLock { $0.lastStep != nil }, ordering: .relaxed)
        }
        if let failure = await self.server.secureState() { return .failed("\(failure): nothing was changed") }
        // A large state takes minutes to write.
        let survey: Survey =
            SystemClock.now().since(began) > .seconds(3) ? await self.server.surveyOthers() : shown.survey
        guard self.server.leader == nil, self.server.generations.successor == nil,
            survey.servers.allSatisfy({ $0.leader == 0 && shown.survey.servers.map(\.id).contains($0.id) }),
            survey.refusing.allSatisfy(shown.survey.refusing.contains)
        else {
            return .failed("other servers have come back meanwhile: nothing was changed")
        }
        let isTaken = self.server.restart {
            [
                settings = self.server.settings, logger = self.server.logger, loop = self.server.loop,
                credentials = self.server.security.credentials
            ] in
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
