import Raft
import RaftInvariants
import Transport
import Units

/// Everything in a run: servers, network, clients, an operator, a source of faults, and a clock that jumps from event
/// to event. One seed determines all of it.
final class World {
    /// How often servers get a tick.
    static let tickGap: UInt64 = 10 * SwarmOptions.millisecond

    /// This is far more than a healthy run needs. A run with more events has a message storm.
    static let eventsMax: UInt64 = 3_000_000

    let seed: UInt64
    let level: Int
    let options: SwarmOptions
    /// True if one state machine is broken on purpose, to test that this is reported.
    let hasCanary: Bool

    private(set) var now: UInt64 = 0
    private var queue = EventQueue()
    private(set) var trace: Trace
    var tally = Tally()
    var nodeRandom: SimulationRandom
    private var clockRandom: SimulationRandom
    private var refusalRandom: SimulationRandom
    private(set) var isHealed = false

    let invariants = Invariants()
    private(set) var nodes: [any SimulatedNode] = []
    private(set) var network: Network!
    private(set) var clients: Clients!
    private(set) var administrator: Administrator!
    private(set) var faults: Faults!
    private(set) var oracle: Oracle!
    private(set) var holders: Holders!
    private(set) var queries: BlockingQueries!
    private(set) var agents: Agents!
    private(set) var revocations: Revocations!
    /// Level 3.
    weak var fleet: Fleet?
    /// Level 4.
    weak var pasts: Pasts?
    /// Level 5.
    weak var datacenter: Datacenter?

    /// The time until which each process is paused, and the events that wait for it.
    private(set) var isPaused: [UInt64] = []
    /// The time since which each process is paused, and when it last continued after a pause that was long enough for
    /// the others to elect a new leader.
    private var stoppedAt: [UInt64?] = []
    private(set) var wokeAt: [UInt64] = []
    private var deferred: [[EventQueue.Event]] = []
    private var isDown: [Bool] = []
    private var incarnations: [UInt64] = []
    private var serversMade = 0
    var addresses: Addresses

    init(seed: UInt64, level: Int, options: SwarmOptions, canary: Bool, traceCapacity: Int, echo: ((String) -> Void)?) {
        self.seed = seed
        self.level = level
        self.options = options
        self.addresses = Addresses(slots: options.servers + options.spares)
        self.hasCanary = canary
        self.trace = Trace(capacity: traceCapacity)
        self.nodeRandom = SimulationRandom(seed: seed, concern: "nodes")
        self.clockRandom = SimulationRandom(seed: seed, concern: "clocks")
        self.refusalRandom = SimulationRandom(seed: seed, concern: "refusals")
        if let echo { self.trace.echo = { echo($0.description) } }
        self.invariants.witnessMayLag = options.faults.contains(.fullDisk)
        let slots = options.servers + options.spares
        self.isPaused = Array(repeating: 0, count: slots)
        self.stoppedAt = Array(repeating: nil, count: slots)
        self.wokeAt = Array(repeating: 0, count: slots)
        self.deferred = Array(repeating: [], count: slots)
        self.isDown = Array(repeating: false, count: slots)
        self.incarnations = Array(repeating: 1, count: slots)
        self.network = Network(world: self, slots: slots)
        self.clients = Clients(world: self)
        self.administrator = Administrator(world: self)
        self.faults = Faults(world: self)
        self.oracle = Oracle(world: self)
        self.holders = Holders(world: self)
        self.queries = BlockingQueries(world: self)
        self.agents = Agents(world: self)
        self.revocations = Revocations(world: self)
        for slot in 0..<slots {
            let id = Self.identity(slot: slot, incarnation: 1)
            self.invariants.addServer(id)
            self.nodes.append(self.makeNode(slot: slot, id: id))
        }
    }

    private func makeNode(slot: Int, id: NodeID) -> any SimulatedNode {
        self.level == 0 ? CoreNode(world: self, slot: slot, id: id) : ReplicaNode(world: self, slot: slot, id: id)
    }

    static func identity(slot: Int, incarnation: UInt64) -> NodeID { NodeID(incarnation << 8 | UInt64(slot + 1)) }

    func slot(of id: NodeID) -> Int? {
        let slot = Int(id.rawValue & 0xFF) - 1
        return self.nodes.indices.contains(slot) && self.nodes[slot].id == id ? slot : nil
    }

    func member(_ slot: Int) -> Member {
        Member(id: self.nodes[slot].id, name: "server-\(slot)", address: self.addresses.address(of: slot))
    }

    // MARK: - The interface for nodes and others

    func schedule(_ event: EventQueue.Event, at time: UInt64) { self.queue.push(event, at: time) }

    func record(
        _ kind: Trace.Kind, slot: Int = -1, peer: Int = -1, _ a: UInt64 = 0, _ b: UInt64 = 0, _ c: UInt64 = 0,
        note: StaticString = ""
    ) {
        self.trace.add(kind, at: self.now, slot: slot, peer: peer, a, b, c, note: note)
    }

    func send(_ message: Message, from slot: Int, frame: [UInt8] = []) {
        if let to = self.slot(of: message.to) { self.send(message, from: slot, to: to, frame: frame) }
    }

    /// - Parameter address: the last known address of `to`. Only in runs that change addresses.
    func send(_ message: Message, from slot: Int, to: Int, address: String? = nil, frame: [UInt8]) {
        if to == slot { return }
        if case .append(let append) = message.body { self.tally.entriesSent += append.entries.count }
        self.record(
            .sent, slot: slot, peer: to, MessageDigest.code(message), message.term.rawValue,
            note: MessageDigest.name(message))
        self.network.send(
            Network.Parcel(from: slot, to: to, content: .message(message), address: address, frame: frame))
    }

    /// A call was lost together with its connection. The caller notices this after a while.
    func lost(_ parcel: Network.Parcel, after time: UInt64 = SimulatedServer.silence) {
        guard case .call(let call) = parcel.content else { return }
        self.schedule(.callLost(slot: call.caller, server: call.server, number: call.number), at: self.now + time)
    }

    /// Tokens from this number on belong to writes that nobody waits for.
    static let unheardToken: UInt64 = 1 << 60

    func respond(attempt: Int, _ result: ClientResult) {
        if attempt < Int(Self.unheardToken) { self.clients.answered(attempt: attempt, result) }
    }

    /// The server must keep a result as long as the requester waits for it. The only limit is one hour, and no run
    /// lasts that long, whatever the wall clocks show.
    func checkForgotten(isWaitedFor: Bool, requester: Int, _ sequence: UInt64) {
        guard isWaitedFor else { return }
        self.invariants.fail(
            "I12", "the result of \(requester)'s write \(sequence) is forgotten while it is waited for")
    }

    func traced(_ event: TraceEvent, slot: Int) {
        self.pasts?.checks.traced(event, slot: slot)
        switch event {
        case .becameLeader(let term):
            self.tally.elections += 1
            self.fleet?.leaderElected()
            self.record(.role, slot: slot, term.rawValue, note: "leader")
            if self.pasts == nil { self.invariants.becameLeader(slot: slot, term: term.rawValue) }
            if self.options.faults.contains(.clocks) { self.setClock(slot) }
        case .becameCandidate(let term): self.record(.role, slot: slot, term.rawValue, note: "candidate")
        case .becamePreCandidate(let term): self.record(.role, slot: slot, term.rawValue, note: "pre-candidate")
        case .becameFollower(let term, let leader):
            self.record(.role, slot: slot, term.rawValue, leader?.rawValue ?? 0, note: "follower")
        case .steppedDown(let term, _), .lostQuorum(let term):
            self.record(.role, slot: slot, term.rawValue, note: "stepped down")
        case .configurationAppended(let configuration, let index):
            self.record(
                .configuration, slot: slot, index.rawValue, UInt64(configuration.voters.count), note: "appended")
        case .configurationCommitted(_, let index):
            self.record(.configuration, slot: slot, index.rawValue, note: "committed")
        case .configurationRolledBack(_, let index):
            self.record(.configuration, slot: slot, index.rawValue, note: "rolled back")
        case .quarantineLifted(let index):
            self.record(.amnesia, slot: slot, index.rawValue, note: "healed")
            self.invariants.quarantineLifted(slot: slot)
        case .snapshotSendStarted, .snapshotInstalled, .leaderChanged, .entriesLost, .ignored: break
        case .contradicted(let leader, let entries):
            self.record(.amnesia, slot: slot, leader.rawValue, entries.lowerBound.rawValue, note: "conflict")
            invariant(self.pasts != nil, "a leader contradicts a committed entry")
        }
    }

    /// How long servers currently collect inputs.
    var gather: UInt64 {
        self.isHealed ? min(self.options.gather, 3 * SwarmOptions.millisecond) : self.options.gather
    }

    /// The maximum time that a ready task waits for a thread.
    var hop: UInt64 { self.isHealed ? min(self.options.hop, SwarmOptions.millisecond) : self.options.hop }

    func nextServerNumber() -> Int {
        self.serversMade += 1
        return self.serversMade
    }

    /// Sets a server's wall clock to a random time within a few hours.
    func setClock(_ slot: Int) {
        let time = self.clockRandom.within(0...10_000) * SwarmOptions.second
        (self.nodes[slot] as? ReplicaNode)?.setClock(time)
    }

    func drawClockRate() -> Double {
        let range = self.options.clockRates
        let share = Double(self.nodeRandom.below(1001)) / 1000
        return range.lowerBound + (range.upperBound - range.lowerBound) * share
    }

    func diskLatency(factor: UInt64) -> UInt64 {
        if self.isHealed { return 50_000 + self.nodeRandom.exponential(mean: 300_000) }
        var latency = 30_000 + self.nodeRandom.exponential(mean: self.options.diskLatency)
        if self.nodeRandom.chance(self.options.diskTailChance) {
            latency += self.nodeRandom.exponential(mean: 500 * SwarmOptions.millisecond)
        }
        return latency * factor
    }

    /// The canary: the state machine of one server is wrong from entry 20 on. Level 5 spoils a copy instead.
    func stateHash(_ hash: UInt64, slot: Int, at index: UInt64) -> UInt64 {
        self.hasCanary && self.level < 5 && slot == 0 && index >= 20 ? hash ^ 1 : hash
    }

    // MARK: - Starting and stopping servers

    func nodeIsDown(_ slot: Int) {
        self.isDown[slot] = true
        self.queries.ended(at: slot)
        for node in self.nodes where node.slot != slot && node.isUp {
            let pause = self.refusalRandom.within(25...60) * SwarmOptions.millisecond
            self.schedule(.reconnect(slot: node.slot, epoch: node.epoch, peer: slot), at: self.now + pause)
        }
    }

    private func reconnect(_ slot: Int, _ epoch: Int, _ peer: Int) {
        // The kernel refuses connections at once, whatever state the program was in. But it must be reached.
        guard self.isDown[peer], self.network.joins(slot, peer) else { return }
        self.live(slot, epoch, .reconnect(slot: slot, epoch: epoch, peer: peer))?.peerEnded(self.nodes[peer].id)
    }

    func scheduleRestart(_ slot: Int, after delay: UInt64? = nil) {
        let pause = delay ?? self.nodeRandom.exponential(mean: 2 * SwarmOptions.second)
        self.schedule(.restart(slot: slot, epoch: self.nodes[slot].epoch), at: self.now + pause)
    }

    func wipe(_ slot: Int) {
        self.incarnations[slot] += 1
        self.nodes[slot].wipe(newID: Self.identity(slot: slot, incarnation: self.incarnations[slot]))
    }

    /// The server that answers at an address. Nil if there is none or the network does not reach it.
    func listener(at address: String, from slot: Int) -> ReplicaNode? {
        guard let other = self.addresses.slot(at: address), other != slot, self.isPaused[other] <= self.now,
            self.network.joins(slot, other), let node = self.nodes[other] as? ReplicaNode, node.isUp
        else { return nil }
        return node
    }

    var downCount: Int { self.nodes.reduce(0) { $0 + ($1.isUp ? 0 : 1) } }

    /// The leader of the newest term. Nil if there is none.
    var leader: Int? {
        var best: (slot: Int, term: UInt64)?
        for node in self.nodes where node.isUp {
            let status = node.status
            if status.role == .leader, status.term > best?.term ?? 0 { best = (node.slot, status.term) }
        }
        return best?.slot
    }

    /// Level 2: the server for a client that has no preferred one. Usually it is a member. A server that is not a
    /// member lets clients wait, as in reality, but that tests little.
    func someServer(_ random: inout SimulationRandom) -> Int {
        let anyone = random.below(self.nodes.count)
        let isStray = random.chance(self.isHealed ? 0 : 0.05)
        let configuration = self.leader.map { self.nodes[$0].configuration } ?? .empty
        let members = configuration.voters.compactMap { self.slot(of: $0.id) }
        return isStray || members.isEmpty ? anyone : members[random.below(members.count)]
    }

    // MARK: - The run

    /// - Parameter delay: the time until the servers start.
    func begin(after delay: UInt64? = nil) {
        let founders = (0..<self.options.servers).map { self.member($0) }
        let configuration = Configuration(voters: founders)
        for slot in self.nodes.indices {
            if slot < self.options.servers { self.nodes[slot].found(configuration) }
            if let delay { self.scheduleRestart(slot, after: delay) } else { self.nodes[slot].start() }
        }
        if self.level < 3 { self.clients.begin() }
        if (1...2).contains(self.level) { self.holders.begin() }
        if self.level == 2 { self.queries.begin() }
        if self.level == 2 { self.agents.begin() }
        if self.level == 2 { self.revocations.begin() }
        if self.options.bulk > 0 { self.schedule(.bulk, at: SwarmOptions.second) }
        self.faults.begin()
        if self.pasts == nil { self.administrator.begin() }
    }

    /// Runs until `deadline`, until the first violation, or until `until` returns true. `until` is called after each tick.
    /// - Returns: true if `until` returned true.
    @discardableResult
    func run(to deadline: UInt64, until: () -> Bool = { false }) -> Bool {
        // An event that is put back comes after others of its time. Level 5 stops too often for that.
        while self.level < 5 || self.queue.nextTime <= deadline, let item = self.queue.pop() {
            if item.time > deadline {
                self.queue.push(item.event, at: item.time)
                self.now = deadline
                return false
            }
            self.now = item.time
            self.invariants.now = item.time
            self.tally.events += 1
            if self.tally.events > Self.eventsMax {
                self.invariants.fail("I17", "\(Self.eventsMax) events in \(self.now / 1_000_000) ms: a storm")
            }
            self.dispatch(item.event)
            if self.invariants.finding != nil { return false }
            if case .tick = item.event, until() { return true }
        }
        if self.level == 5 { self.now = deadline }
        return false
    }

    /// Sends many writes at once to fill the pipelines. Nobody waits for them.
    private func sendBulk() {
        if self.isHealed { return }
        if let leader = self.leader, self.isPaused[leader] <= self.now { self.nodes[leader].load(self.options.bulk) }
        self.schedule(.bulk, at: self.now + self.nodeRandom.exponential(mean: 4 * SwarmOptions.second))
    }

    /// Ends everything that would otherwise keep itself alive.
    func end() { for node in self.nodes { (node as? ReplicaNode)?.endProcess() } }

    /// Ends this world. The result has new, empty servers, and continues the time and the trace.
    func successor() -> World {
        self.end()
        let next: World = .init(
            seed: Digest.mixed(self.seed ^ self.now), level: self.level, options: self.options, canary: self.hasCanary,
            traceCapacity: 0, echo: nil)
        (next.now, next.trace, next.tally) = (self.now, self.trace, self.tally)
        return next
    }

    /// Ends all current and future faults.
    func heal() {
        self.isHealed = true
        self.record(.heal)
        self.network.heal()
        for slot in self.nodes.indices {
            self.isPaused[slot] = min(self.isPaused[slot], self.now)
            self.resume(slot)
            self.nodes[slot].diskFactor = 1
            self.nodes[slot].diskFull(false)
            self.nodes[slot].hurryDisk()
            if !self.nodes[slot].isUp { self.scheduleRestart(slot, after: self.nodeRandom.within(0...500_000_000)) }
        }
    }

    private func live(_ slot: Int, _ epoch: Int, _ event: EventQueue.Event) -> (any SimulatedNode)? {
        let node = self.nodes[slot]
        guard node.isUp, node.epoch == epoch else { return nil }
        // A paused process gets no events. When it continues, it gets all of them at once.
        if self.isPaused[slot] > self.now {
            self.deferred[slot].append(event)
            return nil
        }
        return node
    }

    /// External events for a paused process also wait until it continues.
    func waits(for slot: Int, _ event: EventQueue.Event) -> Bool {
        guard self.isPaused[slot] > self.now else { return false }
        self.deferred[slot].append(event)
        return true
    }

    func pause(_ slot: Int, for length: UInt64) {
        if self.isPaused[slot] <= self.now { self.stoppedAt[slot] = self.now }
        self.isPaused[slot] = max(self.isPaused[slot], self.now + length)
        self.record(.paused, slot: slot, length)
        self.schedule(.resume(slot: slot), at: self.isPaused[slot])
    }

    /// Delivers the events that arrived during the pause at once, in order.
    private func resume(_ slot: Int) {
        guard self.isPaused[slot] <= self.now else { return }
        if let since = self.stoppedAt[slot] {
            self.stoppedAt[slot] = nil
            // By the server's own clock, which may be slow.
            if self.now - since >= self.options.raft.electionTimeoutMin.rawValue * 5 / 4 {
                self.wokeAt[slot] = self.now
            }
        }
        let events = self.deferred[slot]
        self.deferred[slot].removeAll()
        for event in events { self.schedule(event, at: self.now) }
    }

    private func dispatch(_ event: EventQueue.Event) {
        switch event {
        case .tick(let slot, let epoch): self.live(slot, epoch, event)?.tick()
        case .wake(let slot, let epoch): self.live(slot, epoch, event)?.wake()
        case .diskDone(let slot, let epoch, let ticket): self.live(slot, epoch, event)?.diskDone(ticket: ticket)
        case .later(let slot, let epoch, let work): self.live(slot, epoch, event)?.later(work)
        case .diskRecovers(let slot, let epoch): self.live(slot, epoch, event)?.diskFull(false)
        case .restart(let slot, let epoch):
            let node = self.nodes[slot]
            if !node.isUp, node.epoch == epoch {
                self.isDown[slot] = false
                node.start()
            }
        case .reconnect(let slot, let epoch, let peer): self.reconnect(slot, epoch, peer)
        case .deliver(let place): self.deliver(place)
        case .request(let attempt): self.clients.arrive(attempt: attempt)
        case .response(let attempt): self.clients.respond(attempt: attempt)
        case .clientWake(let client): self.clients.wake(client)
        case .clientTimeout(let attempt): self.clients.timeOut(attempt: attempt)
        case .holderWake(let holder): self.holders.wake(holder)
        case .holderRequest(let attempt): self.holders.arrive(attempt: attempt)
        case .holderResponse(let attempt): self.holders.respond(attempt: attempt)
        case .holderTimeout(let attempt): self.holders.timeOut(attempt: attempt)
        case .holderRenewal(let holder, let session): self.holders.renew(holder, session: session)
        case .queryWake(let client): self.queries.wake(client)
        case .queryArrives(let query): self.queries.arrive(query)
        case .queryAnswered(let query): self.queries.answered(query)
        case .queryTimeout(let query): self.queries.timeOut(query)
        case .queryDue(let query): self.queries.checkDue(query)
        case .agents(let event): self.agents.run(event)
        case .revocations(let event): self.revocations.run(event)
        case .fleet(let event): self.fleet?.run(event)
        case .pasts(let event): self.pasts?.run(event)
        case .callLost(let slot, let server, let number): self.loseCall(slot, server, number)
        case .fault: if !self.isHealed { self.faults.strike() }
        case .carousel(let rounds, let since): if !self.isHealed { self.faults.turn(rounds: rounds, since: since) }
        case .partitionEnds(let number): self.network.endPartition(number)
        case .clog(let from, let to, let on): if !self.isHealed || !on { self.network.clog(from: from, to: to, on) }
        case .administrate: self.administrator.act()
        case .retire(let slot): self.administrator.retire(slot)
        case .move(let slot): if !self.isHealed { self.faults.move(slot) }
        case .resume(let slot): self.resume(slot)
        case .bulk: self.sendBulk()
        }
    }

    /// A paused process notices the broken connection only when it continues.
    private func loseCall(_ slot: Int, _ server: Int, _ number: UInt64) {
        if self.waits(for: slot, .callLost(slot: slot, server: server, number: number)) { return }
        guard let caller = (self.nodes[slot] as? ReplicaNode)?.server, caller.number == server else { return }
        caller.finish(call: number, .failure(.connectionLost(reason: "nothing comes", sent: true)))
    }

    private func deliver(_ place: Int) {
        guard var parcel = self.network.take(place) else { return }
        if let address = parcel.address {
            guard let slot = self.addresses.slot(at: address) else { return }
            parcel.to = slot
        }
        let node = self.nodes[parcel.to]
        guard node.isUp else { return self.lost(parcel, after: SwarmOptions.millisecond) }
        if case .message(let message) = parcel.content, parcel.address == nil, node.id != message.to { return }
        if self.isPaused[parcel.to] > self.now {
            self.network.putBack(parcel, place: place)
            self.deferred[parcel.to].append(.deliver(parcel: place))
            return
        }
        switch parcel.content {
        case .message(let message):
            self.record(
                .delivered, slot: parcel.to, peer: parcel.from, parcel.code, message.term.rawValue)
            node.receive(message, frame: parcel.frame, from: parcel.from)
        case .call(let call):
            self.record(.delivered, slot: parcel.to, peer: parcel.from, parcel.code)
            (node as? ReplicaNode)?.server?.receive(call, parcel.frame, from: parcel.from)
        }
    }
}
