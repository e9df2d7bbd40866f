import AWS
import Logging
import NIOCore
import Synchronization
import Threads
import Units

/// Asks the items of `retry_join` while a node looks for servers, and keeps their last answers. Each item is asked in a task
/// of its own, so the node never waits for one. A node that has its servers asks nothing.
public final class ServerFinder: Sendable {
    private struct Question {
        var task: Task<Void, Never>?
        var pace: AskingPace
        /// Nil before the first answer. An answer stays until the next one, also through failures.
        var addresses: [String]?
        /// Whether a question has ended, with an answer or without.
        var wasAsked = false
        var hasTrouble: Bool = false
    }

    private let items: [JoinItem]
    private let spare: [String]
    private let ports: JoinPorts
    private let surroundings: Surroundings
    private let warnings: LogThrottle = .init(every: .minutes(1))
    /// One question for each item. Nil after `stop`.
    private let questions: Mutex<[Question]?>

    /// A node tries at most so many found addresses in one round. If a tag is on all machines of a cluster, and not
    /// only on its servers, each round gets another random choice of them.
    private static let choice = 32
    /// Like `choice`, for a new server, which must not overlook an existing cluster.
    private static let wideChoice = 1024

    /// - Parameters:
    ///   - spare: unlikely addresses. They are worth trying only while the node finds no server.
    ///   - interval: the longest pause between two questions to an item.
    public convenience init(_ items: [JoinItem], spare: [String], ports: JoinPorts, interval: Nanoseconds) {
        self.init(items, spare: spare, ports: ports, interval: interval, surroundings: .ofProcess())
    }

    public init(
        _ items: [JoinItem], spare: [String], ports: JoinPorts, interval: Nanoseconds, surroundings: Surroundings
    ) {
        self.items = items
        self.spare = spare
        self.ports = ports
        self.surroundings = surroundings
        self.questions = Mutex(items.map { _ in Question(pace: AskingPace(longest: interval)) })
    }

    public var names: [String] { self.items.map(\.name) }

    /// Returns the last answers at once, and asks the items that are due again. Call it at each attempt to find a server.
    /// - Returns: `host:port` of possible servers, and the names of the items that have never answered.
    public func look(logger: Logger) -> (addresses: [String], unanswered: [String]) {
        let questions = self.askDue(logger)
        return (Self.choose(Self.choice, of: questions) + self.spare, self.names(questions) { $0.addresses == nil })
    }

    /// Like `look`, with all found addresses. `awaited` names the items whose first question has not ended.
    public func survey(logger: Logger) -> (found: [String], spare: [String], unanswered: [String], awaited: [String]) {
        let questions = self.askDue(logger)
        return (
            Self.choose(Self.wideChoice, of: questions), self.spare, self.names(questions) { $0.addresses == nil },
            self.names(questions) { !$0.wasAsked }
        )
    }

    private func askDue(_ logger: Logger) -> [Question] {
        self.questions.withLock { questions in
            for (position, question) in (questions ?? []).enumerated()
            where question.task == nil && question.pace.isDue(at: .now) {
                questions?[position].task = Task { await self.ask(position, logger) }
            }
            return questions ?? self.items.map { _ in Question(pace: AskingPace(longest: .zero)) }
        }
    }

    /// Each item that has answered gets the same share of `count`.
    private static func choose(_ count: Int, of questions: [Question]) -> [String] {
        let answers = questions.compactMap(\.addresses)
        let share = max(1, count / max(1, answers.count))
        return answers.flatMap { $0.shuffled().prefix(share) }
    }

    private func names(_ questions: [Question], where isWanted: (Question) -> Bool) -> [String] {
        zip(self.items, questions).filter { isWanted($1) }.map(\.0.name)
    }

    /// Ends all requests and programs, and waits for that.
    public func stop() async {
        let tasks: [Task<Void, Never>] = self.questions.withLock { questions in
            defer { questions = nil }
            return questions?.compactMap(\.task) ?? []
        }
        for task in tasks { task.cancel() }
        for task in tasks { await task.value }
    }

    private func ask(_ position: Int, _ logger: Logger) async {
        let item = self.items[position]
        var found: [String]?
        var trouble: String?
        var isThrottled = false
        do {
            found = Set(try await item.addresses(self.ports, self.surroundings)).sorted()
        } catch {
            trouble = "\(error)"
            isThrottled = ["RequestLimitExceeded", "Throttling"].contains { "\(error)".contains($0) }
        }
        let now = ContinuousClock.now
        let isNews: Bool = self.questions.withLock { questions in
            guard var question = questions?[position] else { return false }
            defer { questions?[position] = question }
            let isChanged = question.hasTrouble || question.addresses != found
            question.task = nil
            question.wasAsked = true
            question.pace.asked(at: now, jitter: .random(in: 0...1), isThrottled: isThrottled)
            question.addresses = found ?? question.addresses
            question.hasTrouble = trouble != nil
            return trouble.map { self.warnings.isNew($0, of: item.name) } ?? isChanged
        }
        guard isNews else { return }
        if let trouble {
            logger.warning("retry_join finds no servers", metadata: ["item": "\(item.name)", "reason": "\(trouble)"])
        } else if let found {
            let list = found.prefix(8).joined(separator: ",") + (found.count > 8 ? " and \(found.count - 8) more" : "")
            logger.info("retry_join has found addresses", metadata: ["item": "\(item.name)", "addresses": "\(list)"])
        }
    }
}
