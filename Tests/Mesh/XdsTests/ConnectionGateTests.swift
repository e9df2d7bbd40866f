import EnvoyProtocol
import MeshPolicy
import SwiftProtobuf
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

    @Test func theHandshakeAdmitsExactlyTheAllowedCallers() throws {
        var random = SplitMix64(seed: 8)
        let names = ["a", "ab", "abc", "a-b", "a.b", "b", "a b", "a]", "é"]
        var roots = EnvoySecret()
        roots.validationContext.trustedCa.inlineString = "roots"
        for _ in 0..<scaled(100) {
            let intentions = (names + ["*"]).compactMap { random.pick([allow($0), deny($0), nil]) }
            let rules = DestinationRules(intentions: intentions, fallback: random.pick([.allow, .deny]))
            let encoded = try sidecar(.tcp, rules).callerSecrets { _ in try? EncodedResource("roots", roots) }
            let context = try EnvoySecret(serializedBytes: try #require(encoded.first).message.resource.value)
                .validationContext
            #expect(context.trustedCa.inlineString == "roots")
            let matcher = try #require(context.matchTypedSubjectAltNames.first).matcher
            for name in names + ["abcd", "ac", "axb", "c"] {
                let isAllowed = rules.decide(from: name, request: nil) == .allow
                #expect(identity(name).uris.allSatisfy { matcher.fits($0) == isAllowed }, "\(name) with \(intentions)")
                #expect(!matcher.fits(ServiceIdentity(trustDomain: "other", datacenter: "dc1", service: name).uri))
            }
        }
    }

    @Test func streamsEndWheneverARequestLosesItsAccess() throws {
        var random = SplitMix64(seed: 9)
        let matches = [
            HTTPMatch(path: .prefix("/")), HTTPMatch(path: .prefix("/a")), HTTPMatch(path: .prefix("/b")),
            HTTPMatch(path: .exact("/a")), HTTPMatch(path: .regex("/a.+")), HTTPMatch(methods: ["GET"]),
            HTTPMatch(path: .prefix("/a"), methods: ["GET", "PUT"]),
        ]
        let permissions = matches.flatMap { http in Intention.Action.allCases.map { Permission(action: $0, http: http) }
        }
        var (gate, allowed, kept) = (ConnectionGate?.none, Set<String>(), 0)
        var bySource: [String: Intention.Rule] = [:]
        for _ in 0..<scaled(600) {
            let list = (0...random.below(3)).map { _ in random.pick(permissions) }
            bySource[random.pick(["a", "b", "*"])] = random.pick([
                .action(.allow), .action(.deny), .permissions(list), nil,
            ])
            let intentions = bySource.sorted { $0.key > $1.key }.map {
                Intention(source: $0.key, destination: "web", rule: $0.value)
            }
            let rules = DestinationRules(intentions: intentions, fallback: .deny)
            var now: Set<String> = []
            for source in ["a", "b", "c"] {
                for path in ["/a", "/ab", "/b", "/c"] {
                    for method in ["GET", "PUT", "POST"]
                    where rules.decide(from: source, request: RequestFacts(method: method, path: path)) == .allow {
                        now.insert(source + method + path)
                    }
                }
            }
            let next = ConnectionGate(rules, readsRequests: true, after: gate, origin: "1")
            if next.mark == gate?.mark {
                kept += 1
                #expect(allowed.isSubset(of: now), "\(intentions)")
            }
            (gate, allowed) = (next, now)
        }
        #expect(kept > scaled(200))
    }

    @Test func aWiderPermissionEndsNoStream() {
        let widening = [
            HTTPMatch(path: .exact("/a/b"), headers: [HeaderMatch(name: "x", value: .present)], methods: ["GET"]),
            HTTPMatch(path: .exact("/a/b"), methods: ["GET"]),
            HTTPMatch(path: .exact("/a/b"), methods: ["PUT", "GET"]),
            HTTPMatch(path: .prefix("/a/b")), HTTPMatch(path: .prefix("/a")), HTTPMatch(path: .prefix("/")),
        ]
        func marks(_ matches: [HTTPMatch]) -> Int {
            var gate: ConnectionGate?
            let marks = matches.map { http -> String? in
                let rule = Intention.Rule.permissions([Permission(action: .allow, http: http)])
                let intention = Intention(source: "a", destination: "web", rule: rule)
                let rules = DestinationRules(intentions: [intention], fallback: .deny)
                gate = ConnectionGate(rules, readsRequests: true, after: gate)
                return gate?.mark
            }
            return Set(marks).count
        }
        #expect(marks(widening) == 1)
        #expect(marks(widening.reversed()) == widening.count)
    }

    @Test func aForgottenHistoryDoesNotBringItsFirstMarkBack() {
        let snapshot = sidecar(.tcp, DestinationRules(intentions: [allow("a")], fallback: .deny))
        #expect(snapshot.gates(after: [:], origin: "1") != snapshot.gates(after: [:], origin: "2"))
    }
}
