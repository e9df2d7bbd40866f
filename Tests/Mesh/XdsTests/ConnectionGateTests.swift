import EnvoyProtocol
import MeshPolicy
import TestSupport
import Testing
import Units
import Xds

struct ConnectionGateTests {
    @Test func theListenerChangesExactlyWhenSomebodyLosesTheRightToConnect() throws {
        var random = SplitMix64(seed: 7)
        let names = ["a", "b", "c"]
        var (gates, allowed, versions) = ([String: ConnectionGate](), Set<String>(), [String]())
        for _ in 0..<scaled(300) {
            let intentions = (names + ["*"]).compactMap { [allow($0), deny($0), nil].randomElement(using: &random)! }
            let rules = DestinationRules(intentions: intentions, fallback: .random(using: &random) ? .allow : .deny)
            var snapshot = sidecar(.tcp, rules)
            gates = snapshot.gates(after: gates, origin: "1")
            snapshot.gateMarks = gates.mapValues(\.mark)
            let set = try snapshot.resources()
            let access = try set.connectionRules(try set.filters("public_listener:0.0.0.0:21000")[0]).rules
            let now = Set((names + ["other"]).filter { access.allows(identity($0).uri, nil) })
            let version = try #require(set[.listener]["public_listener:0.0.0.0:21000"]).version
            // A listener of the past must not return either: Envoy may still have it.
            if !versions.isEmpty {
                #expect(allowed.isSubset(of: now) ? version == versions.last : !versions.contains(version))
            }
            versions.append(version)
            allowed = now
        }
    }

    @Test func aForgottenHistoryDoesNotBringItsFirstMarkBack() {
        let snapshot = sidecar(.tcp, DestinationRules(intentions: [allow("a")], fallback: .deny))
        #expect(snapshot.gates(after: [:], origin: "1") != snapshot.gates(after: [:], origin: "2"))
    }
}
