import Agent
import AgentConfig
import Compatibility
import Testing

/// Checks that `docs/reference/compatibility.tsv` is correct about watches.
@Suite struct CompatibilityTests {
    @Test func everyWatchStandsInTheListAsWhatItIs() throws {
        let offered = try CompatibilityList.read(.watch).filter(\.isOffered).map(\.name)
        #expect(Set(WatchDefinition.Kind.offered.split(separator: ", ").map(String.init)) == Set(offered))
    }
}
