import Dialing
import Units

/// Two sites in virtual time. In a peering, the first one dials.
final class World {
    var random: SplitMix64
    let isPeering: Bool
    let sites: [Site]
    private(set) var now: Instant = .start + .seconds(1000)
    /// The longest time of a packet between the sites.
    var latency: Nanoseconds = World.usualLatency
    /// The faults have ended, and the time to recover has passed.
    var isCalm: Bool = false
    /// The server whose fault outlasts the storm.
    var victim: Server?
    private(set) var finding: String?
    private(set) var counts: [DialRun.Event: Int] = [:]
    /// The next event is the last. The actions lie apart, so an insertion moves only numbers.
    private var events: [(time: Instant, id: Int)] = []
    private var actions: [(() -> Void)?] = []
    private let echo: ((String) -> Void)?

    static let usualLatency: Nanoseconds = .milliseconds(60)

    init(seed: UInt64, echo: ((String) -> Void)?) {
        var random: SplitMix64 = .init(seed: seed)
        self.sites = ["a", "b"].map {
            Site($0, size: [1, 3, 3, 5][random.below(4)], hasBalancer: random.below(5) == 0)
        }
        (self.random, self.isPeering, self.echo) = (random, seed % 2 == 0, echo)
    }

    func begin() {
        for site in self.sites { site.stored = self.other(than: site).addresses }
        self.note("\(self.isPeering ? "a peering" : "a link") between \(self.sites.map(\.addresses))")
        self.tick()
    }

    /// The actions refer to the world.
    func end() { self.actions = [] }

    func other(than site: Site) -> Site { self.sites[site === self.sites[0] ? 1 : 0] }

    func site(of server: Server) -> Site { self.sites[self.sites[0].servers.contains { $0 === server } ? 0 : 1] }

    // MARK: - Time and chance

    func after(_ delay: Nanoseconds, _ action: @escaping () -> Void) {
        let time: Instant = self.now + delay
        let place: Int = self.events.lastIndex { $0.time > time }.map { $0 + 1 } ?? 0
        self.events.insert((time, self.actions.count), at: place)
        self.actions.append(action)
    }

    func run(for time: Nanoseconds) {
        let end: Instant = self.now + time
        while self.finding == nil, let next = self.events.last, next.time <= end {
            self.events.removeLast()
            self.now = next.time
            self.actions[next.id].take()?()
        }
        self.now = end
    }

    func chance(_ percent: Int) -> Bool { self.random.below(100) < percent }

    func pick<Element>(_ elements: [Element]) -> Element { elements[self.random.below(elements.count)] }

    // MARK: - Results

    func note(_ text: @autoclosure () -> String) {
        if self.finding == nil { self.echo?("\(self.now.since(.start)) \(text())") }
    }

    func count(_ event: DialRun.Event) { self.counts[event, default: 0] += 1 }

    func require(_ holds: Bool, _ invariant: String, _ text: @autoclosure () -> String) {
        if !holds, self.finding == nil { self.finding = "\(invariant) at \(self.now.since(.start)): \(text())" }
    }

    // MARK: - The clusters

    private func tick() {
        for site in self.sites {
            let voters: [Server] = site.servers.filter { $0.isUp && !$0.isIsolated }
            let hasQuorum: Bool = 2 * voters.count > site.servers.count
            if !hasQuorum || !voters.contains(where: { $0 === site.leader }) {
                site.leader = hasQuorum && self.chance(40) ? self.pick(voters) : nil
            }
            for server in site.servers {
                self.followRecord(at: server, of: site)
                if let shell = server.shell { self.check(shell, of: server, at: site) }
            }
        }
        self.checkRecords()
        self.after(.milliseconds(100), self.tick)
    }

    private func followRecord(at server: Server, of site: Site) {
        if site.hasLeader(server) { server.hasState = true }
        guard server.hasState, site.record == .open else { return self.closeShell(of: server) }
        if server.shell == nil { self.openShell(of: server) }
        guard !self.isPeering || site === self.sites[0], let shell = server.shell else { return }
        if site.leader === server, shell.core.reach.health(at: self.now) == .active, let said = shell.core.reach.best {
            site.stored = said
        }
        if exchange(&shell.stored, with: site.stored) != site.stored {
            self.obey(shell.core.dial(site.stored, now: self.now), at: server)
        }
    }
}
