import Units

// The disks, processors and clocks.
extension ClusterFacts {
    var machineFindings: [Finding] {
        [
            self.fullDisks, self.failingDisks, self.quarantines, self.damagedLogs, self.damagedSnapshots,
            self.repairedDisks, self.rolledBackDisks, self.conflicts, self.lostWrites,
            self.starvation, self.slowDisks,
        ]
        .compactMap { $0 }
    }

    /// Returns one finding for all servers of which `detail` has something to say.
    private func finding(
        _ code: String, _ severity: Finding.Severity, _ headline: String, remedy: String,
        command: (_ folder: String) -> String, _ detail: (Server) -> String?
    ) -> Finding? {
        let found: [(server: Server, detail: String)] = self.servers.compactMap { it in detail(it).map { (it, $0) } }
        guard let first = found.first?.server else { return nil }
        return Finding(
            code, severity, subjects: found.map(\.server.name),
            summary: "\(headline): \(Words.examples(found.map { "on \($0.server.name), \($0.detail)" })).",
            remedy: remedy,
            command: Words.command(
                command(first.standing?.folder ?? "."), on: found.map(\.server.host)))
    }

    private var fullDisks: Finding? {
        self.finding(
            "disk-full", .critical, "A server with a full disk can't lead or store writes",
            remedy: "Free at least 32 MiB, but delete none of Serai's files. The server then goes on by itself.",
            command: { Shell.line("sudo df -h \(path: $0)") }
        ) { server in
            let isFull: Bool =
                server.standing?.isFull == true || self.troubles[server.name]?.contains { $0.kind == .diskFull } == true
            return isFull ? "no space is left for \(server.standing?.folder ?? "the data directory")" : nil
        }
    }

    private var failingDisks: Finding? {
        self.finding(
            "disk-failing", .critical, "A test file in the data directory can't be written",
            remedy: "A server ends when this happens to its log. Read the kernel's log, and replace the disk.",
            command: { _ in "sudo journalctl -k -n 50" }, { $0.examination?.diskFailure })
    }

    private var quarantines: Finding? {
        self.finding(
            "disk-damaged", .critical, "A server with a damaged log is in quarantine, and does not vote",
            remedy: self.hasLeader
                ? "The leader restores the log. Check the disk meanwhile."
                : "Only a leader can restore the log. Bring back a quorum of sound servers, or their true files.",
            command: { _ in Words.showLog }
        ) { $0.standing.flatMap { $0.isQuarantined ? $0.damage ?? "confirmed entries are missing" : nil } }
    }

    private var damagedLogs: Finding? {
        self.finding(
            "disk-damaged", .critical, "The log of a running server has damaged pages",
            remedy:
                "Check the disk. Restart that server while the others are healthy: the leader then restores the log.",
            command: { _ in Words.showLog }, { $0.standing?.damagedLog })
    }

    private var damagedSnapshots: Finding? {
        self.finding(
            "disk-damaged", .critical, "A server has a damaged snapshot, and has not written a new one yet",
            remedy:
                "Don't restart it: its memory has the state. It tries again by itself, and its log says what fails.",
            command: { _ in Words.showLog }, { $0.standing?.damagedSnapshot })
    }

    private var repairedDisks: Finding? {
        self.finding(
            "disk-damaged", .warning, "A server has just found damaged files, and has repaired them",
            remedy: "Nothing is lost. Find out whether the disk fails, or somebody has changed the files.",
            command: { _ in "sudo journalctl -k -n 50" }
        ) { $0.standing.flatMap { !$0.isQuarantined && $0.uptime < ServerStatus.memory ? $0.damage : nil } }
    }

    private var rolledBackDisks: Finding? {
        let ids: Set<String> = Set(self.servers.flatMap { $0.standing?.rolledBack ?? [] })
        return self.finding(
            "disk-rolled-back", .warning, "A server has just come back with an older copy of its data",
            remedy:
                "The leader sends it the missing entries. Find out whether the machine or the data directory was restored "
                + "from a copy, or whether the disk ignores syncs. With a second failure, that can lose acknowledged writes.",
            command: { _ in Words.showLog }
        ) { ids.contains($0.member.id) ? "it lacked entries that it had acknowledged" : nil }
    }

    private var conflicts: Finding? {
        self.finding(
            "writes-lost", .critical, "A server serves nothing, because the disk of another one was rolled back",
            remedy:
                "Start all servers that are down. It joins again when the others have a quorum without it. If no leader lasts, "
                + "choose a side. This server has the writes from before the rollback, and the others have those since. Stop "
                + "all servers, and run serai operator raft recover on the one whose writes you keep.",
            command: { _ in Words.showLog }
        ) { $0.standing?.hasConflict == true ? "the log has acknowledged writes that the leader lacks" : nil }
    }

    private var lostWrites: Finding? {
        func showList(in directory: String) -> String {
            let path: String = "\(directory)/\(ServerStatus.lostWritesFile)"
            return Shell.line(
                "sudo cat \(path: path) && sudo mv --backup=numbered \(path: path) \(path: path + ".read")")
        }
        return self.finding(
            "writes-lost", .warning, "Acknowledged writes were lost, because the disk of a server was rolled back",
            remedy:
                "Repeat the writes that you still need, above all deletions of tokens. The command shows the list, and ends this warning.",
            command: showList
        ) { $0.standing?.hasLostWrites == true ? "which alone had them, a file lists them" : nil }
    }

    private var starvation: Finding? {
        self.finding(
            "server-starved", .warning, "A server gets too little processor time",
            remedy: "Stop what else runs on the machine, or raise the CPU limit of the service.",
            command: { _ in "top -b -n 1" }
        ) { $0.isStarved ? "the process stands still \($0.examination?.stalled ?? 0) % of the time" : nil }
    }

    private var slowDisks: Finding? {
        self.finding(
            "disk-slow", .warning, "Writes wait for a slow disk",
            remedy: "Find out what else uses the disk, or move the data directory to a faster one.",
            command: { _ in "vmstat -d 1 5" }
        ) { server in
            guard let time = server.examination?.fastestSync, time >= Examination.slowSync, !server.isStarved else {
                return nil
            }
            return "each sync takes \(Words.time(milliseconds: time)) or more"
        }
    }

    // MARK: - Clocks

    private static let tolerance: UInt64 = 3_000
    /// At an hour, nodes begin to refuse new certificates.
    private static let danger: UInt64 = 1_800_000

    /// How far the clock of each node is ahead of one server's. The leader comes first, then the other servers.
    private var clocks: [(node: String, ahead: Int64)] {
        func known(_ server: Server) -> Int { server.examination?.links.count { $0.clock != nil } ?? -1 }
        guard let base = self.servers.max(by: { known($0) < known($1) }), base.examination != nil else { return [] }
        let isLeader: (Server) -> Bool = { $0.member.id == self.leader?.member.id }
        var (servers, agents): ([(String, Int64)], [String: Int64]) = ([], [:])
        for server in self.servers.filter(isLeader) + self.servers.filter({ !isLeader($0) }) {
            guard let ahead = server.member.id == base.member.id ? 0 : base.link(to: server)?.clock else { continue }
            servers.append((server.name, ahead))
            for (agent, own) in server.examination?.clocks ?? [:] { agents[agent] = ahead &+ own }
        }
        return servers + agents.sorted { $0.key < $1.key }.map { ($0.key, $0.value) }
    }

    /// Nobody knows the true time, so the clock with which most nodes agree counts as right.
    var clockFindings: [Finding] {
        let clocks: [(node: String, ahead: Int64)] = self.clocks
        if clocks.isEmpty { return [] }
        func differs(_ one: Int64, _ other: Int64) -> Bool { (one &- other).magnitude >= Self.tolerance }
        func votes(_ time: Int64) -> Int { clocks.count { !differs($0.ahead, time) } }
        let median: Int64 = clocks.map(\.ahead).sorted()[clocks.count / 2]
        let candidates: [Int64] = clocks.prefix(self.servers.count).map(\.ahead) + [median]
        let right: Int64 = candidates.max { votes($0) < votes($1) } ?? 0
        let wrong: [(node: String, ahead: Int64)] = clocks.filter { differs($0.ahead, right) }
            .map { ($0.node, $0.ahead &- right) }
        if wrong.isEmpty { return [] }
        let details: [String] = wrong.map {
            "\($0.node) is \(Words.time(milliseconds: $0.ahead.magnitude)) \($0.ahead > 0 ? "ahead" : "behind")"
        }
        return [
            Finding(
                "clock-skew", wrong.contains { $0.ahead.magnitude >= Self.danger } ? .critical : .warning,
                subjects: wrong.map(\.node),
                summary: "Clocks differ, so tokens and certificates end at the wrong time: \(Words.examples(details)).",
                remedy: "Let all machines take their time from NTP.",
                command: self.command(Words.setClock, on: wrong.map(\.node)))
        ]
    }
}
