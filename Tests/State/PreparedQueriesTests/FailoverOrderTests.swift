import PreparedQueries
import Testing

@Suite struct FailoverOrderTests {
    @Test func theNearestComeFirstAndEachLinkedOneComesOnce() {
        var failover = PreparedQuery.Failover()
        (failover.nearest, failover.datacenters) = (1, ["unknown", "c", "a", "b", "c"])
        #expect(failover.order(among: ["a", "b", "c", "d"]) == ["a", "c", "b"])
    }
}
