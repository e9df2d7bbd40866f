import APIModel
import AccessPolicy
import ClusterAPI
import LocalAgent
import Protocol
import RaftInvariants
import Replica
import Units

/// I28: client agents at level 2. Each one runs the product's `AgentCore` and registers services at the simulated cluster.
/// Agents crash and start again, and sometimes they can't reach any server.
/// Unchecked: a world and everything in it use only one thread.
final class Agents: @unchecked Sendable {
    /// Something that happens later. `life` is the agent's process: what belongs to an earlier one is ignored.
    private enum Event {
        case start(agent: Int)
        case misfortune(agent: Int)
        /// A caller changes a service.
        case request(agent: Int)
        /// The core wants to be called.
        case tick(agent: Int, life: Int)
        case stored(agent: Int, life: Int, [StoredChange])
        case reported(agent: Int, life: Int)
        case send(question: Int)
        /// A question arrives at a server.
        case arrives(question: Int, slot: Int, attempt: Int)
        /// The answer arrives at the agent. Nil if there was none in time.
        case answered(question: Int, attempt: Int, Answer?)
    }
    private enum Answer {
        case written(Result<LogResult, ClusterError>)
        case read(CatalogNode?)
        case notRead
    }
    /// A write, or a read of the agent's rows. A write is sent again, with its number, until `deadline`.
    private struct Question {
        var agent: Int
        var life: Int
        var command: LogCommand?
        var number: RequestNumber
        var deadline: UInt64
        var attempt = 0
        var isOver = false
    }

    private unowned let world: World
    private var random: SimulationRandom
    private var agents: [SimulatedAgent] = []
    private var events: [Event] = []
    private var questions: [Question] = []
    private var isStopped = false

    init(world: World) {
        self.world = world
        self.random = SimulationRandom(seed: world.seed, concern: "agents")
    }

    func begin() {
        for agent in 0..<[0, 1, 1, 2][self.random.below(4)] {
            self.agents.append(SimulatedAgent(number: agent))
            self.schedule(.start(agent: agent), after: self.random.within(0...SwarmOptions.second))
            self.schedule(.request(agent: agent), after: SwarmOptions.second)
            self.schedule(.misfortune(agent: agent), after: self.quietTime)
        }
    }

    /// From here on, callers change nothing.
    func stop() { self.isStopped = true }

    /// True if all callers have their answers, and each agent knows that the catalog has its rows.
    var isIdle: Bool { self.agents.allSatisfy { $0.isUp && !$0.hasCallers && $0.core.outOfSync == 0 } }

    /// Called for each committed write that is carried out.
    func committed(_ envelope: LogEnvelope) {
        guard let agent = self.agents.firstIndex(where: { $0.name == envelope.identity }) else { return }
        self.agents[agent].committed(envelope, at: self.world.now)
    }

    /// Compares everything with a server's state at the end of a run.
    func check(_ node: ReplicaNode) {
        guard let registry = node.replica?.registry else { return }
        for agent in self.agents { self.complain(agent.checkEnd(CatalogNode(agent.name, in: registry))) }
    }

    private func complain(_ text: String?) { if let text { self.world.invariants.fail("I28", text) } }

    // MARK: - Events

    private func schedule(_ event: Event, after time: UInt64) {
        self.events.append(event)
        self.world.schedule(.agents(self.events.count - 1), at: self.world.now + time)
    }

    func run(_ number: Int) {
        switch self.events[number] {
        case .start(let agent): self.start(agent)
        case .misfortune(let agent): self.strike(agent)
        case .request(let agent): self.change(agent)
        case .tick(let agent, let life):
            guard self.isAlive(agent, life) else { return }
            self.agents[agent].wakesAt = nil
            self.tell(agent) { $0.tick(isInCatalog: true, at: $1) }
        case .stored(let agent, let life, let changes):
            guard self.isAlive(agent, life) else { return }
            self.agents[agent].write(changes)
            self.tell(agent) { $0.stored(at: $1) }
        case .reported(let agent, let life):
            guard self.isAlive(agent, life) else { return }
            self.tell(agent) { $0.reported(.failure(.refused(.invalid, "unknown request")), at: $1) }
        case .send(let question): self.send(question)
        case .arrives(let question, let slot, let attempt):
            if !self.world.waits(for: slot, .agents(number)) { self.arrive(question, slot, attempt) }
        case .answered(let question, let attempt, let answer): self.settle(question, attempt, answer)
        }
    }

    private func isAlive(_ agent: Int, _ life: Int) -> Bool {
        self.agents[agent].isUp && self.agents[agent].life == life
    }

    // MARK: - The agent's process

    private func tell(_ agent: Int, _ act: (inout AgentCore, Instant) -> [AgentDirective]) {
        let now = Instant(nanoseconds: self.world.now)
        for directive in self.agents[agent].tell({ act(&$0, now) }) { self.obey(directive, agent) }
        guard let deadline = self.agents[agent].core.nextDeadline?.rawValue else { return }
        if let wakesAt = self.agents[agent].wakesAt, wakesAt <= deadline { return }
        self.agents[agent].wakesAt = deadline
        let wait = max(deadline, self.world.now) - self.world.now
        self.schedule(.tick(agent: agent, life: self.agents[agent].life), after: wait)
    }

    private func obey(_ directive: AgentDirective, _ agent: Int) {
        let life = self.agents[agent].life
        switch directive {
        case .store(let changes):
            self.agents[agent].unwritten = changes
            let time = 50_000 + self.random.exponential(mean: 2 * SwarmOptions.millisecond)
            self.schedule(.stored(agent: agent, life: life, changes), after: time)
        case .readCatalog: self.ask(nil, agent)
        case .propose(let command, _): self.ask(command, agent)
        case .report: self.schedule(.reported(agent: agent, life: life), after: SwarmOptions.millisecond)
        case .answer(let token, let error):
            self.world.record(.response, peer: agent, token, error == nil ? 1 : 0, note: "agent")
            self.complain(self.agents[agent].answered(token, error, at: self.world.now))
        // A crash here is a power cut, which may lose renewals.
        case .renew, .startCheck, .stopCheck, .publish, .trace: break
        }
    }

    private func start(_ agent: Int) {
        self.agents[agent].start(seed: self.random.next())
        let disk = self.agents[agent].disk
        self.world.record(.started, peer: agent, UInt64(disk.count), note: "agent")
        self.tell(agent) { $0.start(disk, token: 0, wallTime: $1.rawValue, at: $1) }
        self.complain(self.agents[agent].checkStart())
    }

    private var quietTime: UInt64 { SwarmOptions.second + self.random.exponential(mean: 8 * SwarmOptions.second) }

    /// The agent crashes, or loses its connections for a while.
    private func strike(_ agent: Int) {
        if self.world.isHealed { return }
        self.schedule(.misfortune(agent: agent), after: self.quietTime)
        if self.random.chance(0.4) {
            self.agents[agent].isCutOffUntil = self.world.now + self.random.within(0...15) * SwarmOptions.second
        } else if self.agents[agent].isUp {
            self.world.record(.crashed, peer: agent, note: "agent")
            self.agents[agent].crash(isWritten: self.random.chance(0.5))
            self.schedule(.start(agent: agent), after: self.random.within(0...3) * SwarmOptions.second)
        }
    }

    private func change(_ agent: Int) {
        if self.isStopped { return }
        self.schedule(.request(agent: agent), after: self.random.exponential(mean: 300 * SwarmOptions.millisecond))
        let service = "web-\(self.random.below(3))"
        let port = UInt32(self.random.within(1...9 as ClosedRange<Int>))
        let isRemoval = self.random.chance(0.3)
        guard self.agents[agent].isUp else { return }
        let token = self.agents[agent].call(service, isRemoval ? nil : port, at: self.world.now)
        self.world.record(.request, peer: agent, token, isRemoval ? 0 : UInt64(port), note: "agent")
        var definition = ServiceDefinition()
        definition.name = service
        definition.port = port
        let request =
            isRemoval
            ? AgentRequest.removeService(service) : .putService(definition, replacesChecks: false, configured: false)
        self.tell(agent) { $0.request(request, token: token, at: $1) }
    }

    // MARK: - Questions to the servers

    private func ask(_ command: LogCommand?, _ agent: Int) {
        if self.agents[agent].askedAt == nil { self.agents[agent].askedAt = self.world.now }
        let (client, sequence) = self.agents[agent].nextWrite()
        self.questions.append(
            Question(
                agent: agent, life: self.agents[agent].life, command: command,
                number: RequestNumber(client: client, sequence: sequence, lowestOutstanding: sequence),
                deadline: self.world.now + 20 * SwarmOptions.second))
        self.send(self.questions.count - 1)
    }

    private func send(_ number: Int) {
        self.questions[number].attempt += 1
        let attempt = self.questions[number].attempt
        let slot = self.world.someServer(&self.random)
        self.travel(.arrives(question: number, slot: slot, attempt: attempt), from: self.questions[number].agent)
        // A server answers within ten seconds, if it can.
        self.schedule(.answered(question: number, attempt: attempt, nil), after: 12 * SwarmOptions.second)
    }

    /// The way between an agent and a server. What is lost, the sender does not learn.
    private func travel(_ event: Event, from agent: Int) {
        let isLost = self.random.chance(0.03) || self.agents[agent].isCutOffUntil > self.world.now
        let time = 20_000 + self.random.exponential(mean: 200_000)
        if !isLost || self.world.isHealed { self.schedule(event, after: time) }
    }

    /// The server works on the question even if the agent has crashed meanwhile.
    private func arrive(_ number: Int, _ slot: Int, _ attempt: Int) {
        let question = self.questions[number]
        let name = self.agents[question.agent].name
        @Sendable func answer(_ answer: Answer) {
            self.travel(.answered(question: number, attempt: attempt, answer), from: question.agent)
        }
        guard let server = (self.world.nodes[slot] as? ReplicaNode)?.server, !server.isOver else {
            return answer(question.command == nil ? .notRead : .written(.failure(.noLeader)))
        }
        if let command = question.command {
            // With an author, the leader also applies its open proposals to a copy of its state.
            let author: WriteAuthor = .init(.client, token: "", caller: .everybody)
            server.propose(command, identity: name, timeout: .seconds(10), number: question.number, by: author) {
                if !server.isOver { answer(.written($0)) }
            }
        } else {
            server.view(.default, timeout: .seconds(5)) { found in
                if server.isOver { return }
                if case .success(let view) = found {
                    answer(.read(CatalogNode(name, in: view.registry)))
                } else {
                    answer(.notRead)
                }
            }
        }
    }

    private func settle(_ number: Int, _ attempt: Int, _ answer: Answer?) {
        let question = self.questions[number]
        guard !question.isOver, question.attempt == attempt, self.isAlive(question.agent, question.life) else { return }
        switch answer {
        case .read(let found):
            self.finish(number, isAnswered: true)
            self.tell(question.agent) { $0.catalogRead(found, at: $1) }
        case .written(let result) where result.isFinal:
            self.finish(number, isAnswered: true)
            self.tell(question.agent) { $0.proposed(result, at: $1) }
        case _ where question.command == nil:
            self.finish(number, isAnswered: false)
            self.tell(question.agent) { $0.catalogNotRead("no answer", at: $1) }
        case _ where self.world.now < question.deadline:
            self.schedule(.send(question: number), after: 50 * SwarmOptions.millisecond)
        case .written, .notRead, nil:
            self.finish(number, isAnswered: false)
            self.tell(question.agent) { $0.proposed(.failure(.outcomeUnknown("no answer")), at: $1) }
        }
    }

    private func finish(_ number: Int, isAnswered: Bool) {
        self.questions[number].isOver = true
        if isAnswered { self.agents[self.questions[number].agent].askedAt = nil }
    }
}

extension Result<LogResult, ClusterError> {
    /// False if another server may still take the write.
    fileprivate var isFinal: Bool {
        switch self {
        case .success, .failure(.refused): true
        case .failure: false
        }
    }
}
