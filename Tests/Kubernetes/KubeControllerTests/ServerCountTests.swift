import KubeController
import Testing

@Suite struct ServerCountTests {
    private func count(_ health: [Bool], beside others: [ServerCount.Member] = []) -> ServerCount {
        ServerCount(
            health.enumerated().map { .init(name: "serai-server-\($0)", isVoter: true, isHealthy: $1) } + others)
    }

    @Test func healthyServersMayShrinkToAnyNumber() {
        for size in 1...7 { #expect(self.count(Array(repeating: true, count: size)).unsafeReplicas == []) }
    }

    @Test func theServersThatStayNeedAHealthyMajority() {
        #expect(self.count([false, true, true]).unsafeReplicas == [1, 2])
        #expect(self.count([true, false, true]).unsafeReplicas == [2])
        #expect(self.count([true, true, true, false, false]).unsafeReplicas == [])
        #expect(self.count([true, false, false, true, true]).unsafeReplicas == [2, 3, 4])
    }

    @Test func aNumberThatDropsNoVoterIsAlwaysSafe() {
        let learner = ServerCount.Member(name: "serai-server-1", isVoter: false, isHealthy: false)
        #expect(self.count([false], beside: [learner]).unsafeReplicas == [])
    }

    @Test func onlySurplusPodsThatAreDownAreStranded() {
        let machine = ServerCount.Member(name: "vm-4", isVoter: true, isHealthy: false)
        let count = self.count([true, false, true, true, false], beside: [machine])
        #expect(count.stranded(replicas: 3) == ["serai-server-4"])
        #expect(count.stranded(replicas: 5) == [])
        #expect(count.stranded(replicas: 0) == [])
    }
}
