import AccessPolicy
import ClusterAPI
import Protocol
import Registry
import Units

/// What agents are asked about at level 3. An answer is a number: the value of the last write, or 1 if a token may write.
enum Subject: Hashable, CustomStringConvertible {
    case service
    case intentions
    case token(Int)

    static let all: [Subject] = [.service, .intentions] + (0..<SimulatedTokens.count).map { .token($0) }
    private static let kind: String = "service-intentions"

    /// Nil for a token.
    var topic: ViewTopic? {
        switch self {
        case .service: .service(named: "db")
        case .intentions: .documents(Self.kind)
        case .token: nil
        }
    }

    var description: String {
        switch self {
        case .service: "the service"
        case .intentions: "the intentions"
        case .token(let number): "token \(number)"
        }
    }

    /// A command that gives a topic this value. For a token, its two lowest bits say what changes, and how.
    func command(_ value: UInt32) -> LogCommand {
        switch self {
        case .service:
            var command: LogCommand = .init()
            (command.register.node.name, command.register.node.address) = ("outside", "192.0.2.1")
            (command.register.service.name, command.register.service.port) = ("db", value)
            return command
        case .intentions:
            return DocumentStore.putting(Document(kind: Self.kind, name: "db", body: Array("\(value)".utf8)))
        case .token(let number):
            return value & 2 == 0
                ? SimulatedTokens.command(number, exists: value & 1 == 1)
                : SimulatedTokens.command(number, isAllowed: value & 1 == 1)
        }
    }

    func value(in registry: Registry) -> UInt32 {
        switch self {
        case .service: UInt32(registry.health(ofService: "db").value.first?.service.port ?? 0)
        case .intentions:
            registry.document(Self.kind, namedExactly: "db").value
                .flatMap { UInt32(String(decoding: $0.body, as: UTF8.self)) } ?? 0
        case .token(let number): SimulatedTokens.isAllowed(number, in: registry) ? 1 : 0
        }
    }
}

/// The state that the committed entries make, and all values that each subject has had, through all histories.
struct CommittedState {
    struct Version {
        let value: UInt32
        /// When the next one was committed.
        var until: UInt64 = .max
    }

    private(set) var registry: Registry = .init()
    private var versions: [Subject: [Version]] = [:]
    /// When the documents of each token were written last, even without an effect.
    private(set) var tokenChanges: [UInt64] = Array(repeating: 0, count: SimulatedTokens.count)
    /// When the present history began.
    private(set) var beganAt: UInt64 = 0

    init() { for subject in Subject.all { self.versions[subject] = [Version(value: 0)] } }

    func versions(of subject: Subject) -> [Version] { self.versions[subject] ?? [] }

    /// True if the subject has had this value at some moment from `time` on.
    func had(_ value: UInt32, _ subject: Subject, since time: UInt64) -> Bool {
        self.versions(of: subject).reversed().prefix { $0.until >= time }.contains { $0.value == value }
    }

    /// - Parameter envelope: nil for an entry without a command.
    /// - Returns: true if the entry has restored a backup.
    mutating func apply(_ envelope: LogEnvelope?, at index: LogIndex, term: Term, now: UInt64) throws -> Bool {
        guard let envelope else {
            self.registry.applyEmpty(at: index, term: term)
            return false
        }
        let isRestored: Bool = try self.registry.apply(envelope, at: index, term: term).everythingTouched
        if isRestored { self.beganAt = now }
        if let number = SimulatedTokens.number(changedBy: envelope.command) { self.tokenChanges[number] = now }
        self.note(at: now)
        return isRestored
    }

    /// The servers are replaced by empty ones.
    mutating func beginAnew(at now: UInt64) {
        (self.registry, self.beganAt) = (Registry(), now)
        self.note(at: now)
    }

    private mutating func note(at now: UInt64) {
        for subject in Subject.all {
            let value: UInt32 = subject.value(in: self.registry)
            guard var versions = self.versions[subject], versions.last?.value != value else { continue }
            versions[versions.count - 1].until = now
            self.versions[subject] = versions + [Version(value: value)]
        }
    }
}
