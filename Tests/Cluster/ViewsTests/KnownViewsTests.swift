import AgentLink
import ClusterAPI
import FoundationEssentials
import Protocol
import Registry
import Testing
import Units
import Views

/// An agent's views in virtual time, and the state of a server that answers when a test says so.
private final class Agent {
    var registry: Registry = .init()
    private(set) var views: KnownViews
    private(set) var now: Instant = .start + .seconds(1000)
    /// The questions that are under way.
    private(set) var questions: [ViewTopic: ViewQuestion] = [:]
    var changed: [ViewTopic] = []
    private var saves: [Nanoseconds] = []

    /// An agent with a server, whose catalog has the node `n1`.
    init(_ settings: ViewSettings = ViewSettings()) throws {
        self.views = KnownViews(settings)
        var level: LogCommand = .init()
        level.setFeatureLevel.level = Registry.documentsLevel
        try self.apply(level)
        try self.register("n1")
        self.take(.using("a"))
    }

    /// An agent that starts with the file of another one, and has no server yet.
    init(after earlier: Agent, savedAt: UInt64 = 5000, readAt: UInt64 = 5000) throws {
        let bytes: [UInt8] = try earlier.save().encoded(at: Nanoseconds.seconds(savedAt).rawValue).bytes
        let saved: SavedViews = try SavedViews(bytes: bytes, at: Nanoseconds.seconds(readAt).rawValue)
        self.views = KnownViews(ViewSettings(), restoring: saved, at: self.now)
        self.registry = earlier.registry
        self.take(.lost)
    }

    // MARK: - The server

    func apply(_ command: LogCommand) throws {
        var envelope: LogEnvelope = .init()
        (envelope.format, envelope.command) = (1, command)
        let applied: Applied = try self.registry.apply(envelope, at: self.registry.appliedIndex.next, term: Term(1))
        #expect(applied.result.failure.text.isEmpty)
    }

    func register(_ node: String) throws {
        var command: LogCommand = .init()
        (command.register.node.name, command.register.node.address) = (node, "10.0.0.1")
        (command.register.service.id, command.register.service.name) = ("web", "web")
        try self.apply(command)
    }

    func putDocument(_ name: String) throws {
        var command: LogCommand = .init()
        (command.documentPut.kind, command.documentPut.name) = ("service-intentions", name)
        command.documentPut.body = .init("{}".utf8)
        try self.apply(command)
    }

    func putKey(_ key: String) throws {
        var command: LogCommand = .init()
        (command.kvPut.key, command.kvPut.value) = (.init(key.utf8), .init("password".utf8))
        try self.apply(command)
    }

    /// The server's answer to the open question. Times are in seconds.
    func response(_ topic: ViewTopic, held: UInt64 = 0, contact: UInt64 = 0) throws -> PeerResponse {
        let request: PeerViewRequest = try #require(self.questions[topic]).request.view
        let part: RegistryPart = self.registry.part(topic)
        var response: PeerResponse = .init()
        (response.view.applied, response.view.knownLeader) = (self.registry.appliedIndex.rawValue, true)
        response.view.heldNs = Nanoseconds.seconds(held).rawValue
        response.view.lastContactNs = Nanoseconds.seconds(contact).rawValue
        if Array(request.digest) == part.digest, request.index == part.index { return response }
        response.view.difference = .init(part.difference(from: nil, bytesMax: 1 << 20) ?? [])
        (response.view.digest, response.view.index) = (.init(part.digest), part.index)
        return response
    }

    func answer(_ topic: ViewTopic, held: UInt64 = 0, contact: UInt64 = 0) throws {
        try self.answer(topic, with: .success(try self.response(topic, held: held, contact: contact)))
    }

    func answer(_ topic: ViewTopic, with result: Result<PeerResponse, ClusterError>) throws {
        let open: ViewQuestion? = self.questions.removeValue(forKey: topic)
        self.deliver(result, for: try #require(open))
    }

    func deliver(_ result: Result<PeerResponse, ClusterError>, for question: ViewQuestion) {
        self.views.answered(question, question.read(result), at: self.now)
        self.obey()
    }

    func renew(sent: Instant? = nil, contact: UInt64 = 0, history: UInt64 = 0) {
        let position: HistoryPosition = .init(
            history: HistoryID(history), applied: self.registry.appliedIndex)
        self.take(.renewed(LeaseRenewal(sent: sent ?? self.now, serverContact: .seconds(contact), position: position)))
    }

    // MARK: - The agent

    func pass(_ seconds: UInt64) { self.now = self.now + .seconds(seconds) }

    func confirm(_ topic: ViewTopic) -> Nanoseconds {
        defer { self.obey() }
        return self.views.confirm(topic, at: self.now)
    }

    func take(_ event: LinkEvent) {
        self.views.handle(event, at: self.now)
        self.obey()
    }

    func watch(_ topic: ViewTopic) throws {
        try self.follow(topic)
        self.views.beginWait(for: topic)
    }

    func follow(_ topic: ViewTopic) throws {
        #expect(self.look(topic) == "pending")
        try self.answer(topic)
    }

    /// The names of the view's nodes, or why there is no view.
    func look(_ topic: ViewTopic = .nodes, canWait: Bool = true) -> String {
        defer { self.obey() }
        switch self.views.look(at: topic, canWait: canWait, at: self.now) {
        case .found(let found): return found.view.registry.allNodes().value.map(\.name).joined(separator: " ")
        case .failed: return "failed"
        case .pending: return "pending"
        }
    }

    func found(_ topic: ViewTopic = .nodes) -> TopicView? {
        defer { self.obey() }
        guard case .found(let found) = self.views.look(at: topic, canWait: true, at: self.now) else { return nil }
        return found
    }

    var age: Nanoseconds? { self.found()?.view.lastContact }

    func save() -> SavedViews {
        self.saves = []
        return self.views.save(at: self.now)
    }

    /// The delays that were asked for since the last call. The views are then saved.
    func takeSaves() -> [Nanoseconds] {
        defer { _ = self.save() }
        return self.saves
    }

    private func obey() {
        for directive in self.views.takeDirectives() {
            switch directive {
            case .ask(let question): self.questions[question.topic] = question
            case .cancel(let number): self.questions = self.questions.filter { $0.value.number != number }
            case .changed(let topic): self.changed.append(topic)
            case .save(let time): self.saves.append(time)
            case .refused, .rightsChanged: break
            }
        }
    }
}

@Suite struct KnownViewsTests {
    private let agent: Agent
    private let intentions: ViewTopic = .documents("service-intentions")

    init() throws {
        self.agent = try Agent()
        try self.agent.follow(.nodes)
    }

    // MARK: - Ages

    @Test func aViewIsAsOldAsTheServersStatePlusTheTimeSinceTheServerHasReadIt() throws {
        try self.agent.register("n2")
        self.agent.pass(20)
        try self.agent.answer(.nodes, held: 12, contact: 2)
        #expect(self.agent.look() == "n1 n2" && self.agent.age == .seconds(10))
        #expect(self.agent.found()?.unconfirmed == .seconds(8))
    }

    @Test(arguments: 0..<3)
    func namesThatDontExistPushOutNoOtherViews(kind: Int) throws {
        func unknown(_ name: String) -> ViewTopic {
            [.service(named: name), .node(named: name), .meshService(named: name)][kind]
        }
        var settings = ViewSettings()
        settings.viewsMax = 16
        let agent = try Agent(settings)
        let real: [ViewTopic] = [.service(named: "web"), .node(named: "n1"), .documents("service-intentions")]
        for topic in real { try agent.follow(topic) }
        for number in 1...100 {
            agent.pass(1)
            try agent.follow(unknown("none-\(number)"))
        }
        #expect(agent.views.size.views <= 16)
        for topic in real + [unknown("none-100")] { #expect(agent.found(topic) != nil, "\(topic)") }
    }

    @Test(arguments: ["refused", "empty", "unanswered", "rows"])
    func manyNewViewsPushOutNoEarlierOnes(outcome: String) throws {
        var settings = ViewSettings()
        settings.viewsMax = 16
        let agent = try Agent(settings)
        try agent.putKey("app/a")
        let real: [ViewTopic] = [.service(named: "web"), .keys(ByteKey("app/"))]
        for topic in real { try agent.follow(topic) }
        for topic in (1...100).map({ ViewTopic.keys(ByteKey("none-\($0)/")) }) {
            agent.pass(1)
            #expect(agent.look(topic) == "pending")
            if outcome == "refused" { try agent.answer(topic, with: .success(.failure(.denied, "no"))) }
            if outcome == "rows" { try agent.putKey(String(decoding: topic.key, as: UTF8.self)) }
            if ["empty", "rows"].contains(outcome) { try agent.answer(topic) }
        }
        for topic in real { #expect(agent.found(topic) != nil, "\(topic)") }
    }

    @Test func watchesAndOtherReadersKeepTheirViews() throws {
        var settings = ViewSettings()
        settings.viewsMax = 16
        let agent = try Agent(settings)
        try agent.follow(.service(named: "web"))
        var watched: [ViewTopic] = []
        for number in 1...100 {
            agent.pass(1)
            let topic = ViewTopic.service(named: "watched-\(number)")
            if agent.views.hasRoomToWatch(topic) {
                try agent.watch(topic)
                watched.append(topic)
            }
            if number == 50 { try agent.watch(.meshService(named: "upstream")) }
            try agent.follow(.service(named: "none-\(number)"))
        }
        #expect(watched.count == 16 && agent.views.size.views <= 33)
        for topic in watched + [.service(named: "web"), .meshService(named: "upstream")] {
            #expect(agent.found(topic) != nil, "\(topic)")
        }
    }

    @Test(arguments: [false, true]) func aFullServerHasRoomForProxies(isWatched: Bool) throws {
        var settings = ViewSettings()
        (settings.viewsMax, settings.isShared) = (16, true)
        let server = try Agent(settings)
        for topic in (1...16).map({ ViewTopic.service(named: "none-\($0)") }) {
            if isWatched { try server.watch(topic) } else { try server.follow(topic) }
        }
        #expect(server.look(.meshService(named: "web")) == "pending")
        #expect(server.look(.service(named: "web")) == (isWatched ? "failed" : "pending"))
    }

    @Test func anAgentKeepsFewEmptyViewsOfOtherDatacenters() throws {
        try self.agent.watch(ViewTopic.meshService(named: "upstream").at("dc2"))
        for number in 1...300 { try self.agent.follow(ViewTopic.meshService(named: "none-\(number)").at("dc2")) }
        #expect(self.agent.views.size.views == 2 + 256)
    }

    @Test func largeNewViewsPushOutNoEarlierOnes() throws {
        var settings = ViewSettings()
        settings.bytesMax = ByteCount(20_000)
        let agent = try Agent(settings)
        try agent.follow(.service(named: "web"))
        for number in 1...100 {
            agent.pass(1)
            try agent.putKey("\(number)/" + String(repeating: "x", count: 1000))
            try agent.follow(.keys(ByteKey("\(number)/")))
        }
        #expect(agent.views.size.views < 100)
        #expect(agent.found(.service(named: "web")) != nil)
    }

    @Test(arguments: [true, false]) func theSpareRoomEndsFarBelowTheLimits(isAnswered: Bool) throws {
        for number in 1...5000 {
            let topic = ViewTopic.service(named: "s\(number)")
            guard self.agent.views.hasSpareRoom(for: topic) else { continue }
            #expect(self.agent.look(topic) == "pending")
            if isAnswered { try self.agent.answer(topic) }
        }
        #expect(self.agent.views.size.views == (isAnswered ? 256 : 5))
        #expect(self.agent.views.hasSpareRoom(for: .nodes))
    }

    @Test func aNameThatNoServerFollowsIsNotKept() {
        let name = ByteKey(String(repeating: "x", count: 4097))
        for topic in [ViewTopic.service(name), .node(name), .meshService(name), .keys(name)] {
            #expect(self.agent.look(topic) == "failed")
        }
        #expect(self.agent.views.size.views == 1)
    }

    @Test func inAnOutageNewNamesPushOutNoViewsWithRows() throws {
        var settings = ViewSettings()
        settings.viewsMax = 16
        let agent = try Agent(settings)
        try agent.follow(.service(named: "web"))
        agent.take(.lost)
        agent.take(.away)
        for number in 1...100 {
            agent.pass(1)
            #expect(agent.look(.service(named: "none-\(number)")) == "failed")
        }
        #expect(agent.look(.service(named: "web")) == "n1")
    }

    @Test func aServiceBehindATerminatingGatewayIsNoUnknownName() throws {
        var settings = ViewSettings()
        settings.viewsMax = 16
        let agent = try Agent(settings)
        var command = LogCommand()
        (command.documentPut.kind, command.documentPut.name) = ("terminating-gateway", "out")
        command.documentPut.body = .init(#"{"Name":"out","Services":[{"Name":"Billing"}]}"#.utf8)
        try agent.apply(command)
        for name in ["billing"] + (1...100).map({ "none-\($0)" }) {
            agent.pass(1)
            try agent.follow(.meshService(named: name))
        }
        #expect(agent.found(.meshService(named: "billing")) != nil)
    }

    @Test func aServerThatCantHoldAQuestionIsLeftAloneForASecond() throws {
        try self.agent.answer(.nodes, with: .success(.failure(.tooMany, "too many watches")))
        #expect(self.agent.questions[.nodes]?.pause == .seconds(1))
    }

    @Test func aServerCantHaveHeldAQuestionForLongerThanItWasUnderWay() throws {
        self.agent.pass(1)
        try self.agent.answer(.nodes, held: 100)
        self.agent.pass(3)
        #expect(self.agent.age == .seconds(3))
    }

    @Test func aRenewalConfirmsAViewFromWhenItWasSentAndWithTheServersOwnAge() {
        self.agent.pass(20)
        #expect(self.agent.age == .seconds(20) && self.agent.found()?.view.knownLeader == false)
        let sent = self.agent.now
        self.agent.pass(1)
        self.agent.renew(sent: sent, contact: 2)
        #expect(self.agent.age == .seconds(3) && self.agent.found()?.view.knownLeader == true)
    }

    @Test func aRenewalConfirmsNothingUntilTheNewServerHasAnswered() throws {
        self.agent.pass(20)
        self.agent.take(.using("b"))
        #expect(self.agent.questions[.nodes]?.request.view.waitMs == 0)
        self.agent.renew()
        #expect(self.agent.age == .seconds(20))
        try self.agent.answer(.nodes)
        #expect(self.agent.age == .zero && self.agent.questions[.nodes]?.request.view.waitMs == 600_000)
    }

    @Test func aRenewalDoesNotConfirmAViewWhoseQuestionHasFailed() throws {
        try self.agent.answer(.nodes, with: .failure(.noServers))
        self.agent.pass(20)
        self.agent.renew()
        #expect(self.agent.age == .seconds(20))
    }

    @Test func aRenewalThatHasOvertakenAnAnswerDoesNotMakeItsRowsYounger() throws {
        try self.agent.register("n2")
        let slow = try self.agent.response(.nodes, held: 1)
        self.agent.pass(9)
        self.agent.renew()
        self.agent.pass(1)
        try self.agent.answer(.nodes, with: .success(slow))
        #expect(self.agent.age == .seconds(9))
    }

    @Test func withoutAServerAViewAgesFromItsLastRenewal() {
        self.agent.pass(20)
        self.agent.renew()
        self.agent.pass(4)
        self.agent.take(.lost)
        self.agent.pass(3600)
        #expect(self.agent.age == .seconds(3604) && self.agent.questions.isEmpty)
    }

    @Test func nobodyWaitsForANewViewWhileTheServersAreAway() throws {
        self.agent.take(.lost)
        #expect(self.agent.look(.services) == "pending")
        self.agent.changed = []
        self.agent.take(.away)
        #expect(self.agent.changed.contains(.services))
        #expect(self.agent.look(.services) == "failed" && self.agent.look() == "n1")
        self.agent.take(.using("b"))
        try self.agent.follow(.services)
        #expect(self.agent.look(.services) == "n1")
    }

    // MARK: - Restarts

    @Test func everyKindOfViewComesBackFromTheFileSoThatAServerNeedsToSendNothing() throws {
        try self.agent.putDocument("web")
        var proxy = LogCommand()
        (proxy.register.node.name, proxy.register.node.address) = ("n1", "10.0.0.1")
        (proxy.register.service.id, proxy.register.service.name) = ("proxy", "proxy")
        proxy.register.service.kind = ServiceInstance.sidecarKind
        proxy.register.service.proxyJson = .init(#"{"DestinationServiceName":"web"}"#.utf8)
        try self.agent.apply(proxy)
        let topics: [ViewTopic] = [
            .service(named: "web"), .service(named: "none"), .node(named: "n1"), .services, .checks(nil), .meshNames,
            self.intentions,
        ]
        for topic in topics { try self.agent.follow(topic) }
        let later = try Agent(after: self.agent)
        later.take(.using("a"))
        for topic in topics + [.nodes] {
            #expect(try later.response(topic).view.difference.isEmpty, "\(topic.text)")
            #expect(later.questions[topic]?.request.view.applied == self.agent.registry.appliedIndex.rawValue)
        }
    }

    @Test func savedRowsCountOnlyWhenNoServerCanBeAsked() throws {
        let (away, hurried, served) = try (Agent(after: self.agent), Agent(after: self.agent), Agent(after: self.agent))
        #expect(away.look() == "pending")
        away.take(.away)
        #expect(away.look() == "n1" && away.found()?.view.knownLeader == false)
        #expect(hurried.look(canWait: false) == "n1")
        served.take(.using("a"))
        #expect(served.look() == "pending" && served.look(canWait: false) == "failed")
        try served.answer(.nodes)
        #expect(served.changed == [.nodes] && served.look() == "n1" && served.age == .zero)
    }

    @Test(arguments: [UInt64(5100), 4900])
    func theAgeGoesOnAcrossRestartsEvenIfTheClockWasSetBack(readAt: UInt64) throws {
        self.agent.pass(20)
        self.agent.renew(contact: 2)
        self.agent.pass(5)
        let second = try Agent(after: self.agent, savedAt: 5000, readAt: readAt)
        second.pass(10)
        let third = try Agent(after: second)
        third.take(.away)
        #expect(third.age == .seconds(117) && third.found()?.unconfirmed == .seconds(115))
    }

    @Test func keysAreNeverSaved() throws {
        let keys = ViewTopic.keys(ByteKey("a/"))
        _ = self.agent.takeSaves()
        try self.agent.putKey("a/1")
        try self.agent.follow(keys)
        #expect(self.agent.found(keys)?.view.registry.kvEntry(ByteKey("a/1")).value != nil)
        #expect(self.agent.takeSaves().isEmpty)
        let later = try Agent(after: self.agent)
        later.take(.away)
        #expect(later.views.size.views == 1 && later.look(keys) == "failed")
        #expect(later.found()?.view.registry.kvEntries(prefix: ByteKey("")).value.isEmpty == true)
    }

    @Test func aFileThatIsCutShortIsAnError() throws {
        let bytes = try self.agent.save().encoded(at: 0).bytes
        #expect(throws: (any Error).self) { try SavedViews(bytes: Array(bytes.dropLast(10)), at: 0) }
    }

    @Test func aSavedViewThatCantBeReadIsCounted() throws {
        let bytes = try self.agent.save().encoded(at: 0).bytes
        #expect(try SavedViews(bytes: bytes, at: 0).unreadable == 0)
        let text = String(decoding: bytes, as: UTF8.self).replacing("\"kind\":", with: "\"kind\":99")
        #expect(try SavedViews(bytes: Array(text.utf8), at: 0).unreadable == 1)
    }

    // MARK: - Histories

    @Test func aNewHistoryDropsAllRowsInMemoryAndInTheFile() throws {
        self.agent.renew(history: 1)
        #expect(self.agent.save().position.history == HistoryID(1))
        self.agent.changed = []
        self.agent.take(.newHistory)
        #expect(self.agent.changed == [.nodes] && self.agent.look(canWait: false) == "failed")
        #expect(self.agent.takeSaves() == [.zero] && self.agent.save().position == HistoryPosition())
        #expect(try Agent(after: self.agent).views.size.views == 0)
        let request = try #require(self.agent.questions[.nodes]).request.view
        #expect(request.digest.isEmpty && request.applied == 0 && request.index == 0 && request.waitMs == 0)
        self.agent.registry = Registry()
        try self.agent.register("other")
        try self.agent.answer(.nodes)
        #expect(self.agent.look() == "other")
    }

    @Test func aReaderThatANewHistoryWakesAfterAnOutageWaitsForTheNewRows() {
        self.agent.take(.lost)
        self.agent.take(.away)
        self.agent.take(.newHistory)
        #expect(self.agent.look() == "pending")
    }

    @Test func aLateAnswerFromTheOldHistoryIsNotShown() throws {
        try self.agent.register("n2")
        let (question, response) = try (#require(self.agent.questions[.nodes]), self.agent.response(.nodes))
        self.agent.take(.newHistory)
        self.agent.deliver(.success(response), for: question)
        #expect(self.agent.look() == "pending")
    }

    @Test func aViewFollowsAServerThatAnswersFromALowerIndex() throws {
        self.agent.registry = Registry()
        try self.agent.register("other")
        try self.agent.answer(.nodes)
        #expect(self.agent.look() == "other" && self.agent.questions[.nodes]?.request.view.applied == 1)
    }

    // MARK: - When the file is written

    @Test func documentsAreSavedAtOnceANewViewSoonAndChangesOfTheCatalogTogether() throws {
        #expect(self.agent.takeSaves() == [.seconds(1)])
        try self.agent.answer(.nodes)
        #expect(self.agent.takeSaves().isEmpty)
        for node in ["n2", "n3"] {
            try self.agent.register(node)
            try self.agent.answer(.nodes)
            self.agent.pass(1)
        }
        try self.agent.follow(self.intentions)
        #expect(self.agent.takeSaves() == [.seconds(10), .zero])
        try self.agent.putDocument("web")
        try self.agent.answer(self.intentions)
        #expect(self.agent.takeSaves() == [.zero])
    }

    @Test func aRenewalDropsAViewThatNobodyHasUsedForTenMinutes() {
        self.agent.pass(601)
        self.agent.renew()
        #expect(self.agent.look() == "pending")
    }

    @Test func theAgesAreSavedEveryFiveMinutesAndWhenTheServerIsLost() {
        _ = self.agent.save()
        self.agent.pass(300)
        self.agent.renew()
        #expect(self.agent.takeSaves().isEmpty)
        #expect(self.agent.found() != nil)
        self.agent.pass(301)
        self.agent.renew()
        #expect(self.agent.takeSaves() == [.seconds(1)])
        self.agent.take(.lost)
        #expect(self.agent.takeSaves() == [.zero])
    }

    @Test func aViewThatAServerRefusesLeavesTheFileAtOnce() throws {
        _ = self.agent.save()
        var refusal = PeerResponse()
        (refusal.errorCode, refusal.error) = (403, "not for agents")
        try self.agent.answer(.nodes, with: .success(refusal))
        #expect(self.agent.look() == "failed" && self.agent.takeSaves() == [.zero])
        #expect(try Agent(after: self.agent).views.size.views == 0)
    }
}

@Suite struct FarViewTests {
    private let far: ViewTopic = ViewTopic.nodes.at("dc2")

    @Test func onlyTopicsOfTheCatalogHaveAFarForm() {
        for local in [
            .nodes, .service(named: "a/b"), .checks(.warning), .keys(ByteKey("a")), .documents("a"), .meshGateways,
        ] as [ViewTopic] {
            let topic: ViewTopic = local.at("dc2")
            #expect(ViewTopic(kind: topic.kind, key: topic.key) == (local.crossesLinks ? topic : nil))
        }
    }

    @Test func aViewIsValidThroughALaterIndexOnlyWhenAServerSaysSo() throws {
        let agent = try Agent()
        try agent.follow(.nodes)
        let before = agent.registry.shownIndex
        try agent.putDocument("rights")
        agent.renew()
        #expect(agent.found()?.validity.through == before)
        #expect(agent.confirm(.nodes) == .seconds(1) && agent.questions[.nodes]?.request.view.waitMs == 0)
        // Further readers share the question, and don't wait for a silent server.
        let question = agent.questions[.nodes]?.number
        agent.pass(2)
        #expect(agent.confirm(.nodes) == .zero && agent.questions[.nodes]?.number == question)
        agent.changed = []
        try agent.answer(.nodes)
        #expect(agent.changed == [.nodes] && agent.found()?.validity.through == before + 1)
    }

    @Test func aLeaseConfirmsOnlyAsMuchAsTheServerKnows() throws {
        let agent = try Agent()
        try agent.follow(self.far)
        #expect(agent.views.shownIndex == .zero)
        agent.pass(30)
        agent.renew()
        #expect(agent.found(self.far)?.view.lastContact == .seconds(30))
        let ages: [String: UInt64] = ["dc2": Nanoseconds.seconds(2).rawValue]
        agent.take(.renewed(LeaseRenewal(sent: agent.now, serverContact: .zero, position: nil, farAges: ages)))
        #expect(agent.found(self.far)?.view.lastContact == .seconds(2))
    }

    @Test func aFullServerKeepsItsViews() throws {
        var settings = ViewSettings()
        (settings.viewsMax, settings.isShared) = (1, true)
        let agent = try Agent(settings)
        try agent.follow(.nodes)
        #expect(agent.look(.services) == "failed")
        #expect(agent.look(.nodes) == "n1")
    }

    @Test func onlyTheEndOfTheLinkRemovesRows() throws {
        let agent = try Agent()
        var failure = PeerResponse()
        (failure.error, failure.errorCode) = ("no", 503)
        #expect(agent.look(self.far) == "pending")
        try agent.answer(self.far, with: .success(failure))
        #expect(agent.look(self.far) == "failed")
        try agent.answer(self.far)
        try agent.answer(self.far, with: .success(failure))
        agent.take(.newHistory)
        #expect(agent.look(self.far) == "n1")
        failure.errorCode = 404
        try agent.answer(self.far, with: .success(failure))
        #expect(agent.look(self.far) == "failed")
    }

    @Test func aServerPassesOnTheRowsOfAnEarlierIndex() async throws {
        let (agent, cache): (Agent, ViewCache) = (try Agent(), ViewCache())
        let earlier: Registry = agent.registry
        try agent.register("n2")
        _ = await cache.version(of: self.far, in: agent.registry)
        #expect(await cache.version(of: self.far, in: earlier).digest == earlier.part(.nodes).digest)
    }
}
