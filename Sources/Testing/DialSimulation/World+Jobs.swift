import Dialing
import Units

// A server obeys the directives of its core.
extension World {
    private var settings: DialSettings { self.isPeering ? .peer : .datacenter }

    func openShell(of server: Server) {
        let shell: Shell = .init(self.settings, now: self.now)
        server.shell = shell
        guard self.isPeering else { return }
        for sibling in self.site(of: server).servers where sibling !== server {
            self.follow(sibling, from: server, shell)
        }
    }

    func closeShell(of server: Server) {
        guard let shell = server.shell else { return }
        self.obey(shell.core.close(now: self.now), at: server)
        self.require(shell.jobs.isEmpty && shell.connections.isEmpty, "D4", "\(server.name) dials after the close")
        server.shell = nil
    }

    func obey(_ directives: [DialDirective], at server: Server) {
        guard let shell = server.shell else { return }
        for directive in directives {
            self.note("\(server.name) \(directive)")
            switch directive {
            case .start(let job):
                self.checkStart(of: job, at: server, shell)
                shell.jobs.append(job)
                self.after(job.start.since(self.now)) {
                    if server.shell === shell, shell.jobs.contains(job) { self.perform(job, at: server, shell) }
                }
            case .stop(let job):
                self.require(shell.jobs.contains(job), "D4", "\(server.name) stops \(job) twice")
                shell.jobs.removeAll { $0 == job }
                if job.start <= self.now, self.chance(10) { self.finishLate(job, at: server, shell) }
            case .disconnect(let address): shell.connections.removeAll { $0.address == address }
            }
        }
    }

    /// A task may open its connection, or get its response, just before it sees the cancellation.
    private func finishLate(_ job: DialJob, at server: Server, _ shell: Shell) {
        self.after(self.random.below(.milliseconds(20))) {
            guard server.shell === shell else { return }
            self.count(.lateOutcome)
            _ = self.connection(to: job.address, for: .probes, of: shell)
            let outcome: DialOutcome<[String]> =
                self.chance(50) ? .answered([], .leader) : .failed(Self.failure(.unreachable))
            self.finish(job, outcome, at: server, shell)
        }
    }

    private func finish(_ job: DialJob, _ outcome: DialOutcome<[String]>, at server: Server, _ shell: Shell) {
        self.note("\(server.name) job \(job.id): \(outcome)")
        if case .failed(let failure) = outcome, failure.kind == .timedOut { self.count(.timeout) }
        let jitter: UInt64 = self.random.next()
        self.obey(shell.core.finish(job, outcome, began: job.start, now: self.now, jitter: jitter), at: server)
    }

    private func perform(_ job: DialJob, at server: Server, _ shell: Shell) {
        let site: Site = self.site(of: server)
        switch job.kind {
        case .probe: self.probe(job, from: server, shell)
        case .converse:
            self.count(.conversation)
            self.pull(job, at: server, shell)
            self.push(job, from: server, shell)
        case .inquire:
            guard site.leader === server else { return self.finish(job, .inquired(isDeleted: nil), at: server, shell) }
            self.call(job, from: server, use: .visit, timeout: self.settings.timeout) { result in
                let isDeleted: Bool? = (try? result.get()).map { self.site(of: $0).record == .deleted }
                if isDeleted == false { self.count(.inquiryWithoutDeletion) }
                self.finish(job, .inquired(isDeleted: isDeleted), at: server, shell)
            }
        case .end:
            // The write fails without a quorum.
            if site.hasLeader(server), site.record == .open {
                self.count(.end)
                site.record = .ended
            }
            self.finish(job, .done, at: server, shell)
        }
    }

    private func probe(_ job: DialJob, from server: Server, _ shell: Shell) {
        self.checkRate(of: job, at: server, shell)
        if !self.site(of: server).stored.contains(job.address), !self.isPeering { self.count(.callerDialed) }
        let (site, address): (Site, String) = (self.other(than: self.site(of: server)), server.address)
        let noteCall: (Server) -> Void = { far in
            guard !self.isPeering, self.site(of: server).balancer == nil, let shell = far.shell else { return }
            self.obey(shell.core.noteCall(from: address, now: self.now), at: far)
        }
        self.call(job, from: server, use: .probes, timeout: self.settings.timeout, arrival: noteCall) { result in
            switch result {
            case .success(let far):
                shell.lastResponse = self.now
                let standing: Standing = !site.hasLeader(far) ? .leaderless : site.leader === far ? .leader : .follower
                self.finish(job, .answered(site.addresses, standing), at: server, shell)
            case .failure(let failure): self.finish(job, .failed(failure), at: server, shell)
            }
        }
    }

    // MARK: - A peer's rows

    private func takeRows(into shell: Shell) {
        shell.source.notePeer(now: self.now)
        shell.rows = self.now
    }

    private func pull(_ job: DialJob, at server: Server, _ shell: Shell) {
        self.call(job, from: server, use: .rows, timeout: .seconds(30), hold: .seconds(1)) { result in
            if case .failure(let failure) = result { return self.finish(job, .failed(failure), at: server, shell) }
            self.takeRows(into: shell)
            self.after(.milliseconds(50)) { self.pull(job, at: server, shell) }
        }
    }

    private func push(_ job: DialJob, from server: Server, _ shell: Shell) {
        guard server.shell === shell, shell.jobs.contains(job) else { return }
        let again: () -> Void = { self.after(.seconds(1)) { self.push(job, from: server, shell) } }
        guard self.site(of: server).leader === server else { return again() }
        self.call(job, from: server, use: .rows, timeout: .seconds(30), arrival: { $0.shell.map(self.takeRows) }) { _ in
            again()
        }
    }

    private func follow(_ sibling: Server, from server: Server, _ shell: Shell) {
        guard server.shell === shell else { return }
        guard shell.source.wants(sibling.name, now: self.now), !server.isIsolated, !sibling.isIsolated,
            let other = sibling.shell, let age = other.age(at: self.now),
            other.source.relays(age: age, toAge: shell.age(at: self.now), now: self.now)
        else {
            shell.source.drop(sibling.name)
            return self.after(.milliseconds(300)) { self.follow(sibling, from: server, shell) }
        }
        // The sibling holds the request until its rows change.
        self.after(.milliseconds(500)) {
            let rows: Instant? = other.rows
            self.after(self.random.below(.milliseconds(5))) {
                if let rows,
                    shell.source.take(
                        from: sibling.name, age: self.now.since(rows), ownAge: shell.age(at: self.now),
                        now: self.now)
                {
                    self.count(.relay)
                    self.checkRelay(of: rows, at: server, shell)
                    shell.rows = rows
                }
                self.after(.milliseconds(50)) { self.follow(sibling, from: server, shell) }
            }
        }
    }
}
