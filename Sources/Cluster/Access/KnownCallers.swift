import AccessPolicy
import Units

/// Keeps the rights of tokens on a client agent, and decides when a server must be asked. This value has no clock and no
/// network, so the simulator runs it, too.
package struct KnownCallers: Sendable {
    /// The time of a call.
    package struct Moment: Sendable {
        package var now: Instant
        /// Nanoseconds since 1970.
        package var wallTime: UInt64

        package init(_ now: Instant, wallTime: UInt64) {
            self.now = now
            self.wallTime = wallTime
        }
    }

    /// A question to a server about the rights of one token.
    package struct Question: Sendable {
        package let token: TokenMark
        /// The server's answer must include the change of access lists with this index.
        package let since: UInt64
        let epoch: UInt64
    }

    package enum Finding: Sendable {
        case known(Caller)
        /// `answered` must be called with the result.
        case ask(Question)
    }

    private struct Entry {
        var caller: Caller
        /// When a server was asked.
        var asked: Instant
        /// From then on, a server must be asked again.
        var goodUntil: Instant
        /// The state of the access lists that the answer includes.
        var epoch: UInt64
        /// Nil for rights that no server has told.
        var proof: TokenProof?
    }

    private let settings: AccessSettings
    private var entries = RecentTable<TokenMark, Entry>(limit: 8_192)
    /// Increases with every change that the servers report.
    private(set) var epoch: UInt64 = 0
    /// The index of the newest change that the servers have reported.
    private var newest: UInt64 = 0
    /// When no server could be reached for the last time.
    private var lost: Instant?
    /// Why no server answered then.
    private var loss = ClusterError.noServers

    /// After a failure, requests use the rights that are known, and don't wait for a server, for this long.
    private static let pauseAfterLoss = Nanoseconds.seconds(2)

    package init(settings: AccessSettings) { self.settings = settings }

    /// The servers report the last change of tokens, policies and roles.
    package mutating func changed(to index: UInt64) {
        self.epoch += 1
        self.newest = max(self.newest, index)
    }

    /// All that this agent would go on with if the servers were lost now.
    var proofs: [TokenProof] { self.entries.values.compactMap(\.proof) }

    /// A server has said that these tokens have ended or have other rights.
    mutating func forget(_ proofs: Set<TokenProof>) {
        self.entries.removeAll { $0.proof.map(proofs.contains) ?? false }
    }

    /// The token's caller, if no server needs to be asked.
    package mutating func known(_ token: TokenMark, at moment: Moment) -> Caller? {
        guard let entry = self.entries[token], entry.epoch == self.epoch, moment.now < entry.goodUntil,
            !entry.caller.isExpired(at: moment.wallTime)
        else { return nil }
        return entry.caller
    }

    /// The last rights that are known, however old they are, and when a server was asked for them.
    mutating func last(_ token: TokenMark) -> (caller: Caller, asked: Instant)? {
        self.entries[token].map { ($0.caller, $0.asked) }
    }

    package mutating func find(_ token: TokenMark, at moment: Moment) throws(CallerFailure) -> Finding {
        if let caller = self.known(token, at: moment) { return .known(caller) }
        if let lost = self.lost, moment.now.since(lost) < Self.pauseAfterLoss {
            return .known(try self.withoutServers(token, self.loss, at: moment))
        }
        return .ask(Question(token: token, since: self.newest, epoch: self.epoch))
    }

    /// A server has answered, or none could be reached.
    /// - Parameter asked: when the question was sent.
    package mutating func answered(
        _ question: Question, _ answer: Result<Caller, ClusterError>, proof: TokenProof? = nil, asked: Instant,
        at moment: Moment
    ) throws(CallerFailure) -> Caller {
        switch answer {
        case .success(let caller):
            self.lost = nil
            self.keep(caller, proof, for: question, asked)
            return caller
        // The servers don't use access control yet. This agent asks again after the token's time.
        case .failure(.refused(status: 401, _)):
            self.lost = nil
            self.keep(.everybody, TokenProof(.everybody, secretHash: ""), for: question, asked)
            return .everybody
        case .failure(.refused(let status, let text))
        where status == 403 || text == AccessRefusal.tooManyUnknownTokens.text:
            self.lost = nil
            self.entries[question.token] = nil
            throw .refused(AccessRefusal(text))
        case .failure(let error):
            (self.lost, self.loss) = (moment.now, error)
            return try self.withoutServers(question.token, error, at: moment)
        }
    }

    /// Rights that have changed since the question are good for the request that has asked, and for no other.
    private mutating func keep(_ caller: Caller, _ proof: TokenProof?, for question: Question, _ asked: Instant) {
        if question.epoch == self.epoch {
            self.entries[question.token] = Entry(
                caller: caller, asked: asked, goodUntil: asked + self.settings.tokenTTL, epoch: self.epoch, proof: proof
            )
        } else if let known = self.entries[question.token], known.asked <= asked, known.proof != proof {
            // The agent has learnt that its earlier rights are wrong.
            self.entries[question.token] = nil
        }
    }

    /// The rights of a token that can't be asked for now, as `down_policy` says.
    private mutating func withoutServers(
        _ token: TokenMark, _ error: ClusterError, at moment: Moment
    ) throws(CallerFailure) -> Caller {
        // Good until the servers are looked for again.
        let end = (self.lost ?? moment.now) + Self.pauseAfterLoss
        var entry = Entry(caller: .nobody, asked: moment.now, goodUntil: end, epoch: self.epoch)
        switch self.settings.downPolicy {
        case .deny: break
        case .allow: entry.caller = Self.unrestricted
        case .extendCache, .asyncCache:
            guard let known = self.entries[token], moment.now.since(known.asked) < self.settings.longestExtension,
                !known.caller.isExpired(at: moment.wallTime)
            else { throw .unreachable(error) }
            (entry.caller, entry.asked, entry.proof) = (known.caller, known.asked, known.proof)
        }
        self.entries[token] = entry
        return entry.caller
    }

    private static let unrestricted = Caller(.anonymous, rights: AccessRights([], defaultPolicy: .allow))
}
