import Raft
import RaftInvariants
import Testing
import Units

@Suite struct DamagedLogTests {
    /// Term 1 wrote entries 1 to 5. Term 2 replaced 3 to 5 with a single entry. Damage then undoes that transaction.
    @Test(arguments: UInt64(1)...6, [false, true])
    func anOlderLogMayReturnOnlyInQuarantineAndAsItWasWritten(last: UInt64, isQuarantined: Bool) {
        let invariants = Invariants()
        invariants.addServer(NodeID(1))
        func write(_ indexes: ClosedRange<UInt64>, term: UInt64, cut: LogIndex?) {
            let entries = indexes.map { Entry(term: Term(term), index: LogIndex($0), payload: .command([1])) }
            let batch = PersistBatch(
                id: term, truncateFrom: cut, entries: entries, hardState: HardState(term: Term(term)), commitHint: .zero
            )
            invariants.emitted(slot: 0, batch)
            invariants.persisted(slot: 0, batch: term)
        }
        write(1...5, term: 1, cut: nil)
        write(3...3, term: 2, cut: LogIndex(3))
        invariants.vanished(slot: 0)
        invariants.damaged(slot: 0)
        #expect(invariants.finding == nil)

        var restored = RestoredState()
        restored.hardState = HardState(term: Term(2))
        restored.lastIndex = LogIndex(last)
        restored.termRuns = [.init(first: LogIndex(1), term: Term(1))]
        restored.quarantinedUntil = isQuarantined ? LogIndex(6) : nil
        invariants.recovered(slot: 0, restored, findings: [])
        let isAllowed = isQuarantined && last <= 5
        #expect((invariants.finding == nil) == isAllowed)
        if isAllowed { #expect(invariants.subjects[0].lastIndex == last) }
    }
}
