import AccessPolicy
import Cluster
import Protocol
import Units

/// I29: rights end everywhere when a token is deleted or its policy changes. Somebody does this all the time. Servers
/// decide with the product's `ServerCallers`. Client agents decide with its `KnownCallers`, and ask servers over the real
/// HTTP API. Agents are restarted, and sometimes they can't reach any server.
/// Unchecked: a world and everything in it use only one thread.
final class Revocations: @unchecked Sendable {
    /// `life` is the agent's process: what belongs to an earlier one is ignored.
    private enum Event {
        case change
        case look
        case misfortune(agent: Int)
        /// A client of the agent uses a token.
        case use(agent: Int)
        case follow(agent: Int, life: Int)
        case arrives(call: Int)
        /// The answer to a call; nil if there was none in time.
        case answered(call: Int, PeerHTTPResponse?)
    }
    private enum Purpose {
        case follow
        case rights(token: Int, KnownCallers.Question)
    }
    /// A question of an agent to a server.
    private struct Call {
        var agent: Int
        var life: Int
        var purpose: Purpose
        var request: PeerHTTPRequest
        var asked: UInt64
        /// The last change that the agent had heard of.
        var heard: UInt64
        var work: Task<Void, Never>?
        var isOver = false
    }
    private struct Agent {
        var callers = KnownCallers(settings: Revocations.settings)
        var life = 0
        /// The server that it is connected to.
        var slot = 0
        /// The last change that the servers have reported, and the newest one of all.
        var followed: UInt64 = 0
        var heard: UInt64 = 0
        var isCutOffUntil: UInt64 = 0
        /// When a question had no answer for the last time.
        var lostAt: UInt64?
        /// When the last question about each token was sent that a server has answered with its rights.
        var learnt: [UInt64?] = Array(repeating: nil, count: SimulatedTokens.count)
        /// The rights of each token at its last use.
        var found: [SimulatedTokens.Standing?] = Array(repeating: nil, count: SimulatedTokens.count)
    }

    /// A run is too short for the usual times.
    static let settings = {
        var settings = AccessSettings()
        (settings.isEnabled, settings.defaultPolicy) = (true, .deny)
        (settings.tokenTTL, settings.longestExtension) = (.seconds(4), .seconds(8))
        return settings
    }()
    /// How long an agent believes that it has no servers after a question without an answer.
    private static let lossTime = 2 * SwarmOptions.second
    private static let answerTime = 3 * SwarmOptions.second

    private unowned let world: World
    private var random: SimulationRandom
    private var tokens = SimulatedTokens()
    private var agents: [Agent] = []
    private var events: [Event] = []
    private var calls: [Call] = []
    private var isStopped = false

    init(world: World) {
        self.world = world
        self.random = SimulationRandom(seed: world.seed, concern: "revocations")
    }

    /// Only a third of the runs, because the changes fill the log.
    func begin() {
        guard self.random.chance(0.35) else { return }
        self.schedule(.change, after: SwarmOptions.second)
        self.schedule(.look, after: SwarmOptions.second)
        for agent in 0..<2 {
            self.agents.append(Agent())
            self.start(agent)
            self.schedule(.use(agent: agent), after: SwarmOptions.second)
            self.schedule(.misfortune(agent: agent), after: self.quietTime)
        }
    }

    /// From here on, rights don't change. Tokens are used until the end.
    func stop() { self.isStopped = true }

    /// Called for each committed entry that is carried out.
    func committed(_ envelope: LogEnvelope, at index: UInt64) { self.tokens.committed(envelope.command, at: index) }

    /// At the end of a run, everybody knows all changes.
    func checkEnd() {
        for agent in self.agents.indices {
            for token in 0..<SimulatedTokens.count {
                let (found, expected) = (self.agents[agent].found[token], self.tokens.standing(token))
                if found == expected { continue }
                let said = found.map { "\($0)" } ?? "nothing"
                self.complain("agent \(agent) says \(said) of token \(token), which is \(expected)")
            }
        }
    }

    private func complain(_ text: String) { self.world.invariants.fail("I29", text) }

    // MARK: - Events

    private func schedule(_ event: Event, after time: UInt64) {
        self.events.append(event)
        self.world.schedule(.revocations(self.events.count - 1), at: self.world.now + time)
    }

    func run(_ number: Int) {
        switch self.events[number] {
        case .change: self.change()
        case .look: self.look()
        case .misfortune(let agent): self.strike(agent)
        case .use(let agent): self.use(agent)
        case .follow(let agent, let life): if self.agents[agent].life == life { self.follow(agent) }
        case .arrives(let call):
            if !self.world.waits(for: self.agents[self.calls[call].agent].slot, .revocations(number)) {
                self.arrive(call)
            }
        case .answered(let call, let answer): self.settle(call, answer)
        }
    }

    /// Creates or deletes a token, or changes its policy. This does not wait for the result, because the log shows it.
    private func change() {
        if self.isStopped { return }
        self.schedule(.change, after: self.random.exponential(mean: 400 * SwarmOptions.millisecond))
        let token = self.random.below(SimulatedTokens.count)
        let (isPolicy, isMore) = (self.random.chance(0.5), self.random.chance(0.6))
        let command =
            isPolicy
            ? SimulatedTokens.command(token, isAllowed: isMore) : SimulatedTokens.command(token, exists: isMore)
        let slot = self.world.someServer(&self.random)
        guard let server = (self.world.nodes[slot] as? ReplicaNode)?.server, !server.isOver else { return }
        self.world.record(.request, slot: slot, UInt64(token), isPolicy ? 1 : 0, isMore ? 1 : 0, note: "rights")
        server.propose(command, identity: "access", timeout: .seconds(5), number: nil, by: nil) { _ in }
    }

    /// Each server decides by exactly the state that it has.
    private func look() {
        self.schedule(.look, after: 50 * SwarmOptions.millisecond)
        for node in self.world.nodes {
            guard let server = (node as? ReplicaNode)?.server, !server.isOver, let view = server.currentView,
                view.registry.appliedIndex.rawValue <= self.world.oracle.applied
            else { continue }
            let index = view.registry.appliedIndex.rawValue
            for token in 0..<SimulatedTokens.count {
                let found = SimulatedTokens.standing(server.callers.known(SimulatedTokens.secret(token)))
                let expected = self.tokens.standing(token, at: index)
                if found == expected { continue }
                self.complain("s\(node.slot) says \(found) of token \(token) at \(index), which is \(expected)")
            }
        }
    }

    // MARK: - Agents

    private var quietTime: UInt64 { SwarmOptions.second + self.random.exponential(mean: 6 * SwarmOptions.second) }

    private func start(_ agent: Int) {
        let (life, found) = (self.agents[agent].life, self.agents[agent].found)
        self.agents[agent] = Agent()
        (self.agents[agent].life, self.agents[agent].found) = (life + 1, found)
        self.agents[agent].slot = self.world.someServer(&self.random)
        self.follow(agent)
    }

    /// The agent is restarted, or loses its connections for a while.
    private func strike(_ agent: Int) {
        if self.world.isHealed { return }
        self.schedule(.misfortune(agent: agent), after: self.quietTime)
        if self.random.chance(0.7) {
            self.agents[agent].isCutOffUntil = self.world.now + self.random.within(0...15) * SwarmOptions.second
            return
        }
        for call in self.calls.indices where self.calls[call].agent == agent { self.end(call) }
        self.start(agent)
    }

    private func moment() -> KnownCallers.Moment { .init(Instant(nanoseconds: self.world.now), wallTime: 0) }

    private func use(_ agent: Int) {
        self.schedule(.use(agent: agent), after: self.random.exponential(mean: 100 * SwarmOptions.millisecond))
        let token = self.random.below(SimulatedTokens.count)
        let mark = TokenMark(SimulatedTokens.secret(token))
        do throws(CallerFailure) {
            switch try self.agents[agent].callers.find(mark, at: self.moment()) {
            case .known(let caller): self.judge(agent, token, caller, heard: self.agents[agent].heard)
            case .ask(let question):
                let request = CallerQuestions.rights(of: SimulatedTokens.secret(token), since: question.since)
                self.ask(request, for: .rights(token: token, question), agent)
            }
        } catch {
            self.refused(agent, token, error)
        }
    }

    /// The agent has used a token's rights.
    /// - Parameter heard: the last change that the agent had heard of when it learnt them.
    private func judge(_ agent: Int, _ token: Int, _ caller: Caller, heard: UInt64) {
        let found = SimulatedTokens.standing(caller)
        self.agents[agent].found[token] = found
        guard found == .allowed else { return }
        let isAlone = self.agents[agent].lostAt.map { self.world.now <= $0 + Self.lossTime } ?? false
        if let revoked = self.tokens.revokedAt(token), revoked <= heard, !isAlone {
            self.complain("agent \(agent) accepts token \(token), and knows change \(heard): revoked at \(revoked)")
        }
        let age = self.world.now - (self.agents[agent].learnt[token] ?? 0)
        let limit = isAlone ? Self.settings.longestExtension.rawValue + Self.lossTime : Self.settings.tokenTTL.rawValue
        if age > limit {
            self.complain("agent \(agent) uses what it learnt of token \(token) \(age / 1_000_000) ms ago")
        }
    }

    private func refused(_ agent: Int, _ token: Int, _ failure: CallerFailure) {
        if case .refused = failure { self.agents[agent].found[token] = .unknown }
    }

    // MARK: - Questions to the servers

    private func follow(_ agent: Int) {
        if self.isStopped { return }
        self.ask(CallerQuestions.change(after: self.agents[agent].followed, wait: .seconds(1)), for: .follow, agent)
    }

    private func ask(_ request: PeerHTTPRequest, for purpose: Purpose, _ agent: Int) {
        let asker = self.agents[agent]
        self.calls.append(
            Call(
                agent: agent, life: asker.life, purpose: purpose, request: request, asked: self.world.now,
                heard: asker.heard))
        let call = self.calls.count - 1
        self.travel(.arrives(call: call), from: agent)
        self.schedule(.answered(call: call, nil), after: Self.answerTime)
    }

    private func travel(_ event: Event, from agent: Int) {
        let isLost = self.random.chance(0.02) || self.agents[agent].isCutOffUntil > self.world.now
        let time = 20_000 + self.random.exponential(mean: 2 * SwarmOptions.millisecond)
        if !isLost || self.world.isHealed { self.schedule(event, after: time) }
    }

    /// A server without a leader turns its agents away, as the product does.
    private func arrive(_ call: Int) {
        let agent = self.calls[call].agent
        let node = self.world.nodes[self.agents[agent].slot] as? ReplicaNode
        guard !self.calls[call].isOver, let server = node?.server, !server.isOver, let view = server.currentView,
            view.lastContact < .seconds(3)
        else { return }
        self.calls[call].work = server.answer(self.calls[call].request, from: "agent-\(agent)") { [unowned self] in
            self.travel(.answered(call: call, $0), from: agent)
        }
    }

    private func end(_ call: Int) {
        if self.calls[call].isOver { return }
        self.calls[call].isOver = true
        self.calls[call].work?.cancel()
        self.calls[call].work = nil
    }

    private func settle(_ number: Int, _ answer: PeerHTTPResponse?) {
        let call = self.calls[number]
        guard !call.isOver, self.agents[call.agent].life == call.life else { return }
        self.end(number)
        // An agent that gets no answer looks for another server, and sometimes the connection ends for other reasons.
        if answer == nil || self.random.chance(0.1) {
            self.agents[call.agent].slot = self.world.someServer(&self.random)
        }
        switch call.purpose {
        case .follow: self.followed(call, answer.flatMap { CallerQuestions.index(in: $0) })
        case .rights(let token, let question): self.learn(call, token, question, answer)
        }
    }

    private func followed(_ call: Call, _ index: UInt64?) {
        let again = Event.follow(agent: call.agent, life: call.life)
        guard let index else { return self.schedule(again, after: SwarmOptions.second) }
        if index != self.agents[call.agent].followed { self.agents[call.agent].callers.changed(to: index) }
        self.agents[call.agent].followed = index
        self.agents[call.agent].heard = max(self.agents[call.agent].heard, index)
        self.schedule(again, after: 1)
    }

    private func learn(_ call: Call, _ token: Int, _ question: KnownCallers.Question, _ answer: PeerHTTPResponse?) {
        let result: Result<Caller, ClusterError>
        do throws(ClusterError) {
            guard let answer else { throw .noServers }
            result = .success(try CallerQuestions.caller(in: answer))
            self.agents[call.agent].learnt[token] = max(call.asked, self.agents[call.agent].learnt[token] ?? 0)
        } catch {
            result = .failure(error)
            let isRefused = if case .refused(status: 403, _) = error { true } else { false }
            if !isRefused { self.agents[call.agent].lostAt = self.world.now }
        }
        do throws(CallerFailure) {
            let caller = try self.agents[call.agent].callers.answered(
                question, result, asked: Instant(nanoseconds: call.asked), at: self.moment())
            self.judge(call.agent, token, caller, heard: call.heard)
        } catch {
            self.refused(call.agent, token, error)
        }
    }
}
