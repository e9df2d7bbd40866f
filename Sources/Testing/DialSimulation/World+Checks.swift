import Dialing
import Units

// The limits are written out here, so a change of the core's settings can't move them.
extension World {
    /// A pull on a dead connection waits for the transport's idle timeout of 10 s.
    var recoveryTime: Nanoseconds { .seconds(self.isPeering ? 15 : 10) }

    func checkRecords() {
        let (own, far): (Site.Record, Site.Record) = (self.sites[0].record, self.sites[1].record)
        self.require(own != .ended || self.isPeering && far == .deleted, "D1", "it has ended without a deletion")
        if self.isCalm, self.isPeering, far == .deleted {
            self.require(own == .ended, "D6", "the deletion is not known")
        }
    }

    func check(_ shell: Shell, of server: Server, at site: Site) {
        let reach: Reachability = shell.core.reach
        let health: Health =
            self.isPeering
            ? RowSource.health(age: shell.age(at: self.now), sinceStart: self.now.since(shell.began))
            : reach.health(at: self.now)
        if health == .failing, exchange(&shell.wasActive, with: false) { self.count(.silence) }
        if health == .active { shell.wasActive = true }
        self.checkSilence(health, at: server, shell)
        self.require(
            shell.connections.allSatisfy { connection in shell.jobs.contains { $0.address == connection.address } },
            "D4", "\(server.name) keeps a connection that it does not use")
        // A server that is cut off from a peer still gets the rows from its siblings.
        guard self.isCalm, server !== self.victim || self.isPeering && !server.isIsolated else { return }
        let far: Site = self.other(than: site)
        guard far.record == .open else {
            self.require(
                reach.isDisowned(at: self.now) && reach.failure == Self.failure(.disowned).text, "D6",
                "\(server.name) reports '\(reach.failure)' after the deletion")
            return
        }
        self.require(health == .active, "D5", "\(server.name) is \(health): \(reach.failure)")
        if !self.isPeering || site === self.sites[0] {
            self.require(site.stored == far.addresses, "D5", "\(site.name) has the old addresses \(site.stored)")
        }
    }

    private func checkSilence(_ health: Health, at server: Server, _ shell: Shell) {
        let silence: Nanoseconds = self.now.since(shell.lastResponse)
        guard self.isPeering else {
            return self.require(
                health == .failing || silence < .seconds(9), "D2", "\(server.name) is \(health) after \(silence)")
        }
        let age: Nanoseconds = self.now.since(shell.rows ?? shell.began)
        self.require(health != .active || age < .seconds(4), "D2", "\(server.name) is active with rows of \(age)")
        self.require(
            silence <= .seconds(5) || !shell.jobs.contains { $0.kind == .converse }, "D2",
            "\(server.name) stays with a server that is silent for \(silence)")
    }

    func checkRate(of probe: DialJob, at server: Server, _ shell: Shell) {
        guard let last = shell.lastProbes.updateValue(self.now, forKey: probe.address) else { return }
        self.require(
            self.now.since(last) >= .milliseconds(self.isPeering ? 500 : 200), "D3",
            "\(server.name) probes \(probe.address) again after \(self.now.since(last))")
    }

    func checkStart(of job: DialJob, at server: Server, _ shell: Shell) {
        let rival: DialJob? = shell.jobs.first {
            job.kind == .converse ? $0.kind == .converse : $0.kind != .converse && $0.address == job.address
        }
        self.require(rival == nil, "D4", "\(server.name) starts \(job) beside another job")
        self.require(self.isPeering || job.kind == .probe, "D4", "\(server.name) starts \(job) for a link")
    }

    func checkRelay(of rows: Instant, at server: Server, _ shell: Shell) {
        let loss: Nanoseconds = shell.rows?.since(rows) ?? .zero
        self.require(loss < .seconds(1), "D7", "\(server.name) takes rows that are \(loss) older than its own")
    }
}
