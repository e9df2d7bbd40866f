import JSON
import KubeMapping
import TestSupport
import Testing
import Units

@Suite struct NodePodsTests {
    private static func pod(_ uid: Int, _ stage: NodePod.Stage) -> NodePod {
        var pod: NodePod = .init(JSONValue.null)
        // Names repeat, as in a StatefulSet.
        pod.meta.name = "web-\(uid % 12)"
        pod.meta.namespace = "shop"
        pod.meta.uid = "u\(uid)"
        pod.meta.isTerminating = stage == .terminating
        pod.service = "web"
        pod.stage = stage
        return pod
    }

    /// An API server, an agent, and delays between them.
    private struct World {
        var core: NodePods = .init()
        var now: Instant = .start
        var pods: [NodePod] = []
        var news: [(pod: NodePod, isDeleted: Bool)] = []
        var isWatching: Bool = false
        var services: [NodePods.Service] = []
        var checks: [NodePods.Check] = []
        /// A read has its answer from the moment at which it began.
        var running: [(action: NodePods.Action, answer: NodePod?)] = []

        var living: [NodePod] { self.pods.filter { $0.stage != .ended } }

        mutating func register(_ pod: NodePod, as service: String = "web", podName: String? = nil) {
            let id: String = PodInstance.id(service: service, uid: pod.meta.uid)
            let meta: [String: String] = PodInstance.meta(
                namespace: "shop", name: podName ?? pod.meta.name, uid: pod.meta.uid)
            self.services.append(.init(id: id, name: service, meta: meta))
            self.checks.append(
                .init(id: PodInstance.checkID(of: id), serviceID: id, isTTL: true, status: "critical", output: ""))
        }

        mutating func change(_ uid: Int, _ random: inout SeededGenerator) {
            var pod: NodePod = NodePodsTests.pod(uid, .unready)
            var isDeleted: Bool = false
            if let place = self.pods.firstIndex(where: { $0.meta.name == pod.meta.name }) {
                pod = self.pods.remove(at: place)
                isDeleted = pod.stage == .ended || random.chance(20)
                if !isDeleted { pod.stage = random.pick(NodePod.Stage.allCases) }
                pod.meta.isTerminating = isDeleted && random.chance(50)
            } else {
                self.register(pod)
                if random.chance(30) { self.register(pod, as: "other", podName: "absent") }
            }
            if !isDeleted { self.pods.append(pod) }
            if self.isWatching { self.news.append((pod, isDeleted)) }
        }

        mutating func deliver() {
            if !self.isWatching { self.core.listed(self.pods) }
            self.isWatching = true
            if self.news.isEmpty { return }
            let next: (pod: NodePod, isDeleted: Bool) = self.news.removeFirst()
            if next.isDeleted { self.core.deleted(next.pod) } else { self.core.changed(next.pod) }
        }

        @discardableResult
        mutating func decide(after time: Nanoseconds = .milliseconds(300)) -> [NodePods.Action] {
            self.now = self.now + time
            let actions: [NodePods.Action] = self.core.actions(
                services: self.services, checks: self.checks, at: self.now)
            for action in actions {
                var answer: NodePod?
                if case .read(let pod) = action { answer = self.pods.first { pod.path.hasSuffix("/" + $0.meta.name) } }
                self.running.append((action, answer))
            }
            return actions
        }

        mutating func finish(_ place: Int = 0, fails: Bool = false) {
            let done: (action: NodePods.Action, answer: NodePod?) = self.running.remove(at: place)
            defer { self.core.finished(done.action) }
            if fails { return }
            switch done.action {
            case .read(let reference): self.core.found(done.answer, for: reference)
            case .report(let id, let status, let output):
                if let place = self.checks.firstIndex(where: { $0.id == id }) {
                    self.checks[place].status = status
                    self.checks[place].output = output
                }
            case .verify: break
            case .remove(let id), .evictService(let id):
                self.services.removeAll { $0.id == id }
                self.checks.removeAll { $0.serviceID == id }
            case .evictCheck(let id): self.checks.removeAll { $0.id == id }
            }
        }

        mutating func settle() {
            for _ in 0..<30 {
                repeat { self.deliver() } while !self.news.isEmpty
                self.decide()
                while !self.running.isEmpty { self.finish() }
            }
        }
    }

    @Test(arguments: Array(UInt64(1)...20))
    func instancesFollowTheirPodsAndNoLivingOneIsRemoved(seed: UInt64) {
        var random: SeededGenerator = .init(seed: seed)
        var world: World = .init()
        for step in 0..<300 {
            switch random.below(20) {
            case 0:
                (world.isWatching, world.news) = (false, [])
                world.core.lost()
                if random.chance(50) { (world.core, world.running) = (NodePods(), []) }
            case 1..<6: world.change(step, &random)
            case 6..<10: world.deliver()
            default:
                for _ in 0..<world.running.count where random.chance(50) {
                    let place: Int = random.below(world.running.count)
                    world.finish(place, fails: random.chance(20))
                }
            }
            for case .remove(let id) in world.decide() {
                let isAlive: Bool = world.living.contains { "web-\($0.meta.uid)" == id }
                #expect(world.isWatching && !isAlive, "\(id) at step \(step)")
            }
        }
        world.settle()
        let wanted: [String] = world.living.map { "web-\($0.meta.uid) \($0.stage == .ready ? "passing" : "critical")" }
        let found: [String] = world.checks.map { "\($0.serviceID) \($0.status)" }
        #expect(found.sorted() == wanted.sorted())
        let atRest: [NodePods.Action] = world.decide(after: .zero)
        #expect(atRest.isEmpty)
    }

    @Test func aCheckKeepsItsStatusAndIsRenewedWithoutTheAPIServer() {
        var world: World = .init()
        world.register(Self.pod(1, .ready))
        world.checks[0].status = "passing"
        for _ in 0..<3 {
            let actions: [NodePods.Action] = world.decide(after: .seconds(60))
            #expect(actions == [.report(check: "web-u1:ready", status: "passing", output: "")])
            while !world.running.isEmpty { world.finish() }
        }
    }

    @Test func aLateGrantStopsNoPodButAWithdrawnOneDoes() {
        var world: World = .init()
        world.pods = [Self.pod(1, .ready)]
        world.register(Self.pod(1, .ready))
        let steps: [(name: String, restarts: Bool, status: String)] = [
            ("db", false, "passing"), ("web", false, "passing"), ("db", false, "critical"), ("db", true, "critical"),
            ("web", false, "passing"), ("web", true, "passing"), ("db", true, "critical"),
        ]
        for step in steps {
            if step.restarts { (world.core, world.isWatching, world.running) = (NodePods(), false, []) }
            world.core.grants = NameGrants(["shop": [step.name]])
            world.settle()
            let verifies: Bool = world.decide().contains(.verify(service: "web-u1"))
            #expect(world.checks.map(\.status) == [step.status])
            #expect(verifies == (step.name == "db"))
        }
    }

    @Test(arguments: [true, false])
    func aPodWaitsOnlyThreeMinutesForItsGrant(grantsAreKnown: Bool) {
        var world: World = .init()
        world.pods = [Self.pod(1, .ready)]
        world.register(Self.pod(1, .ready))
        if grantsAreKnown { world.core.grants = NameGrants() }
        world.settle()
        world.decide(after: .seconds(180))
        world.settle()
        #expect(world.checks[0].status == (grantsAreKnown ? "critical" : "passing"))
    }

    @Test func aCheckStaysAsItWasRegisteredUntilThePodIsReady() {
        var world: World = .init()
        world.register(Self.pod(1, .unready))
        var outputs: [String] = []
        for stage in [NodePod.Stage.unready, .ready, .unready] {
            (world.pods, world.isWatching) = ([Self.pod(1, stage)], false)
            world.settle()
            outputs.append(world.checks[0].output)
        }
        #expect(outputs == ["", "The pod is ready", "The pod is not ready"])
    }

    @Test func aRowWithoutAPortOrWithAnotherNameThanItsAccountGetsNoCalls() {
        var world: World = .init()
        world.pods = [Self.pod(1, .ready)]
        for name in ["web", "db"] { world.register(Self.pod(1, .ready), as: name) }
        world.services[0].hasPort = false
        world.settle()
        #expect(world.services.map(\.name) == ["web"])
        #expect(world.checks.map(\.status) == ["critical"])
    }

    @Test func onlyItsOwnServiceKeepsTheIdsOfAPod() {
        var world: World = .init()
        world.pods = [Self.pod(1, .ready)]
        let proxy: String = "web-u1-sidecar-proxy"
        for (id, name) in [("WEB-u1", "other"), ("other", "other"), (proxy, "web-sidecar-proxy")] {
            world.services.append(.init(id: id, name: name, meta: [:]))
        }
        let holders: [(String, String)] = [
            ("web-u1:ready", "other"), ("service:\(proxy):1", "other"), ("service:\(proxy):2", proxy),
        ]
        for (id, service) in holders {
            world.checks.append(.init(id: id, serviceID: service, isTTL: true, status: "critical", output: ""))
        }
        world.settle()
        #expect(world.services.map(\.id) == ["other", proxy])
        #expect(world.checks.map(\.serviceID) == [proxy])
    }

    @Test(arguments: ["..", "a/log", "a?watch=1", ""])
    func metadataThatIsNoNameNeverBecomesAPath(name: String) {
        var world: World = .init()
        world.register(Self.pod(1, .ready), podName: name)
        world.deliver()
        let actions: [NodePods.Action] = world.decide()
        #expect(actions.isEmpty)
    }

    @Test(arguments: [
        ("null", "Running", "True", NodePod.Stage.ready), ("null", "Running", "Unknown", .unready),
        (#""2027-01-01T00:00:00Z""#, "Running", "True", .terminating), ("null", "Failed", "True", .ended),
    ])
    func theEndOfAPodCountsBeforeItsReadiness(end: String, phase: String, ready: String, stage: NodePod.Stage) throws {
        let status: String = #"{"phase":"\#(phase)","conditions":[{"type":"Ready","status":"\#(ready)"}]}"#
        let text: String = #"{"metadata":{"deletionTimestamp":\#(end)},"status":\#(status)}"#
        let pod: NodePod = .init(try JSONValue.parseWhole(Array(text.utf8)))
        #expect(pod.stage == stage)
    }
}
