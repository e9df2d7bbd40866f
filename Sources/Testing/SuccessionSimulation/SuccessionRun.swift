import Succession
import Units

/// Runs the real `SuccessionCore` and `HomeCluster` on clusters with one past, whose clocks differ by days. An operator restores
/// copies, recovers and takes over, also by mistake. Raft and the transport are models.
public struct SuccessionRun {
    /// The first invariant that was broken.
    public private(set) var finding: String?
    /// How often each kind of event has happened.
    public private(set) var counts: [String: Int] = [:]

    private var sites: [Site] = []
    private var followers: [Follower] = []
    private var random: SplitMix64
    private var second: UInt64 = 1000
    private var lastID: UInt64 = 0
    /// The servers that a command has named.
    private var named: Set<NodeID> = []
    private let echo: ((String) -> Void)?

    public init(seed: UInt64, echo: ((String) -> Void)? = nil) {
        (self.random, self.echo) = (SplitMix64(seed: seed), echo)
        self.found(original: [])
        self.followers = (0..<4).map { Follower(isAgent: $0.isMultiple(of: 2), at: self.second) }
        self.pass(5)
        let decides: Bool = !seed.isMultiple(of: 3)
        for _ in 0..<25 {
            self.act(decides: decides)
            self.pass([0, 1, 5, 70][self.draw(4)])
        }
        for place in self.sites.indices { (self.sites[place].isOn, self.sites[place].isWalled) = (true, false) }
        self.pass(5)
        let kept: Int = decides ? self.choose() : 0
        self.pass(75)
        if !self.sites[kept].isLed { self.fail("S2: site \(kept) does not serve") }
        if decides, self.sites.count(where: \.isLed) > 1 { self.fail("S2: a second cluster serves") }
        for (number, follower) in self.followers.enumerated() where follower.site != kept {
            self.fail("\(decides ? "S2" : "S3"): follower \(number) does not use site \(kept)")
        }
    }

    private mutating func draw(_ count: Int) -> Int { Int(self.random.next() % UInt64(count)) }

    private mutating func note(_ event: String, _ site: Int) {
        self.counts[event, default: 0] += 1
        self.echo?("\(self.second): \(event), site \(site)")
    }

    private mutating func fail(_ text: String) { self.finding = self.finding ?? "second \(self.second): \(text)" }

    // MARK: - The operator

    private mutating func act(decides: Bool) {
        let place: Int = self.draw(self.sites.count)
        switch self.draw(decides ? 8 : 5) {
        case 0, 1:
            self.sites[place].isOn.toggle()
            self.note(self.sites[place].isOn ? "on" : "off", place)
        case 2, 3:
            self.sites[place].isWalled.toggle()
            self.note(self.sites[place].isWalled ? "walled" : "opened", place)
        case 4 where self.sites.count < 4:
            self.note("restore", place)
            self.found(original: self.sites[place].members + self.sites[place].original)
        case 5 where self.sites.count < 4: self.recover(place)
        case 6, 7: self.takeOver(place)
        default: break
        }
    }

    private mutating func found(original: [NodeID]) {
        let ids: [NodeID] = (1...3).map { NodeID(self.lastID + $0) }
        self.lastID += 3
        self.add(ids.map { Site.Server(id: $0, decision: nil) }, original: original)
    }

    private mutating func add(_ servers: [Site.Server], original: [NodeID]) {
        self.sites.append(
            Site(
                servers: servers, members: servers.map(\.id), original: original, history: UInt64(self.sites.count + 1),
                began: self.second))
    }

    private mutating func decide(
        at maker: Site.Server, lost: [NodeID], heirs: [NodeID], knowing others: [Decision?]
    ) -> Decision {
        let known: [Decision] = (others + [maker.core.own, maker.core.newest]).compactMap { $0 }
        let clock: UInt64 = 1 + self.second * 1000 + UInt64(self.draw(1_000_000_000))
        let all: [NodeID] = (lost + (maker.core.own?.lost ?? [])).filter { !heirs.contains($0) && $0 != maker.id }
        self.named.formUnion(all + (heirs.isEmpty ? [maker.id] : []))
        return Decision(
            id: max(clock, (known.map(\.id).max() ?? 0) + 1), maker: maker.id, lost: all, heirs: heirs,
            base: heirs.isEmpty ? 0 : maker.core.own?.id ?? 0, earlier: Decision.past(of: known))
    }

    /// One server leaves its cluster, which may well be running.
    private mutating func recover(_ place: Int) {
        guard self.sites[place].servers.count == 3, self.sites[place].isLed else { return }
        self.note("recover", place)
        let survivor: Site.Server = self.sites[place].servers.removeLast()
        let decision: Decision = self.decide(at: survivor, lost: self.sites[place].members, heirs: [], knowing: [])
        self.add([Site.Server(id: survivor.id, decision: decision)], original: self.sites[place].original)
    }

    private mutating func takeOver(_ place: Int) {
        let site: Site = self.sites[place]
        guard site.isOn else { return }
        var others: [Site] = self.sites.indices.filter { $0 != place && self.meet($0, place) }.map { self.sites[$0] }
        var lost: [NodeID] = site.unconfirmed
        if let successor = site.servers[0].core.successor {
            guard !site.isLed else { return }
            others = others.filter { $0.isLed && $0.servers.contains { $0.id == successor.maker } }
            lost = [successor.maker]
        }
        others = others.filter(\.isLed)
        let heirs: [NodeID] = site.servers.map(\.id)
        lost = (lost + others.flatMap(\.members)).filter { !heirs.contains($0) }
        if lost.isEmpty { return }
        self.note(site.isLed ? "take-over" : "take-back", place)
        // A script may run the command on two servers at once.
        for (number, maker) in site.servers.enumerated().prefix(1 + self.draw(2)) {
            let decision: Decision = self.decide(
                at: maker, lost: lost, heirs: heirs, knowing: others.map { $0.servers[0].core.own })
            self.sites[place].servers[number].core.hear(decision, as: maker.id, members: site.members)
        }
        self.pass(1)
    }

    /// The operator keeps any cluster, and repeats the command while another one serves.
    private mutating func choose() -> Int {
        let place: Int = self.draw(self.sites.count)
        for _ in self.sites.indices {
            self.takeOver(place)
            self.pass(5)
        }
        return place
    }

    // MARK: - Time

    private func meet(_ one: Int, _ other: Int) -> Bool {
        [one, other].allSatisfy { self.sites[$0].isOn && (one == other || !self.sites[$0].isWalled) }
    }

    private mutating func pass(_ seconds: Int) {
        for _ in 0..<seconds {
            self.second += 1
            // Members hear of each other sooner than of anybody else.
            for _ in 0..<2 { for place in self.sites.indices { self.tell(place, of: place) } }
            for place in self.sites.indices.shuffled(using: &self.random) {
                for other in self.sites.indices { self.tell(place, of: other) }
            }
            for site in self.sites where Set(site.members).isDisjoint(with: self.named) {
                if site.servers.contains(where: { $0.core.successor != nil }) {
                    self.fail("S1: a server has stopped unasked")
                }
            }
            for number in self.followers.indices { self.followers[number].look(at: self.sites, self.second) }
        }
    }

    private mutating func tell(_ place: Int, of other: Int) {
        guard self.meet(place, other) else { return }
        let members: [NodeID] = self.sites[place].members
        for heard in self.sites[other].servers.compactMap(\.core.newest) {
            for (number, server) in self.sites[place].servers.enumerated() {
                self.sites[place].servers[number].core.hear(heard, as: server.id, members: members)
            }
        }
    }
}
