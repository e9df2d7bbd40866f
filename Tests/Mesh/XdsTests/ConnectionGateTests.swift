import EnvoyProtocol
import MeshPolicy
import Revocation
import SwiftProtobuf
import TestSupport
import Testing
import Units
import Xds

struct ConnectionGateTests {
    /// A chain closes only in an Envoy without Wasm, and only at a loss.
    @Test(arguments: [ServiceProtocol.tcp, .http], [true, false])
    func aCallerGetsANewMarkExactlyWhenItLosesAccess(spoken: ServiceProtocol, runsWasm: Bool) throws {
        var random = SplitMix64(seed: 7)
        let names = ["a", "b", "c"]
        var (gates, allowed, marks) = ([String: ConnectionGate](), Set<String>(), [String: [String]]())
        var (client, listeners) = (ListenerClient(), Set<String>())
        client.session.runsWasm = runsWasm
        for _ in 0..<scaled(300) {
            let intentions = (names + ["*"]).compactMap { random.pick([allow($0), deny($0), nil]) }
            let rules = DestinationRules(intentions: intentions, fallback: random.pick([.allow, .deny]))
            var snapshot = sidecar(spoken, rules)
            gates = snapshot.gates(after: gates, origin: "1")
            snapshot.gateMarks = gates.mapValues(\.marks)
            let now = Set((names + ["other"]).filter { rules.decide(from: $0, request: nil) == .allow })
            for name in names + ["other"] {
                let mark = try #require(gates.values.first).marks[name]
                // A mark of the past must not return either: a stream may still have it.
                if let earlier = marks[name] {
                    let loses = allowed.contains(name) && !now.contains(name)
                    #expect(loses ? !earlier.contains(mark) && mark.hasPrefix("!") : mark == earlier.last)
                }
                marks[name, default: []].append(mark)
            }
            let set = try snapshot.resources().withGenerations()
            #expect(try client.take(set).all.isEmpty == (runsWasm || allowed.isSubset(of: now)))
            listeners.insert(try #require(set[.listener]["public_listener:0.0.0.0:21000"]).version)
            allowed = now
        }
        // The first revocation changes the listener, and no later one.
        #expect(listeners.count == 2)
    }

    @Test func anEnvoyThatRefusesTheFilterGetsAnIdleOne() throws {
        let set = try sidecar(.tcp).resources().withGenerations()
        let name = try #require(set[.filter].keys.first { $0.hasPrefix(RevocationFilter.prefix) })
        var (session, request) = (AdsSession(.incremental), AdsRequest(type: .filter))
        request.subscribe = [name]
        _ = try session.step(.resources(set))
        var types: [String] = []
        for _ in 0..<2 {
            for case .send(let response) in try session.step(.request(request)) {
                types.append(
                    try EnvoyTypedExtensionConfig(serializedBytes: response.messages[0].resource.value).typedConfig
                        .typeURL)
                request = AdsRequest(type: .filter)
                (request.nonce, request.refusal) = (response.nonce, "no runtime")
            }
        }
        #expect(types.map { $0.hasSuffix("RBAC") } == [false, true] && !session.runsWasm)
    }

    @Test func marksOfFormerCallersAreBoundedAndANamedCallerKeepsItsOwn() throws {
        var gate = ConnectionGate(rules(allow("steady")), after: nil)
        let first = gate.marks["steady"]
        for round in 0..<30 {
            let jobs = (0..<100).map { allow("job-\(round)-\($0)") }
            gate = ConnectionGate(DestinationRules(intentions: jobs + [allow("steady")], fallback: .deny), after: gate)
        }
        #expect(gate.marks["steady"] == first && gate.marks["job-0-0"] != first)
        #expect(gate.marks["job-0-0"] == gate.marks["job-5-0"] && gate.marks["job-27-0"] != gate.marks["job-28-0"])
    }

    /// A stream that began between the two would have the new mark, and stay.
    @Test(arguments: [ServiceProtocol.tcp, .http], ["connected", "reconnects", "toggles"])
    func newMarksFollowTheAcceptanceOfTheNewRules(spoken: ServiceProtocol, client: String) throws {
        var gates: [String: ConnectionGate] = [:]
        // The last of three steps returns to the rules that the client holds, while the second is under way.
        let steps = (client == "toggles" ? [rules()] : []) + [rules(allow("a")), rules()]
        let sets = try steps.map { rules -> ResourceSet in
            var snapshot = sidecar(spoken, rules)
            gates = snapshot.gates(after: gates, origin: "1")
            snapshot.gateMarks = gates.mapValues(\.marks)
            var set = try snapshot.resources().withGenerations()
            for secret in try snapshot.callerSecrets(roots: { _ in try? EncodedResource("roots", EnvoySecret()) }) {
                set.insert(.secret, secret)
            }
            return set
        }
        let kind: ResourceType = spoken == .http ? .route : .secret
        var inputs = [.filter, .cluster, kind].map { (type: ResourceType) -> AdsSession.Input in
            var request = AdsRequest(type: type)
            if type != .cluster { request.subscribe = Array(sets[0][type].keys) }
            request.versions = sets[0][type].mapValues(\.version)
            return .request(request)
        }
        let changes = sets.map { AdsSession.Input.resources($0) }
        inputs = client == "reconnects" ? [changes[1]] + inputs : [changes[0]] + inputs + changes.dropFirst()
        var (session, acceptances, hasMarks) = (AdsSession(.incremental), 0, false)
        while !inputs.isEmpty {
            let input = inputs.removeFirst()
            if case .request(let request) = input, request.type == kind, !request.nonce.isEmpty { acceptances += 1 }
            for case .send(let response) in try session.step(input) {
                if response.messages.contains(where: { $0.name.hasPrefix(RevocationFilter.prefix) }) {
                    #expect(acceptances == steps.count - 1)
                    hasMarks = true
                }
                var accepted = AdsRequest(type: response.type)
                accepted.nonce = response.nonce
                inputs.append(.request(accepted))
            }
        }
        #expect(hasMarks)
    }

    /// The first deny may not have been saved before a kill, and a stream may have its mark.
    @Test func anotherProcessMakesOtherMarksFromTheSameHistory() {
        let saved = ConnectionGate(rules(allow("a")), after: nil, origin: "1")
        #expect(Set(["1", "2"].map { ConnectionGate(rules(), after: saved, origin: $0).marks["a"] }).count == 2)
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
            for source in ["a", "b", "c"] where next.marks[source] == gate?.marks[source] {
                kept += 1
                #expect(allowed.filter { $0.hasPrefix(source) }.isSubset(of: now), "\(intentions)")
            }
            for request in allowed.subtracting(now) {
                let source = String(request.prefix(1))
                let (new, old) = (next.marks[source].split(separator: "\t"), gate?.marks[source] ?? "")
                let losses = new.dropFirst().filter { !old.contains($0) }.map { $0.dropFirst(8) }
                let forms = [request.dropFirst(), request.drop { $0 != "/" }].map { $0 + "?" }
                let isLost = losses.map { $0.split(separator: " ") }.contains { words in
                    forms.contains { $0.lowercased().hasPrefix(words[0]) }
                        && !words.dropFirst().contains { kept in forms.contains { $0.hasPrefix(kept) } }
                }
                let isEnded = !old.hasPrefix(new[0]) || isLost
                #expect(isEnded, "\(request) after \(intentions)")
            }
            (gate, allowed) = (next, now)
        }
        #expect(kept > scaled(1200))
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
                return gate?.marks["a"]
            }
            return Set(marks).count
        }
        #expect(marks(widening) == 1)
        #expect(marks(widening.reversed()) == widening.count)
    }

    @Test func aMarkHasBoundedLosses() {
        var (gate, permissions) = (
            ConnectionGate?.none, [Permission(action: .allow, http: HTTPMatch(path: .prefix("/")))]
        )
        let counts = (0...34).map { number -> Int in
            let intention = Intention(source: "*", destination: "web", rule: .permissions(permissions))
            gate = ConnectionGate(
                DestinationRules(intentions: [intention], fallback: .deny), readsRequests: true, after: gate)
            permissions.insert(Permission(action: .deny, http: HTTPMatch(path: .prefix("/\(number)/"))), at: 0)
            return gate?.marks["a"].count { $0 == "\t" } ?? -1
        }
        #expect(counts == Array(0...32) + [0, 1])
    }

    @Test func aForgottenHistoryDoesNotBringItsFirstMarkBack() {
        let snapshot = sidecar(.tcp, DestinationRules(intentions: [allow("a")], fallback: .deny))
        #expect(snapshot.gates(after: [:], origin: "1") != snapshot.gates(after: [:], origin: "2"))
    }
}
