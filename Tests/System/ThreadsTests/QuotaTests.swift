import TestSupport
import Testing
import Threads

struct QuotaTests {
    private func fill(_ quota: Quota, _ name: String) -> [Quota.Reservation] {
        (0..<quota.limit).compactMap { _ in quota.reserve(for: Owner(address: name)) }
    }

    @Test func eachGreedyOwnerGetsHalfOfWhatIsLeft() {
        let quota = Quota(limit: 1024)
        let held = ["a", "b", "c"].map { self.fill(quota, $0) }
        #expect(held.map(\.count) == [512, 256, 128])
    }

    @Test func anOwnerGetsTwoItemsThatAreLargerThanTheLimit() {
        let quota = Quota(limit: 1024)
        #expect((0..<5).compactMap { _ in quota.reserve(5000, for: Owner(address: "a")) }.count == 2)
    }

    @Test(arguments: 1...20) func theLimitHoldsAndNoOwnerIsRefusedBeforeALargerOne(seed: Int) {
        var random = SeededGenerator(seed: UInt64(seed))
        let (quota, owners) = (Quota(limit: 1000), (0..<4).map { Owner(address: "\($0)") })
        var held: [Quota.Reservation] = []
        var refusals = 0
        for _ in 0..<500 {
            let (owner, size) = (owners[.random(in: 0..<4, using: &random)], Int.random(in: 1...200, using: &random))
            if !held.isEmpty, Int.random(in: 0..<3, using: &random) == 0 {
                let place = Int.random(in: held.indices, using: &random)
                if size.isMultiple(of: 3) { _ = held[place].resize(to: size) } else { held.remove(at: place) }
            } else if let new = quota.reserve(size, for: owner) {
                held.append(new)
            } else {
                refusals += 1
                for other in owners where quota.used(by: other) >= quota.used(by: owner) {
                    #expect(quota.reserve(size, for: other) == nil)
                }
            }
            #expect(quota.used <= 1000 && quota.used == owners.reduce(0) { $0 + quota.used(by: $1) })
        }
        held = []
        #expect(quota.used == 0 && refusals > 0)
    }
}
