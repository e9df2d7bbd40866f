import AgentLink
import ClusterAPI
import FoundationEssentials
import Protocol
import Registry
import Testing
import Units
import Views

/// An agent with ten views that has lost its server, and has found another one a minute later.
@Suite final class ReturningAgentTests {
    private let topics: [ViewTopic] = (0..<10).map { .service(named: "s\($0)") }
    private let now: Instant = .start + .seconds(60)
    private var views: KnownViews
    private var cancelled: [UInt64] = []

    init() throws {
        var settings: ViewSettings = .init()
        settings.viewsMax = 10
        self.views = KnownViews(settings)
        self.views.handle(.using("a"), at: .start)
        for topic in self.topics {
            _ = self.views.look(at: topic, canWait: true, at: .start)
            let part: RegistryPart = Registry().part(topic)
            var response: PeerResponse = .init()
            response.view.difference = .init(part.difference(from: nil, bytesMax: 1 << 20) ?? [])
            (response.view.digest, response.view.index) = (.init(part.digest), part.index)
            let question: ViewQuestion = try #require(self.sent().last)
            self.views.answered(question, question.read(.success(response)), at: .start)
        }
        self.views.handle(.lost, at: .start)
        _ = self.sent()
        self.views.handle(.using("b"), at: self.now)
    }

    private func sent() -> [ViewQuestion] {
        var questions: [ViewQuestion] = []
        for directive in self.views.takeDirectives() {
            if case .ask(let question) = directive { questions.append(question) }
            if case .cancel(let number) = directive { self.cancelled.append(number) }
        }
        return questions
    }

    /// - Returns: the questions that follow.
    private func answer(_ question: ViewQuestion, unchanged: Range<UInt32>) -> [ViewQuestion] {
        var response: PeerResponse = .init()
        response.view.unchanged = Array(unchanged)
        self.views.answered(question, question.read(.success(response)), at: self.now)
        return self.sent()
    }

    private func confirmed() -> [ViewTopic] {
        self.topics.filter { topic in
            guard case .found(let found) = self.views.look(at: topic, canWait: true, at: self.now) else { return false }
            return found.view.lastContact == .zero
        }
    }

    @Test func oneExchangeConfirmsAllUnchangedViews() throws {
        let questions: [ViewQuestion] = self.sent()
        #expect(questions.map(\.request.view.compared.count) == [10] && self.confirmed().isEmpty)
        let next: [ViewQuestion] = self.answer(try #require(questions.first), unchanged: 0..<10)
        #expect(self.confirmed() == self.topics && next.map(\.topic) == self.topics)
        #expect(next.allSatisfy { $0.request.view.waitMs > 0 })
    }

    @Test func aChangedViewStaysOldUntilItsOwnAnswer() throws {
        let next: [ViewQuestion] = self.answer(try #require(self.sent().first), unchanged: 1..<99)
        self.views.handle(.renewed(LeaseRenewal(sent: self.now, serverContact: .zero, position: nil)), at: self.now)
        #expect(next.filter { $0.request.view.waitMs == 0 }.map(\.topic) == [self.topics[0]])
        #expect(self.confirmed() == Array(self.topics.dropFirst()))
    }

    @Test func afterARefusedComparisonEachViewIsAskedAbout() throws {
        let question: ViewQuestion = try #require(self.sent().first)
        self.views.answered(question, question.read(.success(.failure(.invalid, "unknown"))), at: self.now)
        let next: [ViewQuestion] = self.sent()
        #expect(next.map(\.topic) == self.topics && self.confirmed().isEmpty)
        #expect(next.allSatisfy { $0.request.view.waitMs == 0 && !$0.request.view.digest.isEmpty })
    }

    @Test func theLateAnswerOfAFormerServerConfirmsNothing() throws {
        let question: ViewQuestion = try #require(self.sent().first)
        self.views.handle(.using("c"), at: self.now)
        #expect(self.sent().count == 1)
        #expect(self.answer(question, unchanged: 0..<5).isEmpty && self.confirmed().isEmpty)
    }

    @Test func aViewThatIsPushedOutDoesNotEndTheComparison() throws {
        let question: ViewQuestion = try #require(self.sent().first)
        _ = self.views.look(at: .nodes, canWait: true, at: self.now)
        _ = self.sent()
        #expect(!self.cancelled.contains(question.number))
        #expect(self.answer(question, unchanged: 0..<10).count == 8)
    }
}
