import ClusterAPI
import NodeParts
import Protocol
import Registry
import Transport
import Units

/// Decides which server a client agent uses, when it renews its lease, and when the servers have another history. This value
/// has no clock and no network, so the simulator runs it, too. The shell follows the directives in order, and calls `tick` at
/// `nextDeadline`.
public struct LinkCore: Sendable {
    public enum Directive: Sendable {
        /// Resolve this name, and call `lookedUp`.
        case lookUp(String, number: UInt64)
        /// Ask for the lease, and call `answered` within `answerTime`.
        case askLease(of: String, isFirst: Bool, number: UInt64)
        /// Close the connection to this address. That ends the calls which wait for it.
        case close(String)
        case announce(LinkEvent)
        /// The server works, so this is the time to renew the certificate.
        case maintain(server: String)
        case trace(Trace)
    }

    /// An event for the log.
    public enum Trace: Sendable {
        case lost(String, reason: String)
        case leaving(String, reason: String)
        case notAccepted(String, reason: String)
        case noServer(reason: String)
        case newHistory(from: HistoryPosition, to: HistoryPosition)
    }

    /// The server in use.
    struct Chosen {
        let address: String
        /// Nil while a request for the lease is under way.
        var renewAt: Instant?
        var renewals: UInt64 = 0
        /// Why the server refuses the lease. It stays in use until another server is found.
        var refusal: String?
        /// False if it was taken for want of a better one, and has not caught up with a leader since.
        var isCaughtUp: Bool = true
    }

    struct Call {
        let address: String
        let isFirst: Bool
        /// False for the server in use.
        let isOfSearch: Bool
        let sent: Instant
        /// The highest index that the agent had seen when the request was sent.
        let seen: LogIndex
    }

    public static let leaseTimeout: Nanoseconds = .seconds(2)
    /// After this time without a server, the servers count as away. An election takes less.
    private static let timeLimit: Nanoseconds = .seconds(3)
    /// How long a former server may still answer pending requests.
    private static let farewell: Nanoseconds = .seconds(10)

    public var candidates: ServerCandidates
    /// The wall clock minus the clock of `now`, in nanoseconds.
    var wallClockOffset: UInt64 = 0
    /// True if the node was in the catalog according to the last answer to a lease.
    public private(set) var isInCatalog: Bool = true
    public private(set) var isAway: Bool = false
    private(set) var newHistory: NewHistory?
    /// Set if that history is the old one at an earlier index. No restore or recovery does that.
    private(set) var rollback: (from: LogIndex, to: LogIndex)?
    private(set) var chosen: Chosen?
    /// Nil while the server in use works.
    var search: Search?
    var calls: [UInt64: Call] = [:]
    /// Former servers, with the time at which their connections are closed.
    private(set) var retiring: [String: Instant] = [:]
    /// The reason why a server does not accept this agent, by its address. Empty while a server works.
    private(set) var refusals: [String: String] = [:]
    private(set) var lastFailure: String = "no address of a server is known"
    private(set) var hadServer: Bool = false
    /// True if a server without a leader has answered in the last round of the search.
    var hearsLeaderless: Bool = false
    /// See `Registry.spreadTime`. Zero until a server has said it.
    public private(set) var spreadTime: Nanoseconds = .zero
    /// When the last accepted request for the lease was sent.
    private(set) var renewedAt: Instant = .start
    var random: SplitMix64
    var directives: [Directive] = []
    private var position: HistoryPosition
    /// The newest state that a view has shown in this history. It may be up to `leaseInterval` newer than `position`.
    private var shownIndex: LogIndex = .zero
    private var awayAt: Instant?
    /// After a move has failed, the agent tries no other before this time.
    private var nextMove: Instant = .start
    private var lastNumber: UInt64 = 0

    /// - Parameter position: what the agent had seen before this start.
    public init(candidates: ServerCandidates, position: HistoryPosition, seed: UInt64) {
        self.candidates = candidates
        self.position = position
        self.random = SplitMix64(seed: seed)
    }

    public var server: String? { self.chosen?.address }

    /// The servers of a large cluster are slow while thousands of agents connect. Those that gave up would begin again.
    public var answerTime: Nanoseconds { Self.leaseTimeout + self.extraTimeLimit }
    private var extraTimeLimit: Nanoseconds { min(self.spreadTime + self.spreadTime, .milliseconds(2500)) }

    /// The event that describes the present, for somebody who has missed the earlier ones.
    public var standing: LinkEvent { self.server.map { .using($0) } ?? (self.isAway ? .away : .lost) }

    /// Why no server is in use.
    public var withoutServer: ClusterError {
        guard let refusal = self.refusals.min(by: { $0.key < $1.key }) else {
            return self.hearsLeaderless ? .noLeader : .noServers
        }
        return .notAccepted("The connection to the server at \(refusal.key) is refused: \(refusal.value)")
    }

    public var nextDeadline: Instant? {
        [self.chosen?.renewAt, self.search?.nextDeadline, self.awayAt, self.retiring.values.min()]
            .compactMap { $0 }.min()
    }

    // MARK: - Inputs

    /// The shell calls this before each other input. A lower index does not count: views may take the rows of a server that was
    /// set back before it accepts the lease.
    public mutating func note(shown index: LogIndex) { self.shownIndex = max(self.shownIndex, index) }

    /// Begins the first search.
    public mutating func start(at now: Instant) -> [Directive] {
        self.loseServer(at: now)
        return self.tick(at: now)
    }

    public mutating func tick(at now: Instant) -> [Directive] {
        if let chosen = self.chosen, let due = chosen.renewAt, due <= now {
            self.chosen?.renewAt = nil
            self.askLease(of: chosen.address, isFirst: !chosen.isCaughtUp, at: now)
        }
        if let due = self.awayAt, due <= now { self.becomeAway() }
        for address in self.retiring.filter({ $0.value <= now }).keys.sorted() {
            self.retiring[address] = nil
            self.directives.append(.close(address))
        }
        self.continueSearch(at: now)
        defer { self.directives = [] }
        return self.directives
    }

    /// The connection to this address has ended.
    public mutating func lost(_ address: String, reason: String, at now: Instant) -> [Directive] {
        if self.server == address { self.drop(address, reason: reason, at: now) }
        self.closeKeptConnection(to: address)
        return self.tick(at: now)
    }

    public mutating func answered(
        _ number: UInt64, _ result: Result<PeerResponse, TransportError>, at now: Instant
    ) -> [Directive] {
        guard let call = self.calls.removeValue(forKey: number) else { return [] }
        if case .success(let response) = result, case .ack(let ack) = response.kind {
            self.spreadTime = .milliseconds(UInt64(min(ack.spreadMs, 60_000)))
        }
        if call.isOfSearch, (try? result.get())?.error.isEmpty != true { self.hurrySearch(at: now) }
        switch result {
        case .failure(.overloaded) where !call.isOfSearch:
            // The server is busy, but there. A new connection would only ask for the same responses again.
            self.chosen?.renewAt = now + .milliseconds(100)
        case .failure(let error):
            self.lastFailure = "\(error)"
            if case .refused(_, let reason, _) = error { self.note(refusal: reason, of: call.address) }
            if case .timedOut = error, call.isOfSearch { self.search?.hasTimedOut = true }
            if case .unreachable = error { self.note(refusal: nil, of: call.address) }
            if case .unreachable(_, _, .machine) = error, self.search?.former?.address == call.address {
                self.search?.former?.hasEnded = true
            }
            if self.search?.kept == call.address { self.search?.kept = nil }
            // The connection would try again and again until the round ends, which takes long in a large cluster.
            if call.isOfSearch, self.spreadTime > .zero, self.retiring[call.address] == nil {
                self.directives.append(.close(call.address))
            }
            if !call.isOfSearch { self.drop(call.address, reason: "\(error)", at: now) }
        case .success(let response) where !response.error.isEmpty:
            self.lastFailure = "\(call.address): \(response.error)"
            self.note(refusal: response.failureKind == .denied ? response.error : nil, of: call.address)
            self.search?.hasHeardServer = true
            if call.isOfSearch {
                self.noteLeaderless(call.address, response)
                if response.failureKind == .unavailable {
                    self.keepConnection(to: call.address, isStarting: response.ack.applied == 0, at: now)
                }
            } else {
                self.leave(call.address, because: response.error, at: now)
            }
        case .success(let response): self.keep(call, response, at: now)
        }
        return self.tick(at: now)
    }

    /// Closes the connection to a server that is not in use, after its pending requests have had some time.
    mutating func retire(_ address: String, at now: Instant) {
        if address != self.server { self.retiring[address] = now + Self.farewell }
    }

    // MARK: - The server in use

    mutating func nextNumber() -> UInt64 {
        self.lastNumber += 1
        return self.lastNumber
    }

    mutating func askLease(of address: String, isFirst: Bool, at now: Instant) {
        let number: UInt64 = self.nextNumber()
        self.calls[number] = Call(
            address: address, isFirst: isFirst, isOfSearch: address != self.server, sent: now,
            seen: max(self.position.applied, self.shownIndex))
        self.directives.append(.askLease(of: address, isFirst: isFirst, number: number))
    }

    private mutating func keep(_ call: Call, _ response: PeerResponse, at now: Instant) {
        self.isInCatalog = response.errorCode != NodeProtocol.unknownNode
        (self.refusals, self.renewedAt) = ([:], call.sent)
        self.advance(to: response.ack, after: call, at: now)
        if call.isOfSearch { self.choose(call.address, at: now) }
        self.endSearch()
        let renewals: UInt64 = self.chosen?.renewals ?? 0
        self.chosen = Chosen(address: call.address, renewAt: self.renewal(after: call.sent), renewals: renewals + 1)
        let renewal: LeaseRenewal = .init(
            sent: call.sent, serverContact: Nanoseconds(response.ack.lastContactNs),
            position: self.position,
            extraTime: Nanoseconds(
                NodeProtocol.leaseInterval(for: self.spreadTime).rawValue - NodeProtocol.leaseInterval.rawValue),
            farAges: response.ack.farAges)
        self.directives.append(.announce(.renewed(renewal)))
        if self.spreadTime < .seconds(1) || renewals.isMultiple(of: 3) {
            self.directives.append(.maintain(server: call.address))
        }
        self.move(to: response.ack.moveTo, at: now)
    }

    /// In a large cluster, agents renew at full twentieths of a second. If their clocks agree, a server wakes once for many.
    private func renewal(after sent: Instant) -> Instant {
        let due: UInt64 = (sent + NodeProtocol.leaseInterval(for: self.spreadTime)).rawValue
        guard self.spreadTime > .zero else { return Instant(nanoseconds: due) }
        return Instant(nanoseconds: due - (due &+ self.wallClockOffset) % 50_000_000)
    }

    /// Tries a server with fewer agents once. The agent stays unless that one agrees before the next renewal.
    private mutating func move(to address: String, at now: Instant) {
        guard address != self.server, now >= self.nextMove, self.candidates.addresses.contains(address) else { return }
        self.nextMove = now + .seconds(300)
        self.candidates.asked(address)
        self.retiring[address] = now + Self.farewell
        self.askLease(of: address, isFirst: true, at: now)
    }

    private mutating func choose(_ address: String, at now: Instant) {
        if let former = self.server { self.retiring[former] = now + Self.farewell }
        self.retiring[address] = nil
        (self.calls, self.nextMove) = ([:], .start)
        self.chosen = Chosen(address: address)
        (self.isAway, self.awayAt, self.hadServer) = (false, nil, true)
        self.directives.append(.announce(.using(address)))
    }

    /// A server has caught up with its leader before it answers the first lease. If it has applied less than the agent
    /// has seen, the disks of all servers were set back to an earlier day.
    private mutating func advance(to ack: PeerAck, after call: Call, at now: Instant) {
        let reported: HistoryPosition = .init(history: HistoryID(ack.history), applied: LogIndex(ack.applied))
        let hasOtherID: Bool =
            reported.history != nil && self.position.history != nil && reported.history != self.position.history
        if hasOtherID || (call.isFirst && reported.applied < call.seen) {
            self.directives += [.trace(.newHistory(from: self.position, to: reported)), .announce(.newHistory)]
            let isSame: Bool = reported.history != nil && reported.history == self.position.history
            self.rollback = isSame ? (call.seen, reported.applied) : nil
            // New servers may have no id yet. The old one stays, because a restore can come before the agent hears of theirs.
            (self.position.applied, self.newHistory) = (reported.applied, NewHistory(noticed: now))
            self.shownIndex = .zero
        }
        self.position.history = reported.history ?? self.position.history
        self.position.applied = max(self.position.applied, reported.applied)
    }

    /// The server answers but can't be used. For example, it has no leader or is about to stop.
    private mutating func leave(_ address: String, because reason: String, at now: Instant) {
        if self.chosen?.refusal != reason { self.directives.append(.trace(.leaving(address, reason: reason))) }
        self.beginSearch(at: now)
        let renewAt: Instant = now + min(self.pause(at: now), NodeProtocol.leaseInterval)
        self.chosen = Chosen(
            address: address, renewAt: renewAt, refusal: reason, isCaughtUp: self.chosen?.isCaughtUp ?? false)
    }

    /// A server without a leader is better than none, if it has all that the agent has seen. After a start, the agent
    /// does not know that exactly.
    private mutating func noteLeaderless(_ address: String, _ response: PeerResponse) {
        let applied: LogIndex = .init(response.ack.applied)
        if applied > .zero { self.search?.hasHeardLeaderless = true }
        guard self.hadServer, applied >= self.position.applied, applied > self.search?.leaderless?.applied ?? .zero,
            self.position.history == nil || self.position.history == HistoryID(response.ack.history)
        else { return }
        self.search?.leaderless = (address, applied, response.error)
    }

    /// Uses a server that refuses the lease. The search goes on.
    mutating func makeDo(with address: String, refusal: String, at now: Instant) {
        self.choose(address, at: now)
        self.chosen?.isCaughtUp = false
        self.leave(address, because: refusal, at: now)
    }

    private mutating func drop(_ address: String, reason: String, at now: Instant) {
        self.calls = self.calls.filter { $0.value.address != address }
        self.directives += [.trace(.lost(address, reason: reason)), .close(address)]
        self.loseServer(at: now)
        self.search?.former = (address, false)
    }

    private mutating func loseServer(at now: Instant) {
        self.chosen = nil
        self.directives.append(.announce(.lost))
        self.beginSearch(at: now)
        // The servers are not away before one was asked, and has had the time to answer.
        let asked: Instant = max(now, self.search?.firstRound ?? now)
        self.awayAt = asked + Self.timeLimit + self.extraTimeLimit
    }

    mutating func becomeAway() {
        if self.isAway { return }
        (self.isAway, self.awayAt) = (true, nil)
        self.directives.append(.announce(.away))
    }

    /// - Parameter refusal: nil if the server has not refused this agent.
    private mutating func note(refusal: String?, of address: String) {
        if let refusal, refusal != self.refusals[address] {
            self.directives.append(.trace(.notAccepted(address, reason: refusal)))
        }
        self.refusals[address] = refusal
    }
}
