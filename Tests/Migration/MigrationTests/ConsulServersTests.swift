import Migration
import Testing

struct ConsulServersTests {
    @Test func requestsLeaveASilentServerAndDoNotReturnWithIt() {
        var servers: ConsulServers = .init(count: 3)
        let left: Set<Int> = servers.note(leaders: [1: "a", 2: "a"])
        let later: Set<Int> = servers.note(leaders: [0: "a", 1: "a", 2: "a"])
        #expect(left == [0])
        #expect(later.isEmpty)
        #expect(servers.order == [1, 2, 0])
    }

    @Test func requestsWaitThroughAnElectionAndAreRepeatedForTheNewLeader() {
        var servers: ConsulServers = .init(count: 2)
        _ = servers.note(leaders: [0: "a", 1: "a"])
        let during: Set<Int> = servers.note(leaders: [:])
        let after: Set<Int> = servers.note(leaders: [0: "b", 1: "b"])
        #expect(during.isEmpty)
        #expect(after == [0, 1])
    }
}
