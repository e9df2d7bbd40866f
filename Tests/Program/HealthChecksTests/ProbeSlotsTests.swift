import HealthChecks
import Testing

@Suite(.timeLimit(.minutes(1))) struct ProbeSlotsTests {
    @Test func slowChecksLeaveSlotsForQuickOnes() {
        let slots = ProbeSlots(limit: 8)
        #expect((0..<10).count { _ in slots.enterAtOnce(.slow) } == 6)
        #expect((0..<10).count { _ in slots.enterAtOnce(.quick) } == 2)
    }

    @Test func aCancelledWaitTakesNoSlot() async {
        let slots = ProbeSlots(limit: 2)
        #expect(slots.enterAtOnce(.slow))
        let (cancelled, patient) = (Task { await slots.enter(.slow) }, Task { await slots.enter(.slow) })
        cancelled.cancel()
        #expect(await cancelled.value == false)
        slots.leave()
        #expect(await patient.value)
        slots.leave()
        #expect(slots.enterAtOnce(.slow))
    }
}
