import AccessPolicy
import ClusterAPI
import Protocol
import Units

/// Keeps the rights of tokens on a client agent. It decides when a server is asked, and whether a request waits for that. This
/// value has no clock and no network, so the simulator runs it, too.
public struct KnownCallers: Sendable {
    /// The time of a call.
    public struct Moment: Sendable {
        public var now: Instant
        /// Nanoseconds since 1970.
        public var wallTime: UInt64

        public init(_ now: Instant, wallTime: UInt64) {
            self.now = now
            self.wallTime = wallTime
        }
    }

    /// A question to a server about the rights of one token. It must end with `answered`, `refreshed` or `abandon`.
    public struct Question: Sendable {
        /// The server's answer must include the change of access lists with this index.
        public let since: UInt64
        let token: TokenMark
        let hash: String
        let number: UInt64
        let epoch: UInt64
        let asked: Moment
    }

    public enum Finding: Sendable {
        /// - Parameter refresh: must be asked in the background.
        case known(Caller, refresh: Question? = nil)
        /// The request must wait for the answer.
        case ask(Question)
    }

    struct Entry {
        var caller: Caller
        /// Nil for rights that no server has told.
        var proof: TokenProof?
        /// When a server was asked, and the epoch whose changes the answer includes. Nil for rights from the disk or by the
        /// down policy.
        var confirmed: (asked: Instant, epoch: UInt64)?
        /// The time until which the rights can count while no server answers.
        var extendsUntil: Instant
        /// Requests use the rights without a further look until this time and within this epoch.
        var good: (until: Instant, epoch: UInt64)
        /// Renewals of the lease confirm the rights up to this time. Then a server is asked, which renews those on the disk, too.
        var renewableUntil: Instant = .start
    }

    /// The questions about one token that are under way.
    private struct Open {
        var count: Int = 0
        var isRefreshing: Bool = false
        /// The last answer, nil for a refusal, and the last question that was asked before it came.
        var last: (proof: TokenProof?, overlapsThrough: UInt64)?
    }

    private enum Reach { case server, searching, away }

    public static let askingTime: Nanoseconds = .seconds(3)
    /// After a failure, requests use the rights that are known, and don't wait for a server, for this long.
    private static let pauseAfterLoss = Nanoseconds.seconds(2)

    private let settings: AccessSettings
    var entries: RecentTable<TokenMark, Entry> = RecentTable(limit: 8_192)
    /// What `allow` or `deny` has given. Any made-up token gets an entry, so these must not push out the others.
    private var byPolicy: RecentTable<TokenMark, Entry> = RecentTable(limit: 1_024)
    /// When the last successful renewal of the lease was sent.
    private var renewed: Instant = .start
    /// Nil unless the down policy extends the rights that are known.
    public internal(set) var stored: StoredCallers?
    var changes: Changes = .init()
    /// When a question had no answer, and why. Nil since a server has answered.
    var loss: (at: Instant, error: ClusterError)?
    private var reach: Reach = .server
    private var isInLargeCluster: Bool = false
    private var open: [TokenMark: Open] = [:]
    private var lastNumber: UInt64 = 0
    private var nextTidying: Instant = .start

    public init(settings: AccessSettings, stored: StoredCallers? = nil) {
        self.settings = settings
        self.stored = settings.downPolicy.extends ? stored : nil
    }

    var isAway: Bool { self.reach == .away }

    /// In a large cluster, the search for another server can outlast a question. That is no outage, so the down policy must wait.
    var awaitsOtherServer: Bool { self.reach == .searching && self.isInLargeCluster }

    /// The epoch increases whenever rights may have changed.
    public var epoch: UInt64 { self.changes.epoch }

    public mutating func handle(_ event: LinkEvent) {
        switch event {
        case .using: (self.reach, self.loss, self.changes.wait, self.changes.needsNewWait) = (.server, nil, nil, true)
        case .lost: (self.reach, self.changes.wait) = (.searching, nil)
        case .away: self.reach = .away
        case .renewed(let renewal):
            self.isInLargeCluster = renewal.extraTime > .zero
            self.note(renewal)
            self.renewed = renewal.sent
        case .newHistory:
            // A server has just answered. Requests that come before `using` must wait for it.
            if self.reach == .away { self.reach = .searching }
            self.loss = nil
            self.entries.removeAll { _ in true }
            self.forget(Set(self.stored?.proofs ?? []))
            self.changes = Changes(after: self.changes)
            self.changes.needsNewWait = true
        }
    }

    /// Forgets the rights that can't count any more, twice a minute at most. Call this only while a server answers: nothing
    /// grows in an outage, and rights that a wrong clock has removed then would not come back.
    /// - Returns: false if it was too early.
    @discardableResult
    public mutating func tidy(at moment: Moment) -> Bool {
        guard moment.now >= self.nextTidying else { return false }
        self.nextTidying = moment.now + .seconds(30)
        let life: Nanoseconds = max(
            self.settings.tokenTTL, self.settings.downPolicy.extends ? self.settings.longestExtension : .zero)
        self.entries.removeAll { entry in
            let end: Instant = entry.confirmed.map { max($0.asked, entry.renewableUntil) + life } ?? entry.extendsUntil
            return entry.caller.isExpired(at: moment.wallTime) || moment.now >= max(end, entry.good.until)
        }
        self.stored?.tidy(at: moment)
        return true
    }

    // MARK: - Requests

    /// The token's caller, if there is nothing to decide.
    public mutating func known(_ token: TokenMark, at moment: Moment) -> Caller? {
        guard let entry = self.entries[token] ?? self.byPolicy[token], !entry.caller.isExpired(at: moment.wallTime)
        else { return nil }
        if entry.good.epoch == self.epoch, moment.now < entry.good.until { return entry.caller }
        return moment.now < self.renew(entry, of: token) ? entry.caller : nil
    }

    /// Confirms the rights as far as the renewals of the lease allow.
    /// - Returns: until when they are good.
    private mutating func renew(_ entry: Entry, of token: TokenMark) -> Instant {
        guard let confirmed = entry.confirmed,
            confirmed.epoch == self.epoch || self.changes.verifiedEpoch == self.epoch,
            let quiet = self.changes.quiet, quiet.tokens.contains(entry.caller.accessor),
            case let time = min(quiet.until, entry.renewableUntil), time > confirmed.asked
        else { return .start }
        var entry: Entry = entry
        self.confirm(&entry, at: time)
        self.entries[token] = entry
        return entry.good.until
    }

    private func confirm(_ entry: inout Entry, at time: Instant) {
        (entry.confirmed, entry.extendsUntil) = ((time, self.epoch), time + self.settings.longestExtension)
        entry.good = (time + Nanoseconds(self.settings.tokenTTL.rawValue / 4 * 3), self.epoch)
    }

    public mutating func find(_ secret: String, at moment: Moment) throws(CallerFailure) -> Finding {
        let token: TokenMark = .init(secret)
        if let caller = self.known(token, at: moment) { return .known(caller) }
        let hash: String = TokenProof.hash(ofSecret: secret)
        let pause: ClusterError? = self.loss.flatMap { moment.now.since($0.at) < Self.pauseAfterLoss ? $0.error : nil }
        if let caller = self.useAgain(token, at: moment) {
            guard self.reach == .server, pause == nil, self.open[token]?.isRefreshing != true else {
                return .known(caller)
            }
            let question: Question = self.question(token, hash, at: moment)
            self.open[token]?.isRefreshing = true
            return .known(caller, refresh: question)
        }
        if pause != nil || self.reach == .away, let caller = self.withoutServers(token, hash, at: moment) {
            return .known(caller)
        }
        if let pause { throw .unreachable(pause) }
        // Nothing else can answer, and a server may be back in time.
        return .ask(self.question(token, hash, at: moment))
    }

    /// Rights that a server has told or checked since the last change count until the token's time is over. They count longer only while a server has not
    /// answered. A token in steady use is asked for before its time ends, so its requests never wait.
    private mutating func useAgain(_ token: TokenMark, at moment: Moment) -> Caller? {
        guard var entry = self.entries[token], let confirmed = entry.confirmed,
            confirmed.epoch == self.epoch || self.changes.verifiedEpoch == self.epoch,
            !entry.caller.isExpired(at: moment.wallTime)
        else { return nil }
        var end: Instant = confirmed.asked + self.settings.tokenTTL
        let isUnanswered: Bool = self.reach != .server || self.loss != nil || self.open[token]?.isRefreshing == true
        if self.settings.downPolicy == .asyncCache || (self.settings.downPolicy.extends && isUnanswered) {
            end = max(end, entry.extendsUntil)
        }
        guard moment.now < end else { return nil }
        entry.good = (min(end, moment.now + .seconds(1)), self.epoch)
        self.entries[token] = entry
        return entry.caller
    }

    /// The rights of a token that can't be asked for now, as `down_policy` says.
    private mutating func withoutServers(_ token: TokenMark, _ hash: String, at moment: Moment) -> Caller? {
        var entry: Entry = .init(
            caller: .nobody, extendsUntil: .start, good: (moment.now + Self.pauseAfterLoss, self.epoch))
        switch self.settings.downPolicy {
        case .deny, .allow:
            if self.settings.downPolicy == .allow { entry.caller = Self.unrestricted }
            self.entries[token] = nil
            self.byPolicy[token] = entry
        case .extendCache, .asyncCache:
            if let known = self.entries[token] {
                guard moment.now < known.extendsUntil, !known.caller.isExpired(at: moment.wallTime) else { return nil }
                (entry.caller, entry.proof, entry.confirmed, entry.extendsUntil) =
                    (known.caller, known.proof, known.confirmed, known.extendsUntil)
            } else {
                guard let stored = self.stored?.caller(hash, at: moment.wallTime) else { return nil }
                (entry.caller, entry.proof, entry.extendsUntil) = (
                    stored.caller, stored.proof, moment.now + stored.rest
                )
            }
            entry.good.until = min(entry.good.until, entry.extendsUntil)
            self.entries[token] = entry
        }
        return entry.caller
    }

    private static let unrestricted = Caller(.anonymous, rights: AccessRights([], defaultPolicy: .allow))

    /// A proxy uses this token. For the next hour, its stored rights don't give way to those of other clients.
    public mutating func prefer(_ secret: String, at moment: Moment) {
        let hash: String = TokenProof.hash(ofSecret: secret)
        defer { self.stored?.noteProxy(hash, at: moment.now) }
        guard self.stored?.isOfProxy(hash) == false, let entry = self.entries[TokenMark(secret)],
            let confirmed = entry.confirmed,
            let proof = entry.proof
        else { return }
        let age: UInt64 = min(moment.now.since(confirmed.asked).rawValue, moment.wallTime)
        self.stored?.put(entry.caller, proof, hash, confirmed: moment.wallTime - age, isOfProxy: true)
    }

    // MARK: - Answers

    private mutating func question(_ token: TokenMark, _ hash: String, at moment: Moment) -> Question {
        self.lastNumber += 1
        self.open[token, default: Open()].count += 1
        return Question(
            since: self.changes.newest, token: token, hash: hash, number: self.lastNumber, epoch: self.epoch,
            asked: moment)
    }

    /// Ends a question whose answer is no longer needed.
    public mutating func abandon(_ question: Question) {
        self.open[question.token]?.count -= 1
        if self.open[question.token]?.count == 0 { self.open[question.token] = nil }
    }

    /// A server has answered the question of a waiting request, or none could be reached.
    public mutating func answered(
        _ question: Question, _ answer: Result<Caller, ClusterError>, at moment: Moment
    ) throws(CallerFailure) -> Caller {
        switch self.learn(question, answer, at: moment) {
        case .success(let caller): return caller
        case .failure(.unreachable(let error)) where self.isOutage(error, after: question):
            guard let caller = self.withoutServers(question.token, question.hash, at: moment) else {
                throw .unreachable(error)
            }
            return caller
        case .failure(let failure): throw failure
        }
    }

    /// An answer is not kept if rights have changed since its question. The token would then not work in an outage, so it is
    /// asked for once more in the background. Call this after `answered` has returned a caller.
    public mutating func repetition(of question: Question, at moment: Moment) -> Question? {
        guard question.epoch != self.epoch, self.entries[question.token] == nil, self.open[question.token] == nil,
            self.reach == .server, self.loss == nil
        else { return nil }
        let again: Question = self.question(question.token, question.hash, at: moment)
        self.open[question.token]?.isRefreshing = true
        return again
    }

    /// Like `answered`, for a question in the background.
    public mutating func refreshed(_ question: Question, _ answer: Result<Caller, ClusterError>, at moment: Moment) {
        self.open[question.token]?.isRefreshing = false
        _ = self.learn(question, answer, at: moment)
    }

    private mutating func learn(
        _ question: Question, _ answer: Result<Caller, ClusterError>, at moment: Moment
    ) -> Result<Caller, CallerFailure> {
        defer { self.abandon(question) }
        let result: Result<Caller, CallerFailure>
        switch answer {
        case .success(let caller): result = .success(caller)
        // The servers don't use access control yet. This agent asks again after the token's time.
        case .failure(.refused(.noAccessControl, _)): result = .success(.everybody)
        case .failure(.refused(let kind, let text))
        where kind == .denied || text == AccessRefusal.tooManyUnknownTokens.text:
            result = .failure(.refused(AccessRefusal(text)))
        case .failure(let error):
            if self.isOutage(error, after: question) { self.loss = (moment.now, error) }
            return .failure(.unreachable(error))
        }
        self.loss = nil
        self.byPolicy[question.token] = nil
        self.keep(try? result.get(), for: question)
        return result
    }

    /// Any caller can make a server busy, so that must not bring the down policy into force. If the server is only slow, or
    /// may be stopping, known rights can go on. But nobody gets or loses all rights for it.
    private func isOutage(_ error: ClusterError, after question: Question) -> Bool {
        if case .overloaded = error { return false }
        if error.answer.kind == .tooMany { return false }
        if self.settings.downPolicy.extends || self.reach != .server { return true }
        return error.answer.kind != .unavailable && self.renewed <= question.asked.now
    }

    /// An answer is kept only if it is surely the newest. It is not if rights have changed since the question, or if another
    /// answer has overtaken it. Then it is good for its own request, and it ends other rights that the agent has kept.
    /// - Parameter caller: nil for a refusal.
    private mutating func keep(_ caller: Caller?, for question: Question) {
        let (token, hash): (TokenMark, String) = (question.token, question.hash)
        let proof: TokenProof? = caller.map { TokenProof($0, secretHash: hash) }
        let last: (proof: TokenProof?, overlapsThrough: UInt64)? = self.open[token]?.last
        let isOvertaken: Bool = question.number <= last?.overlapsThrough ?? 0
        if !isOvertaken || last?.proof != proof { self.open[token]?.last = (proof, self.lastNumber) }
        guard let caller, let proof, !isOvertaken, question.epoch == self.epoch else {
            if proof == nil || self.entries[token]?.proof != proof { self.entries[token] = nil }
            if self.stored?.proof(hash) != proof { self.stored?.remove(hash) }
            return
        }
        let asked: Instant = question.asked.now
        var entry: Entry = .init(caller: caller, proof: proof, extendsUntil: .start, good: (.start, self.epoch))
        self.confirm(&entry, at: asked)
        entry.renewableUntil = asked + Nanoseconds(self.settings.longestExtension.rawValue / 48)
        self.entries[token] = entry
        if self.changes.wait?.tokens.contains(caller.accessor) == false { self.changes.needsNewWait = true }
        self.stored?.put(caller, proof, hash, confirmed: question.asked.wallTime)
    }
}

extension AccessSettings.DownPolicy {
    /// True if known rights go on while no server answers.
    fileprivate var extends: Bool { self == .extendCache || self == .asyncCache }
}
