import APIModel
import ClusterAPI
import LocalAgent
import Protocol
import Registry
import Units

/// An agent in virtual time, with a disk and a catalog that others also change. Disks fail, answers are lost, servers don't answer,
/// the agent crashes, and another machine gets its name.
struct AgentWorld {
    /// How much has happened. A run in which nothing happens proves nothing.
    struct Counts {
        var acknowledged = 0
        var restarts = 0
        var lostAnswers = 0
        var takenNames = 0
        var rowsOfOthers = 0
        var lateWrites = 0
    }

    /// An open request of the agent.
    enum Question {
        case store([StoredChange])
        case read
        case propose(LogCommand)
        case report
        /// A write of an earlier process. A server has accepted it, but could not replicate it yet.
        case lateWrite(LogCommand)
    }

    /// The ports that a service may have, nil for "not registered". Each has the token of its request. The first one was confirmed.
    typealias History = [(token: UInt64, port: UInt32?)]

    var random: SplitMix64
    var core: AgentCore
    var now = Instant(nanoseconds: 1_000_000_000_000)
    var disk: [StoredRow] = []
    var registry = Registry()
    var questions: [(due: Instant, question: Question)] = []
    var counts = Counts()
    var problems: [String] = []

    var lastToken: UInt64 = 0
    var histories: [String: History] = [:]
    var requests: [UInt64: (id: String, asked: Instant, isRepeat: Bool)] = [:]
    /// For each service, when the last confirmed change was requested.
    var confirmed: [String: Instant] = [:]

    var isAway = false
    var hasFaults = true
    var awaySince = Instant.start
    /// The time of the catalog's last answer, and of the last change by somebody else.
    var answeredAt = Instant.start
    var meddledAt = Instant.start
    /// The services that others have registered for this node.
    var external: Set<String> = []

    init(seed: UInt64) {
        self.random = SplitMix64(seed: seed)
        self.core = AgentWorld.newCore(seed)
        self.start()
    }

    private static func newCore(_ seed: UInt64) -> AgentCore {
        AgentCore(
            settings: LocalAgentSettings(
                nodeName: "n1", nodeUUID: testNodeUUID, datacenter: "dc1", address: "10.0.0.1", seed: seed,
                wallClock: { 0 }))
    }

    private var wallTime: UInt64 { self.now.rawValue + 1_700_000_000_000_000_000 }

    private mutating func start() {
        self.lastToken += 1
        self.obey(self.core.start(self.disk, token: self.lastToken, wallTime: self.wallTime, at: self.now))
    }

    // MARK: - Time

    /// Runs everything that is due in this time.
    mutating func pass(_ time: Nanoseconds) {
        let end = self.now + time
        for step in 0... {
            if step == 100_000 { return self.problems.append("the agent never rests") }
            let deadline = self.core.nextDeadline ?? end
            let answer = self.questions.indices.min { self.questions[$0].due < self.questions[$1].due }
            if let answer, self.questions[answer].due <= min(deadline, end) {
                self.now = max(self.now, self.questions[answer].due)
                self.answer(self.questions.remove(at: answer).question)
            } else if deadline <= end {
                self.now = max(self.now, deadline)
                let isInCatalog = self.isAway || self.owner == testNodeUUID
                self.obey(self.core.tick(isInCatalog: isInCatalog, at: self.now))
            } else {
                break
            }
        }
        self.now = end
    }

    mutating func chance(_ percent: Int) -> Bool { Int.random(in: 0..<100, using: &self.random) < percent }

    // MARK: - The shell

    private mutating func obey(_ directives: [AgentDirective]) {
        for directive in directives {
            let delay = Nanoseconds.milliseconds(UInt64.random(in: 0...30, using: &self.random))
            switch directive {
            case .store(let changes): self.ask(.store(changes), after: delay)
            case .renew(let id, let renewal):
                guard let place = self.disk.firstIndex(where: { $0.kind == .checkState && $0.id == id }) else {
                    return self.problems.append("\(id) is renewed without a stored report")
                }
                self.disk[place].renewal = renewal
            case .readCatalog: self.ask(.read, after: delay)
            case .propose(let command, _):
                // The servers may have no leader for a while.
                let isSlow = self.hasFaults && self.chance(10)
                self.ask(.propose(command), after: isSlow ? Nanoseconds(delay.rawValue * 100) : delay)
            case .report: self.ask(.report, after: delay)
            case .answer(let token, let error): self.answered(token, error)
            case .startCheck, .stopCheck, .publish, .trace: break
            }
        }
    }

    private mutating func ask(_ question: Question, after delay: Nanoseconds) {
        // An unreachable server answers only after a timeout.
        let isLocal = if case .store = question { true } else { false }
        let wait = self.isAway && !isLocal ? Nanoseconds.seconds(1) : delay
        self.questions.append((self.now + wait, question))
    }

    private mutating func answer(_ question: Question) {
        switch question {
        case .store(let changes):
            if self.hasFaults, self.chance(3) {
                self.obey(self.core.stored(failure: "no space left", at: self.now))
            } else {
                self.write(changes)
                self.obey(self.core.stored(at: self.now))
            }
        case .read:
            if self.isAway || self.hasFaults && self.chance(3) {
                self.obey(self.core.catalogNotRead("no leader", at: self.now))
            } else {
                self.answeredAt = self.now
                self.obey(self.core.catalogRead(CatalogNode("n1", in: self.registry), at: self.now))
            }
        case .propose(let command): self.obey(self.core.proposed(self.propose(command), at: self.now))
        case .report:
            self.obey(self.core.reported(.failure(.refused(.invalid, "unknown request")), at: self.now))
        case .lateWrite(let command):
            guard self.owner == testNodeUUID else { return }
            self.counts.lateWrites += 1
            self.meddledAt = self.now
            self.apply(command)
        }
    }

    private mutating func write(_ changes: [StoredChange]) {
        for change in changes {
            switch change {
            case .put(let row):
                self.disk.removeAll { $0.kind == row.kind && $0.id == row.id }
                self.disk.append(row)
            case .remove(let kind, let id): self.disk.removeAll { $0.kind == kind && $0.id == id }
            }
        }
    }

    // MARK: - The servers

    /// The id of the node with this agent's name in the catalog.
    var owner: String? { CatalogNode("n1", in: self.registry)?.node.id }

    private mutating func propose(_ command: LogCommand) -> Result<LogResult, ClusterError> {
        if self.isAway { return .failure(.noLeader) }
        if self.hasFaults, self.chance(3) { return .failure(.overloaded(leaderOnly: true)) }
        if command.onlyRemoves, let owner = self.owner, owner != testNodeUUID {
            self.answeredAt = self.now
            return .failure(.refused(.denied, "an agent may write only its own node's registrations"))
        }
        let result = self.apply(command)
        if self.owner == testNodeUUID { self.judge(alive: true) }
        if self.hasFaults, self.chance(5) {
            self.counts.lostAnswers += 1
            return .failure(.outcomeUnknown("the connection broke"))
        }
        self.answeredAt = self.now
        return .success(result)
    }

    @discardableResult
    mutating func apply(_ command: LogCommand) -> LogResult {
        var envelope = LogEnvelope()
        envelope.format = 1
        envelope.command = command
        do {
            return try self.registry.apply(envelope, at: self.registry.appliedIndex.next, term: Term(1)).result
        } catch {
            self.problems.append("\(error)")
            return LogResult()
        }
    }

    /// Sets the check with which the leader shows whether the node's agent is alive.
    mutating func judge(alive: Bool) {
        guard let node = CatalogNode("n1", in: self.registry) else { return }
        let status = alive ? "passing" : "critical"
        if node.checks.contains(where: { $0.id == "serfHealth" && $0.status == status }) { return }
        self.apply(
            registration {
                var check = LogCheck()
                (check.node, check.id, check.name, check.status) = ("n1", "serfHealth", "Serf Health Status", status)
                $0.checks = [check]
            })
    }

    // MARK: - Requests

    mutating func request(_ id: String, port: UInt32?) {
        self.lastToken += 1
        let token = self.lastToken
        let history = self.histories[id, default: [(0, nil)]]
        self.requests[token] = (id, self.now, history.contains { $0.port == port })
        self.histories[id] = history + [(token, port)]
        let definition = port.map { port in
            service(id) {
                $0.port = port
                $0.checks = [ttlCheck()]
            }
        }
        let request = definition.map { AgentRequest.putService($0, replacesChecks: true, configured: false) }
        self.obey(self.core.request(request ?? .removeService(id), token: token, at: self.now))
    }

    mutating func report(_ id: String, _ status: String) {
        self.lastToken += 1
        self.obey(
            self.core.updateCheck(
                "service:\(id)", status: status, output: "", token: self.lastToken, wallTime: self.wallTime,
                at: self.now))
    }

    private mutating func answered(_ token: UInt64, _ error: LocalAgentError?) {
        guard let (id, asked, isRepeat) = self.requests.removeValue(forKey: token),
            let position = self.histories[id]?.firstIndex(where: { $0.token == token })
        else { return }
        switch error {
        case .unknownService, .overloaded: self.histories[id]?.remove(at: position)
        case .failed(let text) where text.hasPrefix("writing the agent's local state"):
            self.histories[id]?.remove(at: position)
        // A registration that the catalog refuses remains at the agent.
        case nil, .failed: self.histories[id]?.removeFirst(position)
        case .invalid, .denied, .unknownCheck, .notTTL, .serviceOfCheckMissing, .unknownMember:
            self.problems.append("request \(token) was refused: \(error.map { "\($0)" } ?? "")")
        }
        if error == nil { self.acknowledged(id, asked: asked, isRepeat: isRepeat) }
    }

    /// The catalog must have the confirmed change, unless no server has answered for a while.
    private mutating func acknowledged(_ id: String, asked: Instant, isRepeat: Bool) {
        self.counts.acknowledged += 1
        guard let history = self.histories[id], history.count == 1, let port = history.first.map({ $0.port }),
            self.now.since(self.answeredAt) < .seconds(5), asked > self.meddledAt
        else { return }
        // A repeated registration writes nothing. Only the next full sync finds changes by others.
        if isRepeat, self.confirmed[id].map({ $0 <= self.meddledAt }) ?? true { return }
        self.confirmed[id] = asked
        let found = CatalogNode("n1", in: self.registry).flatMap { $0.node.id == testNodeUUID ? $0 : nil }
        let shown = found?.services.first { $0.id == id }?.port
        if shown != port {
            self.problems.append("\(id): acknowledged with \(port ?? 0), and the catalog has \(shown ?? 0)")
        }
    }

    /// The agent crashes and starts again. A write to the disk has either happened, or never will. A server may still carry out a
    /// write to the catalog up to ten seconds later.
    mutating func restart() {
        self.counts.restarts += 1
        let questions = self.questions
        self.questions = []
        for (due, question) in questions {
            switch question {
            case .store(let changes): if self.chance(50) { self.write(changes) }
            case .propose(let command) where self.chance(50): _ = self.propose(command)
            case .propose(let command) where self.chance(50):
                let delay = Nanoseconds.milliseconds(UInt64.random(in: 0...10_000, using: &self.random))
                self.questions.append((self.now + delay, .lateWrite(command)))
            case .lateWrite: self.questions.append((due, question))
            case .propose, .read, .report: break
            }
        }
        self.requests = [:]
        self.core = AgentWorld.newCore(UInt64.random(in: 0 ... .max, using: &self.random))
        self.start()
        let ports = Dictionary(uniqueKeysWithValues: self.core.state.services.map { ($0.id, $0.port) })
        for (id, history) in self.histories {
            let port = ports[id]
            if !history.contains(where: { $0.port == port }) {
                self.problems.append("after a restart \(id) has port \(port ?? 0), and not one of \(history)")
            }
            self.histories[id] = [(0, port)]
        }
    }
}

extension LogCommand {
    fileprivate var onlyRemoves: Bool {
        switch self.kind {
        case .deregister: true
        case .batch(let batch): batch.commands.allSatisfy(\.onlyRemoves)
        default: false
        }
    }
}
