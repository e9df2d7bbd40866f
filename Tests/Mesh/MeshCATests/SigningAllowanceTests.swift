import MeshCA
import Testing
import Threads
import Units

@Suite struct SigningAllowanceTests {
    private let node = Owner(address: "", node: "a")

    @Test func aServerSignsSoManyInASecondAndNoMore() {
        var allowance = SigningAllowance()
        let start = Instant(nanoseconds: 5_000_000_000)
        #expect((0..<60).count { _ in allowance.spend(50, for: self.node, at: start) } == 50)
        #expect((0..<60).count { _ in allowance.spend(50, for: self.node, at: start + .milliseconds(100)) } == 5)
        // A long pause saves up at most one second's allowance.
        #expect((0..<200).count { _ in allowance.spend(50, for: self.node, at: start + .seconds(3600)) } == 50)
    }

    @Test func lessThanOneInASecondIsOneNowAndThen() {
        var allowance = SigningAllowance()
        let start = Instant(nanoseconds: 5_000_000_000)
        let taken = [0, 1000, 2001].map { allowance.spend(0.5, for: self.node, at: start + .milliseconds($0)) }
        #expect(taken == [true, false, true])
    }

    @Test func anotherNodePassesAFlood() {
        var allowance = SigningAllowance()
        let other = Owner(address: "", node: "b")
        #expect((0..<60).count { _ in allowance.spend(50, for: self.node, at: .start) } == 50)
        #expect((0..<60).count { _ in allowance.spend(50, for: other, at: .start) } == 25)
    }

    @Test func zeroIsNoLimit() {
        var allowance = SigningAllowance()
        #expect((0..<10_000).allSatisfy { _ in allowance.spend(0, for: self.node, at: .start) })
    }
}
