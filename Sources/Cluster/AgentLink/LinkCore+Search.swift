import Units

// How an agent finds a server. In each round it resolves the candidates' names and asks for its lease at one address after the
// other. The first server that agrees is used.
extension LinkCore {
    struct Search {
        enum Step {
            case beginRound
            case lookUp(String)
            case ask(String)
        }

        let began: Instant
        let firstRound: Instant
        /// The remaining steps of this round, or the start of the next one.
        var steps: [(due: Instant, step: Step)]
        var lookUps: Set<UInt64> = []
        /// The addresses of this round. Two names may lead to the same server.
        var places: [String] = []
        /// True if a server has answered, although with a refusal.
        var hasHeardServer: Bool = false
        /// The newest of the servers that have refused in this round, because they have no leader.
        var leaderless: (address: String, applied: LogIndex, refusal: String)?
        var hasHeardLeaderless: Bool = false
        var isReported: Bool = false
        /// The number of rounds in which a server was too slow.
        var slowRounds: UInt64 = 0
        var hasTimedOut: Bool = false
        /// In a large cluster: the first server that was not ready. Its connection stays open, and the next round begins with it.
        var kept: String?
        /// The server that was lost, and whether its process has ended. The leader then grants its agents a grace period.
        var former: (address: String, hasEnded: Bool)?
        /// Until this time, a round ends at `kept` if that server is starting.
        var waitsUntil: Instant?
        var isCutShort: Bool = false
        /// True if a round has ended before any server had answered.
        var hasMissedAll: Bool = false

        var nextDeadline: Instant? { self.steps.map(\.due).min() }
    }

    /// The time until the next server is asked, even if the previous one has not answered yet.
    private var headStart: Nanoseconds { .milliseconds(50) + min(self.spreadTime, self.answerTime) }
    /// After this time, a search counts as long.
    private static let shortSearch: Nanoseconds = .seconds(5)
    /// The time from a renewal to the last one that is sure to be in time. A server reports an agent for 3 s or more, and the lease
    /// lasts 10 s from then.
    private static let lastChance: Nanoseconds = .seconds(12)

    /// True if the known addresses may be outdated. False during a usual election, which all agents notice at once.
    public func needsCandidates(at now: Instant) -> Bool {
        guard let search = self.search else { return false }
        return self.isAway || now.since(search.began) > Self.shortSearch
    }

    /// True if the agent has no server, and its next input begins a round.
    func beginsRound(at now: Instant) -> Bool {
        guard self.server == nil, let next = self.search?.steps.first, case .beginRound = next.step else {
            return false
        }
        return next.due <= now
    }

    public mutating func lookedUp(_ number: UInt64, places: [String], at now: Instant) -> [Directive] {
        guard var search = self.search, search.lookUps.remove(number) != nil else { return [] }
        let new: [String] = places.filter { !search.places.contains($0) && $0 != self.server }
        search.places += new
        search.steps += self.spread(new.map { .ask($0) }, from: now)
        self.search = search
        // This name belongs to the server that was asked first.
        if new.isEmpty, search.kept != nil, !self.calls.values.contains(where: \.isOfSearch) {
            self.hurrySearch(at: now)
        }
        return self.tick(at: now)
    }

    mutating func beginSearch(at now: Instant) {
        if self.search != nil { return }
        // All agents of a lost server begin at the same moment. But the server may be lost only to this one, whose lease then ends
        // without grace.
        let longest: Nanoseconds = min(
            Nanoseconds(self.spreadTime.rawValue / 2), (self.renewedAt + Self.lastChance).since(now + .seconds(2)))
        let delay: Nanoseconds = longest == .zero ? .zero : self.random.below(longest)
        self.search = Search(began: now, firstRound: now + delay, steps: [(now + delay, .beginRound)])
    }

    /// A server has failed or refused, so the next one need not wait for the long head start of a large cluster.
    mutating func hurrySearch(at now: Instant) {
        guard self.spreadTime > .zero, let steps = self.search?.steps,
            let next = steps.indices.min(by: { steps[$0].due < steps[$1].due })
        else { return }
        if case .beginRound = steps[next].step { return }
        self.search?.steps[next].due = now
    }

    /// After an outage, servers listen before they have applied their logs. Thousands of handshakes in each round would take
    /// the processors that they need for that.
    mutating func keepConnection(to address: String, isStarting: Bool, at now: Instant) {
        guard self.spreadTime > .zero, self.server == nil, var search = self.search else { return }
        defer { self.search = search }
        search.kept = search.kept ?? address
        // The others are probably starting, too. But an agent whose lease is about to end must ask them all.
        let hasTime: Bool = search.former?.hasEnded == true || now > self.renewedAt + Self.lastChance + .seconds(3)
        guard isStarting, hasTime, search.kept == address else { return }
        // The grace period is at least twice as long. If all servers were down, none is far ahead of this one.
        let longest: Nanoseconds = .seconds(search.hasMissedAll && search.slowRounds == 0 ? 15 : 8)
        let end: Instant = search.waitsUntil ?? now + min(Nanoseconds(8 * self.spreadTime.rawValue), longest)
        search.waitsUntil = end
        if now < end { (search.steps, search.lookUps, search.isCutShort) = ([], [], true) }
    }

    /// A connection that was kept would otherwise be opened again at once, by all agents together.
    mutating func closeKeptConnection(to address: String) {
        guard self.search?.kept == address else { return }
        self.search?.kept = nil
        self.directives.append(.close(address))
    }

    mutating func continueSearch(at now: Instant) {
        while let position = self.search?.steps.firstIndex(where: { $0.due <= now }),
            let step = self.search?.steps.remove(at: position).step
        {
            switch step {
            case .beginRound:
                let kept: [String] = self.search?.kept.map { $0 == self.server ? [] : [$0] } ?? []
                self.search?.places = kept
                let names: [String] = self.candidates.addresses.filter { $0 != self.server && !kept.contains($0) }
                let steps: [(due: Instant, step: Search.Step)] = self.spread(
                    kept.map(Search.Step.ask) + names.map(Search.Step.lookUp), from: now)
                self.search?.steps = steps
            case .lookUp(let name):
                let number: UInt64 = self.nextNumber()
                self.candidates.asked(name)
                self.search?.lookUps.insert(number)
                self.directives.append(.lookUp(name, number: number))
            case .ask(let place): self.askLease(of: place, isFirst: true, at: now)
            }
        }
        guard let search = self.search, search.steps.isEmpty, search.lookUps.isEmpty,
            !self.calls.values.contains(where: \.isOfSearch)
        else { return }
        self.endRound(of: search, at: now)
    }

    mutating func endSearch() {
        self.closePlaces(except: nil)
        self.calls = self.calls.filter { !$0.value.isOfSearch }
        (self.search, self.hearsLeaderless) = (nil, false)
    }

    /// Usually another server takes over within moments. If all servers stay away, the pause becomes longer and random,
    /// so that not all agents ask ten times a second, or all at once when the servers return. In a large cluster, the first
    /// pause is long already.
    mutating func pause(at now: Instant) -> Nanoseconds {
        let isLong: Bool = now.since(self.search?.began ?? now) > Self.shortSearch
        // After an outage, all agents return at once, and each needs a handshake and its views. Servers that are too slow must get
        // fewer, or none would finish in time.
        let usual: Nanoseconds = min(Nanoseconds(4 * self.spreadTime.rawValue), .seconds(10))
        let slowRounds: Int = min(Int(self.search?.slowRounds ?? 0), 2)
        let doubled: Nanoseconds = Backoff(from: usual, to: .seconds(25)).shortest(after: slowRounds + 1)
        let spread: Nanoseconds = max(self.spreadTime, doubled)
        let longest: Nanoseconds = max(isLong ? .seconds(1) : .zero, spread)
        guard longest > .milliseconds(200) else { return .milliseconds(100) }
        return self.random.duration(from: Nanoseconds(longest.rawValue / 2), to: longest)
    }

    private mutating func endRound(of search: Search, at now: Instant) {
        if self.server == nil, let (address, _, refusal) = search.leaderless {
            self.makeDo(with: address, refusal: refusal, at: now)
        }
        self.hearsLeaderless = search.hasHeardLeaderless
        if !search.hasHeardServer { self.search?.hasMissedAll = true }
        if search.hasTimedOut { self.search?.slowRounds += 1 }
        self.search?.hasTimedOut = false
        self.search?.leaderless = nil
        self.search?.hasHeardLeaderless = false
        self.search?.isCutShort = false
        self.closePlaces(except: search.kept)
        // An agent that starts during an outage does not let its clients wait.
        if !self.hadServer, !search.hasHeardServer { self.becomeAway() }
        if now.since(search.began) > Self.shortSearch, !search.isReported, self.refusals.isEmpty {
            self.search?.isReported = true
            self.directives.append(.trace(.noServer(reason: self.lastFailure)))
        }
        var next: Instant = now + self.pause(at: now)
        if search.isCutShort, let end = search.waitsUntil { next = min(next, max(end, now)) }
        // Perhaps only this agent is cut off. Then its lease gets no grace, so a long pause must not outlast it.
        let lastChance: Instant = self.renewedAt + Self.lastChance
        if !search.hasHeardServer, self.hadServer, now + .seconds(1) < lastChance, next > lastChance {
            let longest: Nanoseconds = lastChance.since(now)
            next = now + self.random.duration(from: Nanoseconds(longest.rawValue / 2), to: longest)
        }
        self.search?.steps = [(next, .beginRound)]
    }

    private mutating func closePlaces(except kept: String?) {
        for place in self.search?.places ?? [] where place != self.server && self.retiring[place] == nil {
            if place != kept { self.directives.append(.close(place)) }
        }
        self.search?.places = kept.map { [$0] } ?? []
    }

    private func spread(_ steps: [Search.Step], from now: Instant) -> [(due: Instant, step: Search.Step)] {
        steps.enumerated().map { (now + Nanoseconds(self.headStart.rawValue * UInt64($0.offset)), $0.element) }
    }
}
