import Units

// Which servers are there, and whether one of them leads.
extension ClusterFacts {
    var quorumFindings: [Finding] {
        if let finding = self.cutOff(subjects: [self.seen.node]) {
            return [finding]
        }
        guard self.hasLeader else { return [self.noLeader(naming: \.name)] }
        return [self.unreachableServers, self.fewVoters, self.manyVoters, self.unstableLeader].compactMap { $0 }
    }

    /// The finding that no server or no leader is there, without the names of nodes.
    var publicFinding: Finding? {
        self.cutOff(subjects: []) ?? (self.hasLeader ? nil : self.noLeader(naming: \.member.address))
    }

    private func cutOff(subjects: [String]) -> Finding? {
        self.refusal(subjects: subjects) ?? self.mismatch(subjects: subjects) ?? self.noServer(subjects: subjects)
            ?? self.notJoined(subjects: subjects)
    }

    private func notJoined(subjects: [String]) -> Finding? {
        guard self.hasLeader, case .answered(let own) = self.seen.outcomes[""], own.standing.members.isEmpty else {
            return nil
        }
        return Finding(
            "no-leader", .critical, subjects: subjects,
            summary: "The other servers have a leader, but this one has not joined them yet.",
            remedy: "Joining takes seconds. If this stays, the log says what this server waits for.",
            command: Words.showLog)
    }

    /// The only voter has gone back to a time with a second one. That one knows its removal, so it neither votes nor leads.
    private func waitsForRemovedServer(_ start: String) -> Finding? {
        let standings: [ServerStatus] = self.seen.answers.map(\.standing)
        for removed in standings {
            let voters: [ServerStatus.Member] = removed.members.filter(\.isVoter)
            guard voters.count == 1, voters[0].id != removed.id,
                let survivor = standings.first(where: { $0.id == voters[0].id }),
                let old = survivor.members.first(where: { $0.id == removed.id && $0.isVoter })
            else { continue }
            return Finding(
                "no-leader", .critical, subjects: [],
                summary:
                    "\(start) The disk of the only voter is from before the removal of the server at \(old.address), and "
                    + "waits for its vote.",
                remedy:
                    "If this stays, stop the removed server, and run the command. It changes nothing: it shows "
                    + "what may be lost, and the next step.",
                command: Words.command(
                    Shell.line("sudo serai operator raft recover -data-dir \(path: survivor.folder)"),
                    on: [Words.host(of: voters[0].address)]))
        }
        return nil
    }

    /// True if the server has started again with an empty data directory.
    private func hasLostLog(_ server: Server) -> Bool {
        if server.failure?.mismatch == .replaced { return true }
        return !server.isAlive
            && self.seen.answers.contains { $0.standing.name == server.name && $0.standing.members.isEmpty }
    }

    private func noServer(subjects: [String]) -> Finding? {
        let failed: [(address: String, failure: CallFailure)] = self.failedCalls
        guard failed.count == self.seen.outcomes.count else { return nil }
        let reasons: String = Words.examples(failed.map { "\($0.address): \($0.failure.reason)" })
        let closed: [String] = failed.filter(\.failure.isClosed).map { Words.host(of: $0.address) }
        return Finding(
            "no-server", .critical, subjects: subjects,
            summary:
                "\(subjects.first ?? "This agent") reaches no server, so it can't write, and its responses grow stale"
                + (failed.isEmpty ? ": it knows no address of one." : " (\(reasons))."),
            remedy: closed.isEmpty
                ? "Check the network and the firewall of this machine, and its log. Then run serai doctor on a server."
                : "Start the servers. If they run, their addresses have changed: run serai join with a new one.",
            command: closed.isEmpty ? Words.showLog : Words.command(Words.start, on: closed))
    }

    private func noLeader(naming name: (Server) -> String) -> Finding {
        let start: String = "There is no leader, so writes and default reads fail."
        if let finding = self.waitsForRemovedServer(start) { return finding }
        let voters: [Server] = self.voters
        let copies: [String] = self.seen.answers.flatMap { $0.standing.copyHosts ?? [] }.unique
        if voters.isEmpty, !copies.isEmpty {
            return Finding(
                "no-leader", .critical, subjects: [],
                summary: "\(start) Copies of another server's data directory run at \(Words.list(copies)).",
                remedy: "Each server needs an identity of its own. The log of a copy has the command for that. "
                    + "Build machine images with an empty data directory.",
                command: Words.command(Words.showLog, on: copies))
        }
        if voters.isEmpty {
            return Finding(
                "no-leader", .critical, subjects: [], summary: "\(start) No server that responds has joined a cluster.",
                remedy: "Start as many servers as bootstrap_expect says. A server's log says what it waits for.",
                command: Words.showLog)
        }
        let silent: [Server] = voters.filter { !$0.isAlive }
        let unfit: [Server] = voters.filter { $0.standing?.isQuarantined == true || $0.standing?.isFull == true }
        let (able, majority): (Int, Int) = (voters.count - silent.count - unfit.count, voters.count / 2 + 1)
        var summary: String = "\(start) \(able) of \(Words.count(voters.count, "server")) can vote"
        summary += able < majority ? ", and a quorum needs \(majority)." : "."
        if !silent.isEmpty { summary += " \(self.silence(of: silent, naming: name))." }
        let copied: [Server] = silent.filter { copies.contains($0.host) }
        if !copied.isEmpty { summary += " A copy of another server runs in place of \(Words.list(copied.map(name)))." }
        if !unfit.isEmpty { summary += " \(Words.list(unfit.map(name), "has", "have")) a full or damaged disk." }
        let advice: (remedy: String, command: String)
        if able >= majority {
            advice = (
                "An election takes seconds. If this stays, the servers can't call each other, or are too slow.",
                "serai operator raft list-peers"
            )
        } else if let recovery = self.adviceToRecover(naming: name) {
            advice = recovery
        } else if let running = self.advice(forMismatchOf: silent.filter { $0.failure?.mismatch == .oldKey }) {
            let names: [String] = silent.filter { $0.failure?.mismatch == .oldKey }.map(name)
            advice = ("Begin with \(Words.list(names)). \(running.remedy)", running.command)
        } else if silent.isEmpty {
            advice = ("Mend these disks first.", Words.command(Words.showLog, on: unfit.map(\.host)))
        } else {
            let isAlone: Bool =
                voters.filter(\.isAlive).map(\.name) == [self.seen.node]
                && silent.contains { $0.failure?.isClosed != true }
            if isAlone { summary += " If only this server is cut off, the doctor of another node says so." }
            advice = (
                "Start the missing servers with their disks, or fix the network to them. Don't restart the others. "
                    + "Only if quorum is gone for good, use serai operator raft recover.",
                Words.command(Words.start, on: silent.map(\.host))
            )
        }
        return Finding(
            "no-leader", .critical, subjects: (silent + unfit).map(name), summary: summary, remedy: advice.remedy,
            command: advice.command)
    }

    /// Nil while enough servers can still get their vote back. Only a leader can heal a log or replace a server.
    private func adviceToRecover(naming name: (Server) -> String) -> (remedy: String, command: String)? {
        let left: [Server] = self.voters.filter {
            $0.standing?.isQuarantined != true && !self.hasLostLog($0)
        }
        let sound: [Server] = left.filter { $0.standing != nil }
        guard left.count <= self.voters.count / 2,
            let best = sound.max(by: { $0.standing?.applied ?? 0 < $1.standing?.applied ?? 0 }),
            let folder = best.standing?.folder
        else { return nil }
        return (
            "Too many servers have lost their logs, so no election can succeed. Unless you have their true files, go on with "
                + "\(name(best)). The command changes nothing: it shows what may be lost, and the next step.",
            Words.command(Shell.line("sudo serai operator raft recover -data-dir \(path: folder)"), on: [best.host])
        )
    }

    private func silence(of servers: [Server], naming name: (Server) -> String) -> String {
        let reasons: [String] = servers.compactMap(\.failure?.reason).unique
        return Words.list(servers.map(name), "does", "do") + " not respond"
            + (reasons.isEmpty ? "" : " (\(Words.examples(reasons)))")
    }

    /// The only witness hears its leader, but can call no server. So the silence of the others says nothing about them.
    private var callsNobody: Bool {
        guard self.seen.answers.count == 1, let own = self.seen.answers.first, own.standing.leader != own.standing.id,
            let links = own.examination?.links
        else { return false }
        return links.allSatisfy { $0.answered == 0 && $0.failure?.mismatch == nil }
    }

    private var unreachableServers: Finding? {
        let silent: [Server] = self.servers.filter { !$0.isAlive }
        guard let first = silent.first, !self.callsNobody else { return nil }
        let spare: Int = self.voters.count(where: \.isAlive) - (self.voters.count / 2 + 1)
        let isClosed: Bool = silent.allSatisfy { $0.failure?.isClosed == true }
        let advice: (remedy: String, command: String) =
            self.advice(forMismatchOf: silent) ?? (
                isClosed ? "Start Serai there." : "Check the machine and its network. If Serai hangs, restart it.",
                Words.command(isClosed ? Words.start : Words.restart, on: silent.map(\.host))
            )
        return Finding(
            "server-unreachable", .warning, subjects: silent.map(\.name),
            summary: "\(silent.count == 1 ? "The server" : "The servers") \(self.silence(of: silent, naming: \.name)). "
                + (spare > 0 ? "\(spare) more may fail." : "If one more fails, the cluster loses its quorum."),
            remedy:
                "\(advice.remedy) If \(first.name) is gone for good: "
                + Shell.line("serai operator raft remove-peer -id \(value: "\(first.member.id)")"),
            command: advice.command)
    }

    /// One server is a choice if its configuration says so.
    private var fewVoters: Finding? {
        let (voters, expected): ([Server], Int) = (self.voters, self.leader?.standing?.expectedVoters ?? 0)
        guard voters.count == 2 || voters.count == 1 && expected >= 3, self.servers.count < 3 else { return nil }
        let key: String = "\(self.leader?.standing?.folder ?? "/var/lib/serai")/cluster.key"
        return Finding(
            "few-voters", .warning, subjects: voters.map(\.name),
            summary:
                "Only \(Words.list(voters.map(\.name), "votes", "vote")), so the failure of any server stops the cluster.",
            remedy: "Add servers until there are three. Each needs a join token.",
            command: Words.command(
                Shell.line("sudo serai cluster token -role server -key \(path: key)"),
                on: [(self.leader ?? voters[0]).host]))
    }

    private var manyVoters: Finding? {
        let running: Int = self.voters.count(where: \.isAlive)
        guard let intended = self.leader?.standing?.intendedVoters, running > intended else { return nil }
        let grow: String = "serai operator autopilot set-voters \(running | 1)"
        // An even number, or a member that is dead or new, suggests a replacement. A higher number would keep its dead voters.
        let isSettled: Bool = self.servers.count == running && !running.isMultiple(of: 2)
        let growth: String =
            isSettled
            ? "If all \(running) are to stay, run the command."
            : "To grow instead, wait until the cluster has \(running | 1) servers that all vote and stay. Then run: \(grow)"
        return Finding(
            "many-voters", .warning, subjects: [],
            summary: "\(running) servers run, and the cluster is meant to have \(intended). "
                + "Autopilot removes dead ones down to that number.",
            remedy: "If you replace servers, stop the old ones, one at a time. \(growth)",
            command: isSettled ? grow : "serai operator raft list-peers")
    }

    private var unstableLeader: Finding? {
        let lists: [[String]] = self.servers.compactMap(\.standing?.newLeaders)
        guard let leaders = lists.max(by: { $0.count < $1.count }), leaders.count >= 3 else { return nil }
        return Finding(
            "leader-unstable", .warning, subjects: leaders,
            summary:
                "The leader has changed \(leaders.count) times in \(Words.time(milliseconds: ServerStatus.memory)) "
                + "(\(leaders.joined(separator: ", "))). Writes wait each time.",
            remedy: "The log of a former leader says why it stepped down.",
            command: self.command(Words.showLog, on: [leaders[leaders.count - 2]]))
    }

    /// - Parameter explained: the servers with another finding, which is the likely cause.
    func lagFindings(besides explained: Set<String>) -> [Finding] {
        guard self.hasLeader else { return [] }
        let late: [(server: Server, text: String)] = self.servers.compactMap { server in
            guard let standing = server.standing, !explained.contains(server.name) else { return nil }
            if standing.behind >= 3_000 {
                let newest: UInt64 = max(self.leader?.standing?.applied ?? 0, standing.applied)
                let entries: String = newest > standing.applied ? " and \(newest - standing.applied) entries" : ""
                return (server, "\(server.name) is \(Words.time(milliseconds: standing.behind))\(entries) behind")
            }
            return server.member.isVoter ? nil : (server, "\(server.name) is new and does not vote yet")
        }
        if late.isEmpty { return [] }
        return [
            Finding(
                "server-lagging", .warning, subjects: late.map(\.server.name),
                summary: "Not all servers keep up with the leader: \(Words.examples(late.map(\.text))).",
                remedy: "A server catches up by itself. If its log says \"snapshot installed\" again and again, raise "
                    + "raft.trailing_logs on all servers.",
                command: Words.command(Words.showLog, on: late.map(\.server.host)))
        ]
    }
}
