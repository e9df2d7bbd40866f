import Raft
import Units

// The real storage itself decides what survives a crash. These checks compare that with what was durable and with what
// was being written.
extension Invariants {
    /// A node has crashed. Data that was being written may or may not be there after the restart.
    public func vanished(slot: Int) {
        self.subjects[slot].isUp = false
        self.subjects[slot].log = self.subjects[slot].durable
        self.subjects[slot].hard = self.subjects[slot].durableHard
    }

    /// Bits were flipped on the node's disk, or an old copy was restored.
    public func damaged(slot: Int) {
        self.subjects[slot].isDamaged = true
        self.subjects[slot].isDamageUnseen = true
    }

    /// The disk was repaired, and has recorded this.
    public func repaired(slot: Int) { self.subjects[slot].isDamaged = false }

    /// After a restart, a server must find everything that was durable, optionally followed by a prefix of the batches
    /// that were being written. If the disk has lost more, it must know this, and the server must be in quarantine.
    ///
    /// - Parameter findings: the problems that the storage reports.
    public func recovered(slot: Int, _ restored: RestoredState, findings: [String]) {
        let before = self.subjects[slot]
        let snapshot = restored.snapshot?.index.rawValue ?? 0
        let (last, hard) = (restored.lastIndex.rawValue, restored.hardState)
        for surviving in 0...before.pending.count {
            if self.isWhole(slot: slot, last: last, lastTerm: self.lastTerm(restored), hard: hard) { break }
            if surviving < before.pending.count { self.settleFirstBatch(slot: slot) }
        }
        self.subjects[slot].pending.removeAll()
        if !self.isWhole(slot: slot, last: last, lastTerm: self.lastTerm(restored), hard: hard) {
            self.settleDifference(slot: slot, restored, before: before)
        }
        self.subjects[slot].isDamageUnseen = false
        if hard.term < before.durableHard.term, !self.witnessMayLag {
            self.fail("I7", "s\(slot) starts in term \(hard.term), it has been in \(before.durableHard.term)")
        }
        if restored.quarantinedUntil == nil {
            if before.quarantine != nil { self.fail("I24", "s\(slot) has forgotten that it is in quarantine") }
            self.subjects[slot].isDamaged = false
        } else if !before.isDamaged {
            self.fail(
                "I24",
                "s\(slot) is in quarantine, though its disk has lost nothing: \(findings.joined(separator: "; "))")
        }
        if snapshot < before.snapshot, restored.quarantinedUntil == nil, !before.isDamaged {
            self.fail("I7", "s\(slot) goes from snapshot \(before.snapshot) back to \(snapshot)")
        }
        self.checkEntries(slot: slot, restored.tail)
        self.subjects[slot].snapshot = snapshot
        self.subjects[slot].log = self.subjects[slot].durable
        self.subjects[slot].hard = hard
        self.subjects[slot].durableHard = hard
    }

    /// The disk must return the same entries that were written.
    public func checkEntries(slot: Int, _ entries: [Entry]) {
        let log = self.subjects[slot].durable
        for entry in entries {
            guard let before = log.chain(at: entry.index.rawValue - 1), let here = log.chain(at: entry.index.rawValue),
                LogMirror.chain(after: before, entry) != here
            else { continue }
            self.fail("I24", "s\(slot) reads another entry \(entry.index) from its disk than it wrote")
            return
        }
    }

    private func lastTerm(_ restored: RestoredState) -> UInt64 {
        restored.termRuns.last?.term.rawValue ?? restored.termBeforeFirst.rawValue
    }

    private func isWhole(slot: Int, last: UInt64, lastTerm: UInt64, hard: HardState) -> Bool {
        let subject = self.subjects[slot]
        return subject.durable.lastIndex == last && subject.durable.lastTerm == lastTerm && subject.durableHard == hard
    }

    /// The log differs from before. It was replaced by a snapshot during the crash, or it was damaged.
    private func settleDifference(slot: Int, _ restored: RestoredState, before: Subject) {
        let last = restored.lastIndex.rawValue
        if let meta = restored.snapshot, meta.index.rawValue > before.snapshot, last == meta.index.rawValue {
            let chain = self.committedChain(at: last) ?? 0
            if last <= before.durable.lastIndex, before.durable.chain(at: last) == chain { return }
            self.checkLoss(slot: slot, before.durable, droppedFrom: last + 1, why: "replaces")
            self.subjects[slot].durable = LogMirror(baseIndex: last, baseTerm: meta.term.rawValue, baseChain: chain)
            return
        }
        guard let quarantine = restored.quarantinedUntil else {
            self.fail(
                "I24",
                "s\(slot) held \(before.durable.lastIndex) of term \(before.durable.lastTerm) with \(before.durableHard), finds"
                    + " \(last) with \(restored.hardState), and does not know that it lost something")
            return
        }
        self.subjects[slot].durable = before.durable
        self.lostTail(
            slot: slot, last: last, quarantine: quarantine.rawValue,
            restartsAfterSnapshot: restored.firstIndex > restored.lastIndex ? restored.snapshot : nil)
        self.adoptOlderEntries(slot: slot, restored)
    }

    /// If a write-ahead log ends too early, it shows an older state of the log. That may contain entries that were
    /// later truncated and replaced in a newer term, so it may even be longer. But someone must have written each entry.
    private func adoptOlderEntries(slot: Int, _ restored: RestoredState) {
        let log = self.subjects[slot].durable
        let first = max(log.baseIndex + 1, restored.firstIndex.rawValue)
        let last: UInt64 = restored.lastIndex.rawValue
        guard first <= min(last, log.lastIndex + 1) else { return }
        func term(at index: UInt64) -> UInt64 {
            restored.termRuns.last { $0.first.rawValue <= index }?.term.rawValue ?? 0
        }
        guard let older = (first...last).first(where: { log.term(at: $0) != term(at: $0) }) else { return }
        self.subjects[slot].durable.truncate(from: older)
        for index in older...last {
            guard let chain = self.chain(at: index, term: term(at: index)) else {
                return self.fail("I24", "s\(slot) holds entry \(index) of term \(term(at: index)), which nobody wrote")
            }
            self.subjects[slot].durable.append(term: term(at: index), chain: chain)
        }
    }

    /// A replica begins to answer stale reads. Its state must contain everything that was committed before it started,
    /// because its clients may have seen that.
    public func showsState(slot: Int, applied: UInt64) {
        guard let floor = self.subjects[slot].committedAtStart else { return }
        self.subjects[slot].committedAtStart = nil
        if applied < floor {
            self.fail("I13", "s\(slot) shows its state at \(applied); \(floor) was committed before it started")
        }
    }

    /// A replica has applied entries up to this index. This is only visible at the end of a step.
    public func appliedThrough(slot: Int, _ index: UInt64, stateHash: UInt64) {
        let subject = self.subjects[slot]
        if index < subject.applied { self.fail("I7", "s\(slot) goes from applied \(subject.applied) back to \(index)") }
        if index > subject.status.commit {
            self.fail("I8", "s\(slot) applies \(index), its commit is \(subject.status.commit)")
        }
        self.subjects[slot].applied = index
        self.checkState(slot: slot, index: index, stateHash: stateHash)
    }
}
