import Raft
import Units

/// Forms a single cluster from servers with empty logs.
///
/// Each server promises its membership to one founder at a time and stores this promise on disk. The founder is the
/// server with the lowest id. It writes the first log entry only after every expected server has promised.
///
/// Two clusters can't form. The founder of {A, B, C} needs a promise from each of A, B and C, and so does the founder
/// of any other configuration that contains one of them. A promise ends in only two cases, and in both of them every
/// expected server must answer with an empty log:
/// - The founder's data directory is gone, so its name answers with a new id. Then no server has anything that a
///   cluster of this founder could have acknowledged.
/// - The founder says that it has promised its membership to another server. It has thereby given up its own attempt,
///   because it founds a cluster only while its promise names itself. The founder's answer counts only if it was
///   requested after the promise was made; `generation` shows that. A founder gives up only for a server with a lower
///   id, which can appear after a server's disk was wiped.
public struct Bootstrap: Sendable {
    /// A server's promise to join this configuration and no other. It is durable before the server sends it.
    public struct Promise: Sendable, Equatable {
        public var founder: NodeID
        /// The ballot rises with each attempt of the same founder.
        public var ballot: UInt64
        public var configuration: Configuration

        public init(founder: NodeID, ballot: UInt64, configuration: Configuration) {
            self.founder = founder
            self.ballot = ballot
            self.configuration = configuration
        }
    }

    /// What a server reports about itself.
    public struct Answer: Sendable, Equatable {
        public var member: Member
        public var expect: Int
        /// True when the server's log is not empty, so a cluster exists.
        public var hasConfiguration: Bool
        /// The founder to which the server has promised its membership; nil for none.
        public var promisedTo: NodeID?

        public init(member: Member, expect: Int, hasConfiguration: Bool, promisedTo: NodeID? = nil) {
            self.member = member
            self.expect = expect
            self.hasConfiguration = hasConfiguration
            self.promisedTo = promisedTo
        }
    }

    public enum Step: Sendable, Equatable {
        /// The cluster can't be founded yet; the text says what is missing.
        case wait(String)
        /// A cluster exists. Ask these servers to add this one.
        case join([Member])
        /// Make this promise durable and ask the other servers for the same promise. Found the cluster when all have
        /// agreed and this server's promise is still the same.
        case prepare(Promise)
        /// The promise is no longer binding. Continue with the next round.
        case forget
    }

    public let me: Member
    public let expect: Int
    public private(set) var promise: Promise?
    /// The generation rises with each promise that this server makes. A round uses the value from before its first
    /// question.
    public private(set) var generation: UInt64 = 0

    public init(me: Member, expect: Int, promise: Promise?) {
        self.me = me
        self.expect = expect
        self.promise = promise
    }

    /// Evaluates one round.
    /// - Parameters:
    ///   - answers: the answers of all servers that replied, without this one.
    ///   - generation: the value of `generation` before the first server was asked.
    public mutating func round(_ answers: [Answer], asked generation: UInt64) -> Step {
        let others = answers.filter { $0.member.id != self.me.id }
        let existing = others.filter(\.hasConfiguration)
        if !existing.isEmpty { return .join(existing.map(\.member)) }
        guard self.expect > 0 else {
            return .wait("bootstrap_expect is not set, so this server waits for an existing cluster")
        }
        if let other = others.first(where: { $0.expect != self.expect }) {
            return .wait(
                "bootstrap_expect is \(other.expect) on \(other.member.name), but \(self.expect) here: "
                    + "set the same number on all servers"
            )
        }
        var members = [self.me]
        for answer in others where !members.contains(where: { $0.id == answer.member.id }) {
            if let twin = members.first(where: { $0.name == answer.member.name }) {
                return .wait(
                    "the servers at \(twin.address) and \(answer.member.address) have the same name, "
                        + "\(twin.name): rename one"
                )
            }
            members.append(answer.member)
        }
        guard members.count == self.expect else {
            return .wait("\(members.count) of \(self.expect) expected servers have responded")
        }
        guard generation == self.generation else {
            return .wait("another server is also creating the cluster: trying again")
        }
        return self.found(members, others)
    }

    private mutating func found(_ members: [Member], _ others: [Answer]) -> Step {
        if let promise = self.promise, promise.founder != self.me.id {
            if let founder = others.first(where: { $0.member.id == promise.founder }) {
                if founder.promisedTo != promise.founder {
                    self.promise = nil
                    return .forget
                }
            } else {
                let name = promise.configuration.member(promise.founder)?.name
                guard members.contains(where: { $0.name == name }) else {
                    return .wait(
                        "\(name ?? promise.founder.description) has begun to create the cluster, but does not respond")
                }
                self.promise = nil
                return .forget
            }
        }
        let configuration = Configuration(voters: members)
        guard configuration.voters.first?.id == self.me.id else {
            return .wait("\(configuration.voters.first?.name ?? "another server") creates the cluster")
        }
        if let promise = self.promise, promise.founder != self.me.id {
            return .wait(
                "\(promise.configuration.member(promise.founder)?.name ?? "another server") has begun to create "
                    + "the cluster"
            )
        }
        let promise = Promise(
            founder: self.me.id, ballot: (self.promise?.ballot ?? 0) + 1, configuration: configuration)
        self.promise = promise
        return .prepare(promise)
    }

    /// Another server asks for this server's promise. If this returns true, the promise must be durable before the
    /// answer is sent.
    public mutating func prepare(_ asked: Promise, logIsEmpty: Bool) -> Bool {
        guard logIsEmpty, asked.founder != self.me.id,
            asked.configuration.voters.contains(where: { $0.id == self.me.id }),
            asked.configuration.voters.contains(where: { $0.id == asked.founder })
        else { return false }
        if let promise = self.promise {
            let isNextAttempt = promise.founder == asked.founder && promise.ballot < asked.ballot
            let givesOwnUp = promise.founder == self.me.id && asked.founder < self.me.id
            guard isNextAttempt || givesOwnUp else { return false }
        }
        self.promise = asked
        self.generation += 1
        return true
    }
}
