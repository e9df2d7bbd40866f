import AgentLink
import Testing

@Suite struct ServerCandidatesTests {
    @Test func serversThatWereReplacedAreForgottenAndGivenOnesAreNot() {
        var candidates = ServerCandidates(given: ["join:8300"])
        // Servers are constantly replaced by others with new addresses.
        for number in 0..<100 { candidates.learn((number..<number + 3).map { "10.0.0.\($0):8300" }) }
        #expect(candidates.addresses == ["join:8300", "10.0.0.99:8300", "10.0.0.100:8300", "10.0.0.101:8300"])
        candidates.learn([])
        #expect(candidates.addresses.count == 4)
        candidates.give("by-hand:8300")
        candidates.learn(["10.0.0.101:8300"])
        #expect(candidates.addresses == ["join:8300", "10.0.0.101:8300", "by-hand:8300"])
    }

    @Test func aSearchReplacesOnlyWhatASearchHasFound() {
        var candidates = ServerCandidates(given: ["given:1"])
        candidates.learn(["known:1"])
        for number in 0..<100 { candidates.find(["given:1", "known:1", "found-\(number):1"]) }
        candidates.find(["a:1", "b:1"])
        #expect(candidates.addresses == ["given:1", "known:1", "a:1", "b:1"])
        candidates.learn(["b:1"])
        candidates.find([])
        #expect(candidates.addresses == ["given:1", "b:1"])
    }

    @Test func whoeverIsAskedIsAskedLastTheNextTime() {
        var candidates = ServerCandidates(given: ["a:1", "b:1"])
        candidates.asked("a:1")
        #expect(candidates.addresses == ["b:1", "a:1"])
        candidates.asked("gone:1")
        #expect(candidates.addresses == ["b:1", "a:1"])
    }
}
