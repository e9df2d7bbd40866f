import AccessPolicy
import AgentLink
import ClusterAPI
import Units
import Views

/// One client agent through all its processes, as its clients see it. This class checks the invariants of level 3.
final class ObservedAgent {
    private static let second: UInt64 = SwarmOptions.second
    /// A server that stood still or was deposed may take its state for current for this long.
    private static let ageAllowance: UInt64 = 4 * second
    /// The longest time from a commit until the other servers and their agents hear of it.
    private static let transitTime: UInt64 = second / 4
    /// This long after the last fault, an agent must show what was committed at most a second ago.
    private static let settlingTime: UInt64 = 5 * second
    /// A lease, and the time that its end needs to be committed.
    private static let leaseTime: UInt64 = 11 * second
    /// What an agent has learnt this long before it is killed is on its disk.
    private static let savingTime: UInt64 = 3 * second / 2

    let number: Int
    private unowned let fleet: Fleet
    private(set) var process: AgentProcess?
    private var disk: AgentProcess.Disk = .init()
    /// For each subject: the oldest of its versions that fits all answers so far, and since when.
    private var floors: [Subject: [(version: Int, since: UInt64)]] = [:]
    /// The time since which the agent must know a subject without servers.
    private var knownSince: [Subject: UInt64] = [:]
    /// When the last question about each token was sent that a server has answered with its rights.
    private var learnt: [UInt64] = Array(repeating: 0, count: SimulatedTokens.count)
    /// The last of these that the agent must have kept. It may drop an answer that a change has overtaken.
    private var kept: [UInt64] = Array(repeating: 0, count: SimulatedTokens.count)
    /// Renewals of the lease confirm each answer up to this time.
    private var confirmed: [UInt64] = Array(repeating: 0, count: SimulatedTokens.count)
    private var troubledAt: UInt64 = 0
    private var hadServerAt: UInt64 = 0
    /// The servers of the majority that it reaches, when it last had none, and when it has lost one of them.
    private var reachable: Set<Int> = []
    private var strandedAt: UInt64 = 0
    private var lossTimes: [UInt64] = []

    init(_ fleet: Fleet, number: Int) { (self.fleet, self.number) = (fleet, number) }

    var isSettled: Bool { self.fleet.now > self.troubledAt + Self.settlingTime }

    func start(servers: [String], seed: UInt64) {
        guard self.process == nil else { return }
        (self.hadServerAt, self.troubledAt) = (self.fleet.now, self.fleet.now)
        do {
            self.process = try AgentProcess(
                self.fleet, number: self.number, disk: self.disk, servers: servers, seed: seed)
        } catch {
            self.fail("I19", "can't read its files: \(error)")
        }
    }

    func stop(isKilled: Bool) {
        guard let process = self.process else { return }
        process.end(isKilled: isKilled)
        (self.disk, self.process) = (process.disk, nil)
        guard isKilled else { return }
        let saved: UInt64 = self.fleet.now - min(self.fleet.now, Self.savingTime)
        self.floors = self.floors.mapValues { $0.filter { $0.since <= saved } }
        // Changes of the catalog are saved less often.
        self.floors[.service] = nil
        self.knownSince = self.knownSince.filter { $0.value <= saved }
    }

    func noteAnswer(_ token: Int, asked: UInt64) { self.learnt[token] = max(self.learnt[token], asked) }

    /// A renewal confirms an answer for a 48th of `longest_extension` at most: half an hour of a day.
    func noteRenewal() {
        let longest: UInt64 = AgentProcess.access.longestExtension.rawValue / 48
        self.confirmed = self.learnt.map { min(self.fleet.now, $0 + longest) }
    }

    /// The agent may have had a server for less than the time between two looks.
    func hasLostServer() { self.hadServerAt = self.fleet.now }

    /// The agent has found another history. It need not know anything of the old one.
    func beginsAnew() { self.knownSince = [:] }

    private func fail(_ invariant: String, _ text: String) {
        self.fleet.fail(invariant, "agent \(self.number) \(text)")
    }

    /// Called often.
    /// - Parameter isTroubled: true if any fault concerns the servers or this agent now.
    func look(reachable: Set<Int>, isTroubled: Bool) {
        let now: UInt64 = self.fleet.now
        if isTroubled || self.process == nil { self.troubledAt = now }
        if self.process?.link.server != nil { self.hadServerAt = now }
        if reachable.isEmpty || self.process == nil { self.strandedAt = now }
        if !self.reachable.isSubset(of: reachable) { self.lossTimes.append(now) }
        self.reachable = reachable
        self.process?.look()
    }

    /// I32: the leader has marked this agent as dead. One lease is enough for one change of the server, and not for two.
    func hasExpired() {
        let since: UInt64 = self.fleet.now - min(self.fleet.now, Self.leaseTime)
        guard self.strandedAt < since, self.lossTimes.filter({ $0 >= since }).count <= 1 else { return }
        self.fail(
            "I32", "is marked as dead, although it reaches the servers \(self.reachable.sorted()) of the majority")
    }

    // MARK: - Answers

    func ask(about subject: Subject) {
        guard let process = self.process else { return }
        if case .token(let token) = subject { return self.use(token, at: process) }
        guard let topic = subject.topic else { return }
        guard case .found(let found) = process.view(of: topic) else { return self.hasNoAnswer(about: subject) }
        let (now, value): (UInt64, UInt32) = (self.fleet.now, found.view.reading { subject.value(in: $0) })
        let age: UInt64 = found.view.lastContact.rawValue
        let isDoubtful: Bool = self.fleet.wasDisturbed(around: now - min(now, age), within: Self.ageAllowance)
        let allowance: UInt64 = isDoubtful ? Self.ageAllowance : Self.transitTime
        if !self.fleet.state.had(value, subject, since: now - min(now, age + allowance)) {
            self.fail("I30", "shows \(value) for \(subject), which is older than \(found.view.lastContact)")
        }
        if found.view.knownLeader, now > self.fleet.hadLeaderAt + Self.settlingTime + Self.ageAllowance {
            self.fail("I30", "knows a leader, and there has been none since \(self.fleet.hadLeaderAt / 1_000_000) ms")
        }
        self.knownSince[subject] = self.knownSince[subject] ?? now
        self.judge(value, of: subject, from: self.floor(of: subject), isSettled: self.isSettled)
    }

    private func use(_ token: Int, at process: AgentProcess) {
        let subject: Subject = .token(token)
        let (floor, wasSettled): (Int, Bool) = (self.floor(of: subject), self.isSettled)
        var isAnswered: Bool = false
        process.use(token) { result, hasWaited in
            let now: UInt64 = self.fleet.now
            if case .failure(.unreachable) = result { return }
            isAnswered = true
            let value: UInt32 = SimulatedTokens.standing(try? result.get()) == .allowed ? 1 : 0
            let told: UInt64 = max(self.learnt[token], self.confirmed[token])
            if value == 1, now > told + AgentProcess.access.longestExtension.rawValue {
                self.fail("I29", "uses what it learnt of \(subject) \((now - told) / 1_000_000) ms ago")
            }
            if !hasWaited, self.isSettled, now > self.changedAt(token) + Self.second,
                self.knownSince[subject] ?? 0 <= self.changedAt(token), case .success = result
            {
                self.knownSince[subject] = now
            }
            if !hasWaited, case .success = result { self.kept[token] = self.learnt[token] }
            self.judge(value, of: subject, from: floor, isSettled: wasSettled && self.isSettled && !hasWaited)
        }
        // The time on the disk is renewed only now and then.
        let end: UInt64 = self.kept[token] + AgentProcess.access.longestExtension.rawValue - 5 * Self.second
        if !isAnswered, self.fleet.now < end, self.knownSince[subject] ?? 0 > self.changedAt(token) {
            self.hasNoAnswer(about: subject)
        }
    }

    private func changedAt(_ token: Int) -> UInt64 {
        max(self.fleet.state.tokenChanges[token], self.fleet.state.beganAt)
    }
    private func floor(of subject: Subject) -> Int { self.floors[subject]?.last?.version ?? 0 }

    /// I34: without servers, an agent answers at once with what it knew.
    private func hasNoAnswer(about subject: Subject) {
        guard self.knownSince[subject] != nil, self.process?.link.server == nil,
            self.fleet.now > self.hadServerAt + 3 * Self.second + Self.second / 4
        else { return }
        self.fail("I34", "has no servers, and does not answer at once about \(subject), which it knew")
    }

    /// - Parameter floor: the oldest version that the answers before this request allow.
    private func judge(_ value: UInt32, of subject: Subject, from floor: Int, isSettled: Bool) {
        self.fleet.countAnswer()
        if isSettled, !self.fleet.state.had(value, subject, since: self.fleet.now - Self.second) {
            self.fail("I31", "shows \(value) for \(subject), although the last fault has ended 5 s ago")
        }
        // A token has the same value again and again. The answer of a settled agent can't be from an old version.
        let since: UInt64 = isSettled ? self.fleet.now - Self.second : 0
        let versions: ArraySlice<CommittedState.Version> = self.fleet.state.versions(of: subject)[floor...]
        guard let version = versions.firstIndex(where: { $0.value == value && $0.until >= since }) else {
            // An old denial is safe.
            if subject.topic != nil || value == 1 { self.fail("I33", "goes back to \(value) for \(subject)") }
            return
        }
        if version > self.floor(of: subject) { self.floors[subject, default: []].append((version, self.fleet.now)) }
    }

    /// I31: at the end of a run, the agent has every topic, and the catalog has the agent.
    func checkEnd() {
        for subject in Subject.all {
            guard let topic = subject.topic else { continue }
            if case .found? = self.process?.view(of: topic) { continue }
            self.fail("I31", "has no view of \(subject) at the end")
        }
        if self.fleet.isAlive(self.number) != true { self.fail("I32", "is not alive in the catalog at the end") }
    }
}
