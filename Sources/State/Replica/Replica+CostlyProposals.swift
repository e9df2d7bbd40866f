import DequeModule
import Protocol
import Raft
import Registry
import Units

/// One thread applies the log and sends the heartbeats. So the leader proposes costly commands (`Registry.cost`) in rounds of
/// a limited cost. After a full round it pauses for as long as that round took. Other commands pass at any time.
public struct CostlyProposals: Sendable {
    struct Waiting: Sendable {
        let envelope: LogEnvelope
        let condition: (any ProposalCondition)?
        let token: UInt64
        let bytes: Int
        let deadline: Instant
    }

    /// Below this, a command costs no more than a full transaction of plain writes.
    static let leastCost: Int = 128
    static let costOfRound: Int = 8192
    static let longestWait: Nanoseconds = .seconds(5)
    static let longestPause: Nanoseconds = .seconds(1)
    /// Each command counts as at least 16 KiB, so at most 2,048 wait.
    static let waitingBytesMax: Int = 32 << 20
    static let leastBytes: Int = 16 << 10

    var waiting: Deque<Waiting> = []
    var waitingBytes: Int = 0
    /// The callers that have waiting commands, in the order of their turns.
    var callers: Deque<(identity: String, bytes: Int)> = []
    /// The cost of the present round, and its last command.
    var spent: Int = 0
    var last: (index: LogIndex, at: Instant) = (.zero, .start)
    var pauseEnd: Instant = .start

    var isActive: Bool { self.spent > 0 || !self.waiting.isEmpty }

    func hasRoom(at now: Instant) -> Bool { self.spent < Self.costOfRound && now >= self.pauseEnd }

    /// A caller gets at most half of the room that the others leave.
    /// - Returns: false if there is no room.
    mutating func add(_ command: Waiting) -> Bool {
        let place: Int? = self.callers.firstIndex { $0.identity == command.envelope.identity }
        let own: Int = place.map { self.callers[$0].bytes } ?? 0
        guard self.waitingBytes + own + command.bytes <= Self.waitingBytesMax else { return false }
        if let place {
            self.callers[place].bytes += command.bytes
        } else {
            self.callers.append((command.envelope.identity, command.bytes))
        }
        self.waitingBytes += command.bytes
        self.waiting.append(command)
        return true
    }

    /// The oldest command of the caller whose turn it is.
    mutating func takeNext() -> Waiting? {
        guard let caller = self.callers.popFirst() else { return nil }
        self.callers.append(caller)
        guard let position = self.waiting.firstIndex(where: { $0.envelope.identity == caller.identity }) else {
            return nil
        }
        return self.remove(at: position)
    }

    mutating func remove(at position: Int) -> Waiting {
        let command: Waiting = self.waiting.remove(at: position)
        self.waitingBytes -= command.bytes
        if let place = self.callers.lastIndex(where: { $0.identity == command.envelope.identity }) {
            self.callers[place].bytes -= command.bytes
            if self.callers[place].bytes == 0 { self.callers.remove(at: place) }
        }
        return command
    }
}

extension Replica {
    /// Proposes a request's command now, or lets it wait for its round.
    mutating func admit(
        _ envelope: LogEnvelope, if condition: (any ProposalCondition)? = nil, token: UInt64, at now: Instant,
        wallTime: UInt64, into directives: inout [ReplicaDirective]
    ) {
        guard self.registry.cost(of: envelope.command, upTo: CostlyProposals.leastCost) >= CostlyProposals.leastCost,
            !self.registry.hasHeard(envelope)
        else {
            return self.propose(envelope, if: condition, token: token, at: now, wallTime: wallTime, into: &directives)
        }
        let bytes: Int = max(CostlyProposals.leastBytes, envelope.wireBytes?.count ?? 0)
        let waiting = CostlyProposals.Waiting(
            envelope: envelope, condition: condition, token: token, bytes: bytes,
            deadline: now + CostlyProposals.longestWait)
        if !self.costly.add(waiting) { self.proposalRefused(token: token, .overloaded, into: &directives) }
    }

    mutating func proposeCostly(at now: Instant, wallTime: UInt64, into directives: inout [ReplicaDirective]) {
        guard self.isLeader else {
            for waiting in exchange(&self.costly, with: CostlyProposals()).waiting {
                self.proposalRefused(token: waiting.token, .notLeader(self.raft.leader), into: &directives)
            }
            return
        }
        if self.registry.appliedIndex >= self.costly.last.index {
            if self.costly.spent >= CostlyProposals.costOfRound {
                self.costly.pauseEnd = now + min(now.since(self.costly.last.at), CostlyProposals.longestPause)
            }
            self.costly.spent = 0
        }
        while let deadline = self.costly.waiting.first?.deadline, deadline <= now {
            self.proposalRefused(token: self.costly.remove(at: 0).token, .overloaded, into: &directives)
        }
        while self.costly.hasRoom(at: now), let next = self.costly.takeNext() {
            // Later requests of its sender may have pushed the number out of the window of results meanwhile.
            if self.registry.hasHeard(next.envelope) {
                self.proposalRefused(token: next.token, .overloaded, into: &directives)
                continue
            }
            self.costly.spent += max(
                CostlyProposals.leastCost,
                self.registry.cost(of: next.envelope.command, upTo: CostlyProposals.costOfRound))
            self.propose(
                next.envelope, if: next.condition, token: next.token, at: now, wallTime: wallTime, into: &directives)
            self.costly.last = (self.raft.lastIndex, now)
        }
    }
}
