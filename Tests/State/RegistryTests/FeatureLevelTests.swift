import Protocol
import Registry
import Testing
import Units

@Suite struct FeatureLevelTests {
    private func raise(_ registry: inout Registry, to level: UInt32) throws(RegistryError) {
        var envelope = LogEnvelope()
        envelope.format = 1
        envelope.command.setFeatureLevel.level = level
        _ = try registry.apply(envelope, at: registry.appliedIndex.next, term: Term(1))
    }

    @Test func aLogWithAHigherLevelStopsTheServer() throws {
        var registry = Registry()
        try self.raise(&registry, to: Registry.highestLevel)
        #expect(registry.levelComplaint == nil)
        let error: RegistryError? = #expect(throws: RegistryError.self) {
            try self.raise(&registry, to: Registry.highestLevel + 1)
        }
        #expect(error?.description.contains("feature level \(Registry.highestLevel + 1)") == true)
    }
}
