import Units

extension World {
    /// Lets faults happen for up to 45 s. Most of them end by themselves.
    /// - Parameter mayDelete: one of them may be a deletion, which nothing undoes.
    func storm(mayDelete: Bool) {
        let deletes: Bool = mayDelete && self.chance(80)
        let end: Instant = self.now + self.random.duration(from: .seconds(5), to: .seconds(45))
        for site in self.sites { site.backup = site.stored }
        // Only one site moves, and in a peering only one server. Otherwise an operator must repair the record.
        // A side that has deleted a link no longer calls, so it can't tell its new addresses.
        var mover: Site? = deletes && !self.isPeering ? nil : self.pick(self.sites)
        // Behind a load balancer, the calls with a link's new addresses may never reach the leader.
        if let site = mover, !self.isPeering, self.other(than: site).balancer != nil { mover = nil }
        while self.now < end {
            let site: Site = self.pick(self.sites)
            let server: Server = self.pick(site.servers)
            let fault: DialRun.Event = self.pick([
                .cut, .cut, .oneWayCut, .slowLine, .hang, .deadConnections, .restart, .isolation, .lag, .move, .wipe,
                .restore, .restore, .deletion, .deletion, .deletion,
            ])
            let isPossible: Bool =
                switch fault {
                case .move: site === mover && (!self.isPeering || site.servers.count > 1)
                case .wipe: site.record == .open
                case .restore: site.record == .missing
                // A side that dials sends its own deletion, without the core.
                case .deletion: deletes && site.record == .open && site === self.sites[1]
                default: true
                }
            guard isPossible else { continue }
            if fault == .move, self.isPeering { mover = nil }
            self.count(fault)
            self.note("fault: \(fault) at \(server.name)")
            let undo: () -> Void = self.inject(fault, at: server, of: site)
            let time: Nanoseconds = self.random.below(.seconds(self.chance(50) ? 3 : 25))
            if self.now + time < end { self.after(time, undo) }
            self.run(for: min(self.random.below(.seconds(8)), end.since(self.now)))
        }
    }

    /// - Returns: what ends the fault.
    private func inject(_ fault: DialRun.Event, at server: Server, of site: Site) -> () -> Void {
        let hit: [Server] = self.chance(50) ? site.servers : [server]
        func set(_ flag: ReferenceWritableKeyPath<Server, Bool>) -> () -> Void {
            for server in hit { server[keyPath: flag] = true }
            return { for server in hit { server[keyPath: flag] = false } }
        }
        switch fault {
        case .cut, .oneWayCut:
            let far: [Server] = self.other(than: site).servers
            for server in hit { server.cuts.formUnion(far.map(\.name)) }
            for server in far where fault == .cut { server.cuts.formUnion(hit.map(\.name)) }
            return { for server in hit + far { server.cuts = [] } }
        case .slowLine:
            self.latency = self.random.duration(from: .milliseconds(200), to: .seconds(2))
            return { self.latency = Self.usualLatency }
        case .hang: return set(\.hangs)
        case .isolation: return set(\.isIsolated)
        case .lag: return set(\.lags)
        case .deadConnections:
            for connection in hit.flatMap({ $0.shell?.connections ?? [] }) { connection.isDead = true }
        case .restart, .move:
            for server in fault == .move && self.isPeering ? [server] : hit {
                self.stop(server)
                if fault == .move { server.address = "\(server.name)-\(server.life)" }
            }
            return { for server in hit { server.isUp = true } }
        case .wipe:
            site.servers.forEach(self.stop)
            site.record = .missing
            for server in site.servers { server.isUp = true }
        case .restore: (site.record, site.stored) = (.suspended, site.backup)
        case .deletion: site.record = .deleted
        default: break
        }
        if site.record == .suspended { return { if site.record == .suspended { site.record = .open } } }
        return {}
    }

    private func stop(_ server: Server) {
        (server.isUp, server.hasState, server.shell) = (false, false, nil)
        server.life += 1
    }

    /// Ends all faults. Sometimes one of a single server begins, which the others must get along with.
    func heal() {
        self.note("the faults end")
        self.latency = Self.usualLatency
        for site in self.sites {
            if site.record == .missing { site.stored = site.backup }
            if site.record == .missing || site.record == .suspended { site.record = .open }
            for server in site.servers {
                (server.isUp, server.hangs, server.isIsolated, server.lags, server.cuts) = (
                    true, false, false, false, []
                )
            }
        }
        let site: Site = self.pick(self.sites)
        let server: Server = self.pick(site.servers)
        // A load balancer can lead to the victim any number of times. Only the leader pushes rows and stores addresses.
        let isPossible: Bool = site.servers.count > 1 && site.balancer == nil && (site.leader ?? server) !== server
        self.victim = isPossible && self.chance(70) ? server : nil
        guard self.victim != nil else { return }
        self.count(.lastingFault)
        switch self.random.below(3) {
        case 0: self.stop(server)
        case 1: server.isIsolated = true
        default: server.cuts = Set(self.other(than: site).servers.map(\.name))
        }
        self.note("\(server.name) stays down, isolated or cut off")
    }
}
