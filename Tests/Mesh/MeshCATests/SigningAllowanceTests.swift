import MeshCA
import Testing
import Units

@Suite struct SigningAllowanceTests {
    @Test func aServerSignsSoManyInASecondAndNoMore() {
        var allowance = SigningAllowance()
        let start = Instant(nanoseconds: 5_000_000_000)
        #expect((0..<60).count { _ in allowance.spend(50, at: start) } == 50)
        #expect((0..<60).count { _ in allowance.spend(50, at: start + .milliseconds(100)) } == 5)
        // A long pause saves up at most one second's allowance.
        #expect((0..<200).count { _ in allowance.spend(50, at: start + .seconds(3600)) } == 50)
    }

    @Test func lessThanOneInASecondIsOneNowAndThen() {
        var allowance = SigningAllowance()
        let start = Instant(nanoseconds: 5_000_000_000)
        let taken = [0, 1000, 2001].map { allowance.spend(0.5, at: start + .milliseconds($0)) }
        #expect(taken == [true, false, true])
    }

    @Test func zeroIsNoLimit() {
        var allowance = SigningAllowance()
        #expect((0..<10_000).allSatisfy { _ in allowance.spend(0, at: .start) })
    }
}
