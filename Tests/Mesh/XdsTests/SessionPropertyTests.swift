import Glibc
import SwiftProtobuf
import TestSupport
import Testing
import Xds

/// A proxy's configuration, from few names and revisions. So changes often return to what the proxy had before.
private struct Wish {
    private(set) var meanings: [ResourceType: [String: Meaning]] = [:]

    subscript(type: ResourceType) -> [String: Meaning] {
        get { self.meanings[type] ?? [:] }
        set { self.meanings[type] = newValue }
    }

    mutating func change(withFlaws: Bool, _ random: inout SeededGenerator) {
        func pick(_ names: String) -> String { String(names.randomElement(using: &random) ?? "a") }
        func meaning(_ name: String, clusters count: Int = 0) -> Meaning {
            let isFlawed = withFlaws && Int.random(in: 0..<4, using: &random) == 0
            return Meaning(
                name: name, revision: Int.random(in: 0...1, using: &random),
                flaw: isFlawed ? Meaning.Flaw.allCases.randomElement(using: &random) : nil,
                clusters: Set((0..<count).map { _ in pick("abcd") }).sorted())
        }
        let (listener, cluster) = (pick("123"), pick("abcd"))
        switch pick("lllrrrcce-") {
        case "l":
            let usesRoute = pick("yyn") == "y"
            self[.listener]["l" + listener] = meaning("l" + listener, clusters: usesRoute ? 0 : 1)
            self[.listener]["l" + listener]?.route = usesRoute ? "r" + listener : nil
        case "r": self[.route]["r" + listener] = meaning("r" + listener, clusters: 2)
        case "c": self[.cluster][cluster] = meaning(cluster)
        case "e": self[.endpoint][cluster]?.revision ^= 1
        default: self[.listener]["l" + listener] = nil
        }
        // Routes and clusters exist while something uses them.
        self[.route] = self.only(.route, self[.listener].values.compactMap(\.route)) { Meaning(name: $0) }
        let used = (Array(self[.listener].values) + self[.route].values).flatMap(\.clusters)
        self[.cluster] = self.only(.cluster, used) { Meaning(name: $0) }
        self[.endpoint] = self.only(.endpoint, used) { Meaning(name: $0) }
    }

    private func only(_ type: ResourceType, _ names: [String], _ new: (String) -> Meaning) -> [String: Meaning] {
        Dictionary(names.map { ($0, self[type][$0] ?? new($0)) }) { first, _ in first }
    }

    /// Leaves nothing to refuse. A picky resource stays as it is: only its clusters change.
    mutating func mend() {
        for (type, meanings) in self.meanings {
            for (name, meaning) in meanings {
                if meaning.flaw != .picky { self[type][name]?.flaw = nil }
                if meaning.flaw == .picky { for cluster in meaning.clusters { self[.cluster][cluster]?.revision = 1 } }
            }
        }
    }
}

/// A session and an Envoy, with a slow stream between them.
private struct Trial {
    var random: SeededGenerator
    var session: AdsSession
    var envoy: ModelEnvoy
    var wish = Wish()
    var set = ResourceSet()
    var responses: [AdsResponse] = []
    var meanings: [String: Meaning] = [:]
    /// Its lines are only made for a failure.
    var story: [() -> String] = []
    /// With the whole state, a new stream does not say what the client has. Its first response removes the rest.
    var mayHaveGaps = false
    /// The agent keeps running, so a new stream knows what the last one has left in doubt.
    var keepsDoubts = false
    var doubtfulReconnects = 0

    init(seed: UInt64, _ variant: AdsSession.Variant) {
        self.random = SeededGenerator(seed: seed)
        self.session = AdsSession(variant)
        self.envoy = ModelEnvoy(variant)
    }

    mutating func step(_ input: AdsSession.Input) throws {
        for case .send(let response) in try self.session.step(input) {
            self.responses.append(response)
            self.story.append { "send \(response.type) \(response.resources.map(\.name)) -\(response.removed)" }
        }
    }

    mutating func publish() throws {
        self.set = ResourceSet()
        for (type, meanings) in self.wish.meanings {
            for (name, meaning) in meanings {
                let words = [type.name, name, String(meaning.revision), meaning.route ?? ""] + meaning.clusters
                let flaw = meaning.flaw.flatMap { Meaning.Flaw.allCases.firstIndex(of: $0) } ?? -1
                let content = Google_Protobuf_StringValue(words.joined(separator: " ") + String(flaw))
                let routed = meaning.route.flatMap { self.wish[.route][$0]?.clusters } ?? []
                let resource = try EncodedResource(name, content, clusters: meaning.clusters + routed)
                self.meanings[resource.version] = meaning
                self.set.insert(type, resource)
            }
        }
        self.story.append { "change" }
        try self.step(.resources(self.set))
    }

    mutating func reconnect() throws {
        self.story.append { "reconnect" }
        self.mayHaveGaps = self.session.variant == .whole
        let doubts = self.session.doubts
        self.session = AdsSession(self.session.variant)
        if self.keepsDoubts { self.session.doubtsOfLastStream = doubts }
        if !self.envoy.reportsTruly { self.doubtfulReconnects += 1 }
        self.responses = []
        self.envoy.connect()
        try self.step(.resources(self.set))
    }

    /// Lets one of the things happen that can happen. False if all is at rest.
    mutating func advance() throws -> Bool {
        // With the whole state, only Envoy's timeout ends the wait for endpoints that are gone.
        let forlorn = self.envoy.warming.filter { self.session.variant == .whole && self.set[.endpoint][$0] == nil }
        let answerable = self.envoy.answerable
        let possible = [
            !self.responses.isEmpty, !self.envoy.outbox.isEmpty, !answerable.isEmpty, !self.envoy.draining.isEmpty,
            !forlorn.isEmpty,
        ]
        switch possible.indices.filter({ possible[$0] }).randomElement(using: &self.random) {
        case 0:
            let response = self.responses.removeFirst()
            self.story.append { "Envoy reads \(response.type)" }
            self.envoy.receive(response, self.meanings, &self.random)
        case 1:
            let request = self.envoy.outbox.removeFirst()
            let answer = request.refusal ?? (request.nonce.isEmpty ? "" : "accepted")
            self.story.append { "got \(request.type) \(request.subscribe) -\(request.unsubscribe) \(answer)" }
            try self.step(.request(request))
        case 2: self.envoy.answer(answerable[Int.random(in: answerable.indices, using: &self.random)])
        case 3: self.envoy.finishDraining()
        case 4: for cluster in forlorn { self.envoy.stopWaiting(for: cluster) }
        default: return false
        }
        return true
    }

    /// What is wrong on the way.
    var fault: String? {
        if !self.envoy.unknownClusters.isEmpty { return "\(self.envoy.unknownClusters) named an unknown cluster" }
        return self.mayHaveGaps || self.envoy.gaps.isEmpty ? nil : "\(self.envoy.gaps) went while in use"
    }

    /// Returns the first fault.
    mutating func run(withFlaws: Bool) throws -> String? {
        for _ in 0..<Int.random(in: 4...24, using: &self.random) {
            for _ in 0..<Int.random(in: 1...3, using: &self.random) {
                self.wish.change(withFlaws: withFlaws, &self.random)
            }
            try self.publish()
            if Int.random(in: 0..<8, using: &self.random) == 0 { try self.step(.retry) }
            if Int.random(in: 0..<16, using: &self.random) == 0, self.keepsDoubts || self.envoy.reportsTruly {
                try self.reconnect()
            }
            for _ in 0..<Int.random(in: 0...14, using: &self.random) where try self.advance() {
                if let fault = self.fault { return fault }
            }
        }
        self.wish.mend()
        try self.publish()
        var steps = 0
        while try self.advance() {
            steps += 1
            if let fault = self.fault ?? (steps > 1000 ? "the stream never rests" : nil) { return fault }
        }
        for type in ResourceType.allCases where self.envoy[type] != self.wish[type] {
            return "Envoy has \(self.envoy[type]), not \(self.wish[type])"
        }
        if !self.envoy.warming.isEmpty { return "\(self.envoy.warming) wait for endpoints" }
        return self.envoy.reportsTruly ? nil : "Envoy would report other versions than it has"
    }
}

struct SessionPropertyTests {
    @Test(arguments: [AdsSession.Variant.incremental, .whole], [false, true])
    func afterAnyChangesALateEnvoyHoldsTheLastConfiguration(variant: AdsSession.Variant, withFlaws: Bool) throws {
        var refusals = 0
        let first = getenv("TEST_SEED").flatMap { UInt64(String(cString: $0)) } ?? 1
        for seed in scaled(seeds: first..<first + 400) {
            var trial = Trial(seed: seed, variant)
            if let fault = try trial.run(withFlaws: withFlaws) {
                Issue.record("seed \(seed): \(fault)\n\(trial.story.suffix(60).map { $0() }.joined(separator: "\n"))")
                return
            }
            refusals += trial.envoy.refusalCount
        }
        #expect(withFlaws ? refusals > scaled(300) : refusals == 0)
    }

    @Test func aStreamThatBreaksAfterARefusalLeavesNoPartOfTheRefusedResponse() throws {
        var reconnects = 0
        for seed in scaled(seeds: UInt64(1)...400) {
            var trial = Trial(seed: seed, .incremental)
            trial.keepsDoubts = true
            if let fault = try trial.run(withFlaws: true) {
                Issue.record("seed \(seed): \(fault)\n\(trial.story.suffix(60).map { $0() }.joined(separator: "\n"))")
                return
            }
            reconnects += trial.doubtfulReconnects
        }
        #expect(reconnects >= scaled(9))
    }

    /// Each of these rare courses has once shown a fault.
    @Test(arguments: [
        (87_128_543, AdsSession.Variant.whole, true, "a route is ignored, and then refused"),
        (11512, .whole, true, "a route is ignored, another version is refused, and the first returns"),
        (17190, .whole, true, "a repeated listener is the bad one"),
        (13966, .incremental, true, "the cluster of a refused listener changes and changes back"),
        (6035, .incremental, false, "a cluster must outlast the last route after a reconnect"),
        (81238, .incremental, true, "a draining listener has a route after a reconnect"),
    ])
    func inARareCourseEnvoyHoldsTheLastConfiguration(
        seed: UInt64, variant: AdsSession.Variant, withFlaws: Bool, course: String
    ) throws {
        var trial = Trial(seed: seed, variant)
        #expect(try trial.run(withFlaws: withFlaws) == nil, "\(course)")
    }
}
