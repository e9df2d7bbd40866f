import Raft
import TestSupport
import Testing
import Units

/// One real server hears arbitrary messages in each role. A broken assertion ends the process, and so the test.
@Suite struct LyingPeerTests {
    @Test func anAppendThatContradictsACommittedEntryIsIgnored() {
        let stage = Stage()
        stage.start(1, Stage.Disk(Stage.voters([1, 2, 3]), terms: [1, 2]))
        let last = stage[1].lastIndex
        func append(after previous: LogIndex, _ term: UInt64, _ entries: [Entry]) -> [TraceEvent] {
            let append = Message.Append(
                previousIndex: previous, previousTerm: Term(term), entries: entries, commit: last, readPosition: 0,
                sequence: 1, knowsQuarantine: false)
            return stage.receive(1, from: 2, term: 2, .append(append)).traces
        }
        _ = append(after: last, 2, [])
        let entries = [last, last.next].map { Entry(term: Term(1), index: $0, payload: .command([1])) }
        #expect(append(after: last.previous, 1, entries).first == .contradicted(by: NodeID(2), committed: last...last))
        #expect(stage[1].lastIndex == last)
    }

    @Test func arbitraryMessagesBreakNoAssertionInAnyRole() {
        var heard: [RaftNode.Role: Int] = [:]
        var traces: [TraceEvent] = []
        var applied: Int = 0
        for seed in scaled(seeds: UInt64(1)...150) {
            var liar: Liar = .init(seed: seed)
            for _ in 0..<300 {
                let role: RaftNode.Role = liar.node.role
                let directives: [Directive] = liar.act()
                heard[role, default: 0] += 1
                traces += directives.traces
                applied += directives.appliedEntries.count
            }
        }
        // A run with too few events would prove little.
        for role: RaftNode.Role in [.follower, .preCandidate, .candidate, .leader] {
            #expect(heard[role, default: 0] > scaled(500), "\(role)")
        }
        #expect(applied > scaled(500))
        #expect(traces.count { if case .snapshotInstalled = $0 { true } else { false } } > scaled(50))
        #expect(traces.count { if case .snapshotSendStarted = $0 { true } else { false } } >= scaled(6))
        #expect(traces.count { if case .configurationRolledBack = $0 { true } else { false } } >= scaled(6))
    }
}

/// Plays all peers of server 1, and its shell. It leaves out a second leader of its term, and what
/// `RaftWire` refuses.
private struct Liar {
    private let stage: Stage = .init()
    private var dice: Dice

    /// The server as it will be after the earlier messages of a group.
    private var ahead: RaftNode?

    var node: RaftNode { self.ahead ?? self.stage[1] }

    init(seed: UInt64) {
        self.dice = Dice(seed: seed)
        self.stage.settings.inflightMessagesMax = 1 + Int(self.dice.below(3))
        self.stage.settings.appendEntriesMax = 1 + Int(self.dice.below(3))
        self.stage.settings.cachedEntriesMax = self.chance(2) ? 1 : 100
        var disk: Stage.Disk = .init(Stage.voters([1, 2, 3]), terms: [1, 2])
        if self.chance(8) { disk.quarantinedUntil = LogIndex(5) }
        self.stage.start(1, disk)
    }

    mutating func act() -> [Directive] {
        self.stage.mail = []
        self.stage.forgetLines()
        switch self.dice.below(40) {
        case 0...3: return self.stage.timeout(1)
        case 4...6: return self.stage.propose(1, "a")
        case 7: return self.stage.read(1)
        case 8: return self.stage.change(1, add: [self.peer().rawValue], remove: self.chance(2) ? [] : [self.near(2)])
        case 9: return self.stage.change(1, promote: [self.peer().rawValue])
        case 10: return self.stage.step(1, self.event())
        case 11: return self.stage.persist(1, 1)
        case 12:
            self.stage.slowDisks = self.chance(3) ? [1] : []
            return self.stage.persist(1)
        case 13, 29:
            let directives: [Directive] = self.stage.persist(1)
            if self.stage.disks[1]?.waiting.isEmpty == true { self.stage.takeSnapshot(1) }
            return directives
        case 14 where self.chance(6):
            self.stage.restart(1)
            return []
        case 15 where self.chance(2):
            // The message arrives while a snapshot is loaded.
            let meta: SnapshotMeta = self.meta(term: self.node.term.rawValue)
            return self.stage.step(1, .snapshotChunkStored(meta: meta, nextOffset: 16, from: self.peer()), self.lie())
        case 16...20:
            let pre: Bool = self.node.role == .preCandidate
            let term: UInt64 = self.node.term.rawValue + (pre ? 1 : 0)
            return self.stage.receive(1, from: self.peer().rawValue, term: term, .voteResponse(granted: true, pre: pre))
        case 21...28:
            return self.stage.receive(1, from: self.peer().rawValue, term: self.node.term.rawValue, self.answer())
        default: return self.stage.step(1, self.group())
        }
    }

    /// These messages share one flush.
    private mutating func group() -> [Input] {
        var inputs: [Input] = []
        var unused: [Directive] = []
        self.ahead = self.stage[1]
        for _ in 0...self.dice.below(3) {
            let input: Input = self.lie()
            self.ahead?.step(input, at: self.stage.instant(1), into: &unused)
            inputs.append(input)
        }
        self.ahead = nil
        return inputs
    }

    private mutating func chance(_ oneIn: UInt64) -> Bool { self.dice.below(oneIn) == 0 }
    private mutating func peer() -> NodeID { NodeID(2 + self.dice.below(3)) }
    private mutating func near(_ value: UInt64) -> UInt64 { max(value + self.dice.below(4), 2) - 2 }

    private mutating func number() -> UInt64 { self.chance(20) ? 1 << 60 : self.dice.below(6) }

    private mutating func index() -> LogIndex {
        switch self.dice.below(5) {
        case 0: LogIndex(self.number())
        case 1: LogIndex(self.near(self.node.commitIndex.rawValue))
        case 2: LogIndex(self.near(self.node.lastIndex.rawValue))
        default: self.node.lastIndex
        }
    }

    private mutating func event() -> Input {
        switch self.dice.below(4) {
        case 0: .diskFull(self.chance(4))
        case 1: .peerEnded(self.peer())
        case 2: .peerUnreachable(self.peer())
        default: .transferLeadership(token: self.stage.nextToken(), to: self.chance(2) ? nil : self.peer())
        }
    }

    private mutating func configuration() -> Configuration {
        var lists: [[Member]] = []
        for _ in 0..<3 { lists.append((1...4).filter { _ in !self.chance(4) }.map(Stage.member)) }
        return Configuration(voters: lists[0], outgoing: self.chance(3) ? lists[1] : nil, learners: lists[2])
    }

    private mutating func meta(term: UInt64) -> SnapshotMeta {
        let index: LogIndex = .init(self.near(self.node.lastIndex.rawValue))
        return SnapshotMeta(
            index: index, term: Term(min(term, self.near(self.node.lastTerm.rawValue))),
            configuration: self.configuration(), configurationIndex: min(index, self.index()), totalBytes: 16,
            sha256: [], chain: [])
    }

    private mutating func answer() -> Message.Body {
        .appendResponse(
            Message.AppendResponse(
                rejected: self.chance(3), matchIndex: self.index(), hintIndex: self.index(),
                hintTerm: Term(self.number()), readPosition: self.number(),
                sequence: self.dice.below(self.chance(2) ? 4 : 30), applied: self.index(), quarantined: self.chance(12))
        )
    }

    private mutating func append(term: UInt64) -> Message.Body {
        let previous: LogIndex = self.index()
        let last: UInt64 = self.node.lastTerm.rawValue
        let previousTerm: UInt64 = self.chance(3) ? self.near(last) : last
        var entries: [Entry] = []
        for position in 0..<Int(self.dice.below(4)) {
            entries.append(
                Entry(
                    term: Term(self.chance(4) ? self.near(previousTerm) : term),
                    index: previous.advanced(by: position + (self.chance(30) ? 2 : 1)),
                    payload: self.chance(4) ? .configuration(self.configuration()) : .command([1])))
        }
        return .append(
            Message.Append(
                previousIndex: previous, previousTerm: Term(previousTerm), entries: entries, commit: self.index(),
                readPosition: self.number(), sequence: self.number(), knowsQuarantine: self.chance(2)))
    }

    private mutating func lie() -> Input {
        let own: UInt64 = self.node.term.rawValue
        let term: UInt64 = self.chance(4) ? self.near(own) : own
        let isSecondLeader: Bool = self.node.role == .leader && term == own
        let body: Message.Body
        switch self.dice.below(12) {
        case 0...3 where !isSecondLeader: body = self.append(term: term)
        case 4 where !isSecondLeader:
            body = .snapshotChunk(
                Message.SnapshotChunk(
                    meta: self.meta(term: term), offset: 8 * self.dice.below(2),
                    data: [UInt8](repeating: 1, count: 8 * Int(self.dice.below(3))), checksum: 0, isLast: self.chance(2)
                ))
        case 5:
            body = .voteRequest(
                lastIndex: self.index(), lastTerm: Term(self.near(own)), pre: self.chance(2), transfer: self.chance(2))
        case 6: body = .voteResponse(granted: self.chance(2), pre: self.chance(2))
        case 7: body = .timeoutNow
        case 8: body = .readIndexRequest(context: self.number(), confirms: self.chance(2))
        case 9: body = .readIndexResponse(context: self.number(), index: self.index(), refused: self.chance(2))
        case 10: body = self.answer()
        default:
            body = .snapshotResponse(
                Message.SnapshotResponse(
                    snapshotIndex: self.stage.disks[1]?.snapshot?.index ?? self.index(),
                    nextOffset: self.dice.below(50), installed: self.chance(3), refused: self.chance(3)))
        }
        return .message(Message(from: NodeID(self.dice.below(6)), to: NodeID(1), term: Term(term), body: body))
    }
}
