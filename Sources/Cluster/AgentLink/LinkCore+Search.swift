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

        var nextDeadline: Instant? { self.steps.map(\.due).min() }
    }

    /// The time until the next server is asked, even if the previous one has not answered yet.
    private static let headStart: Nanoseconds = .milliseconds(50)
    /// From then on, a search counts as long.
    private static let shortSearch: Nanoseconds = .seconds(5)

    /// True if the known addresses may be outdated. False during a usual election, which all agents notice at once.
    package func needsCandidates(at now: Instant) -> Bool {
        guard let search = self.search else { return false }
        return self.isAway || now.since(search.began) > Self.shortSearch
    }

    package mutating func lookedUp(_ number: UInt64, places: [String], at now: Instant) -> [Directive] {
        guard var search = self.search, search.lookUps.remove(number) != nil else { return [] }
        let new: [String] = places.filter { !search.places.contains($0) && $0 != self.server }
        search.places += new
        search.steps += Self.spread(new.map { .ask($0) }, from: now)
        self.search = search
        return self.tick(at: now)
    }

    mutating func beginSearch(at now: Instant) {
        if self.search == nil { self.search = Search(began: now, steps: [(now, .beginRound)]) }
    }

    mutating func continueSearch(at now: Instant) {
        while let position = self.search?.steps.firstIndex(where: { $0.due <= now }),
            let step = self.search?.steps.remove(at: position).step
        {
            switch step {
            case .beginRound:
                let names: [String] = self.candidates.addresses.filter { $0 != self.server }
                self.search?.steps = Self.spread(names.map { .lookUp($0) }, from: now)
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
        self.closePlaces()
        self.calls = self.calls.filter { !$0.value.isOfSearch }
        (self.search, self.hearsLeaderless) = (nil, false)
    }

    /// Usually another server takes over within moments. If all servers stay away, the pause becomes longer and random,
    /// so that not all agents ask ten times a second, or all at once when the servers return.
    mutating func pause(at now: Instant) -> Nanoseconds {
        guard now.since(self.search?.began ?? now) > Self.shortSearch else { return .milliseconds(100) }
        return self.random.duration(from: .milliseconds(500), to: .seconds(1))
    }

    private mutating func endRound(of search: Search, at now: Instant) {
        if self.server == nil, let (address, _, refusal) = search.leaderless {
            self.makeDo(with: address, refusal: refusal, at: now)
        }
        self.hearsLeaderless = search.hasHeardLeaderless
        self.search?.leaderless = nil
        self.search?.hasHeardLeaderless = false
        self.closePlaces()
        // An agent that starts during an outage does not let its clients wait.
        if !self.hadServer, !search.hasHeardServer { self.becomeAway() }
        if now.since(search.began) > Self.shortSearch, !search.isReported, self.refusals.isEmpty {
            self.search?.isReported = true
            self.directives.append(.trace(.noServer(reason: self.lastFailure)))
        }
        let next: Instant = now + self.pause(at: now)
        self.search?.steps = [(next, .beginRound)]
    }

    private mutating func closePlaces() {
        for place in self.search?.places ?? [] where place != self.server && self.retiring[place] == nil {
            self.directives.append(.close(place))
        }
        self.search?.places = []
    }

    private static func spread(_ steps: [Search.Step], from now: Instant) -> [(due: Instant, step: Search.Step)] {
        steps.enumerated().map { (now + Nanoseconds(Self.headStart.rawValue * UInt64($0.offset)), $0.element) }
    }
}
