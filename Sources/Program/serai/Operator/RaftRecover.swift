import ArgumentParser
import ClusterAPI
import RaftRecovery
import Terminal
import Units

/// Recovers from the loss of a majority: makes one surviving server the only one of its cluster.
///
/// It shows what each survivor holds, refuses a survivor whose log is behind another's, and requires a flag that accepts the loss
/// of writes. It changes nothing without confirmation.
struct RaftRecover: AsyncParsableCommand {
    static let configuration = CommandConfiguration(
        commandName: "recover", abstract: "Recovers from a loss of quorum with one surviving server",
        discussion: """
            Run this on one remaining server, as root or as the owner of its data directory. The server may run or be \
            stopped. It becomes the only server of the cluster. The key, the tokens and the mesh's CA stay, and client \
            agents come back by themselves. Lost servers that return are refused.

            Without -confirm or -allow-data-loss, this command changes nothing. It only compares the remaining servers and \
            shows the next step. It finds those that run. Add the data directory of each stopped one, or a copy, with \
            -survivor, so that the longest Raft log can be found.
            """)

    @Option(name: .customLong("data-dir"), help: "Data directory of the server that goes on.") var directory: String
    @Option(
        name: .customLong("survivor"), help: "Data directory of another remaining server, for comparison; repeatable.")
    var survivors: [String] = []
    @Flag(name: .customLong("confirm"), help: "Recover if no acknowledged write can be lost.") var confirm = false
    @Flag(name: .customLong("allow-data-loss"), help: "Recover even if acknowledged writes may be lost.")
    var allowDataLoss = false
    @Flag(
        name: .customLong("force"),
        help: "Use -data-dir even if another server has a longer log or refuses it, or its snapshot is damaged.")
    var force = false
    @Flag(
        name: .customLong("new-cluster"),
        help:
            "Create a separate cluster, with a new key, from a stopped server. Its tokens and agents are not carried over."
    )
    var newCluster = false
    @Option(name: .customLong("format"), help: .init("pretty or json.", valueName: "form"))
    var format: OutputFormat = .pretty

    func run() async throws {
        let (server, plan) = try await self.look()
        var report = RecoveryReport(plan, server)
        if self.format == .pretty { Output.print(table: report.table) }
        try self.refuseUnsafe(plan)
        if !self.confirm, !self.allowDataLoss {
            report.propose(self.command(risks: plan.risks))
        } else if !plan.risks.isEmpty, !self.allowDataLoss {
            throw CommandFailure(
                "Error! \(plan.risks.joined(separator: "\n"))\nTo accept this loss, use -allow-data-loss.")
        } else if self.newCluster {
            let made: (id: String, copy: String) = try await RemainingServer.working(in: self.directory) {
                try NewCluster.make(in: self.directory, from: plan.chosen)
            }
            report.noteNewCluster(made.id, copy: made.copy)
        } else {
            if server.isRunning, self.format == .pretty { Output.line("\nThe server recovers and starts again.") }
            let done: (kept: UInt64, copy: String) = try await server.recover(inviting: plan.answering.map(\.id))
            if server.isRunning, await !server.leads() {
                throw CommandFailure(
                    "Error! \(self.directory) is recovered, but its server does not lead: read its log")
            }
            report.noteRecovered(keeping: done.kept, copy: done.copy)
        }
        Output.line(self.format == .json ? try JSONText.of(report) : report.text)
    }

    /// The servers that remain forget a lost leader within seconds, so this waits for that.
    private func look() async throws -> (RemainingServer, RecoveryPlan) {
        var named: [Survivor] = []
        for directory in self.survivors {
            named.append(try Self.log(of: try await RemainingServer.look(at: directory, asksOthers: false)))
        }
        let end = SystemClock.now() + .seconds(10)
        while true {
            let server = try await RemainingServer.look(at: self.directory, asksOthers: !self.newCluster)
            try self.refuseOutdated(server)
            if !self.newCluster { try await server.demandKey() }
            let plan = RecoveryPlan(
                chosen: try Self.log(of: server), answering: server.situation.survey.servers, named: named)
            let isAlone = plan.chosen.members.count == 1
            guard let leader = plan.leader else { return (server, plan) }
            if plan.meetsAnotherCluster {
                throw CommandFailure(
                    "Error! \(leader) leads a cluster that has none of this server's members. Nothing was changed.\n"
                        + "If those servers have started empty, stop them, and run this command again.")
            }
            if plan.majority != nil || isAlone || SystemClock.now() > end {
                throw CommandFailure(
                    "Error! The cluster is in use and needs no recovery: \(leader) is its leader. Nothing was changed.\n"
                        + "serai operator raft remove-peer removes a server that is lost.")
            }
            try await Task.sleep(nanoseconds: 200_000_000)
        }
    }

    private static func log(of server: RemainingServer) throws -> Survivor {
        guard let own = server.situation.own else {
            let reason = server.situation.successor.map { "is from before \($0)" } ?? "was never part of a cluster"
            throw CommandFailure("Error! The server that runs on \(server.directory) \(reason)")
        }
        return own
    }

    private func refuseOutdated(_ server: RemainingServer) throws {
        if self.newCluster, server.isRunning {
            throw CommandFailure("Error! \(self.directory) is in use: stop its server before you use -new-cluster")
        }
        if let successor = server.situation.successor,
            !self.force || server.isRunning || !server.situation.survey.refusing.isEmpty
        {
            throw CommandFailure(
                """
                Error! This server is from before \(successor). Nothing was changed. To make it a server of that cluster:
                  \(Shell.line("serai operator raft rejoin -data-dir \(path: self.directory)"))
                To give up all that was written since that recovery, stop all servers, and run this command with -force.
                """)
        }
        if server.situation.survey.isRemoved {
            throw CommandFailure(
                "Error! Another server says that this one was removed from the cluster. Nothing was changed. "
                    + "If that cluster has no leader, recover one of its servers.")
        }
        // A server that refuses this one is not lost, and may well have a leader.
        let refusing = (server.situation.own?.members ?? []).filter {
            server.situation.survey.refusing.contains($0.address)
        }
        if !refusing.isEmpty, !self.force,
            refusing.allSatisfy({ server.situation.survey.outdated.contains($0.address) })
        {
            throw CommandFailure(
                """
                Error! Other servers run, but have missed a new key or a recovery: \(refusing.map(\.name).joined(separator: ", ")). \
                Nothing was changed.
                With a new join token they may bring the quorum back: serai doctor says how. To go on without them, use -force.
                """)
        }
        if !refusing.isEmpty, !self.force {
            throw CommandFailure(
                """
                Error! Other servers run and refuse this one: \
                \(refusing.map { "\($0.name) at \($0.address)" }.joined(separator: ", ")). Nothing was changed.
                This server may have been shut out, may have missed a replacement of the cluster's key, a clock may be \
                wrong, or they may be overloaded. Its log says why while it runs. If the others have no leader, recover one of them. To give up all that they hold, stop them, \
                and run this command again. If you can't stop them, use -force.
                """)
        }
    }

    private func refuseUnsafe(_ plan: RecoveryPlan) throws {
        let chosen = plan.chosen
        if let foreign = plan.foreign {
            throw CommandFailure(
                "Error! \(foreign.place) belongs to another cluster (\(foreign.cluster)) than \(self.directory)")
        }
        if let names = plan.majority {
            throw CommandFailure(
                """
                Error! \(names.joined(separator: ", ")) are a quorum. They elect a leader when all of them run, and nothing \
                is lost. Nothing was changed. If they find no leader, their logs say why.
                """)
        }
        if chosen.members.isEmpty {
            throw CommandFailure(
                "Error! Nothing of the log in \(self.directory) can be used. Nothing was changed. Recover another server, or "
                    + "restore a backup into new ones.")
        }
        if let lost = chosen.lostWithSnapshot, !self.force {
            throw CommandFailure(
                """
                Error! The newest snapshot in \(self.directory) is missing or damaged. This server had the entries up to \(lost), \
                but only those up to \(chosen.lastIndex) can be kept. Nothing was changed.
                Recover another server, or restore a backup into new ones. To go on with the older state, add -force.
                """)
        }
        guard let better = plan.better, !self.force else { return }
        let isNamed = self.survivors.contains(better.place)
        let advice =
            isNamed ? "Use it (-data-dir \(better.place) -survivor \(self.directory))" : "Run this command there"
        throw CommandFailure(
            """
            Error! \(isNamed ? better.place : better.name) has a longer log: it ends with entry \(better.lastIndex) of term \
            \(better.lastTerm), and \(self.directory) ends with \(chosen.lastIndex) of term \
            \(chosen.lastTerm). \(advice), or accept the loss of the difference with -force.
            """)
    }

    private func command(risks: [String]) -> String {
        let others = self.survivors.map { Shell.line(" -survivor \(path: $0)") }.joined()
        let flags = (self.force ? " -force" : "") + (self.newCluster ? " -new-cluster" : "")
        return Shell.line("serai operator raft recover -data-dir \(path: self.directory)") + "\(others)\(flags) "
            + (risks.isEmpty ? "-confirm" : "-allow-data-loss")
    }
}

struct RaftRejoin: AsyncParsableCommand {
    static let configuration = CommandConfiguration(
        commandName: "rejoin", abstract: "Lets a server from before a recovery join as a new one",
        discussion: """
            Run this on a lost server that has returned, as root or as the owner of its data directory. The server may run or \
            be stopped, and needs no join token. Its old Raft log is moved aside. Any other server is left as it is.
            """)

    @Option(name: .customLong("data-dir"), help: "The server's data directory.") var directory: String
    @Flag(name: .customLong("force"), help: "Continue even if no server of the recovered cluster responds.") var force:
        Bool = false
    @Option(name: .customLong("format"), help: .init("pretty or json.", valueName: "form"))
    var format: OutputFormat = .pretty

    func run() async throws {
        let server = try await RemainingServer.look(at: self.directory, asksOthers: true)
        guard server.situation.successor != nil else {
            throw CommandFailure(
                "Error! This server knows of no recovery after its log. Nothing was changed. If there was one, start this "
                    + "server, let it reach the recovered one, and try again. If the cluster's key was replaced since, it needs a new "
                    + "join token first: its log says how. After a restore, run serai operator raft take-over there first."
            )
        }
        try await server.demandRecovery(mustAnswer: !self.force)
        let path = try await server.putLogAside()
        if self.format == .json { return Output.line(try JSONText.of(["OldLog": path])) }
        Output.line(
            """
            \(server.isRunning ? "The server joins the cluster now." : "Start the server: it joins the cluster.") \
            serai operator raft list-peers shows when it votes.
            Its old log is in \(path). Remove that directory when you no longer need it.
            It may have writes that the cluster has lost. This shows its last 20 entries, and with -from INDEX earlier ones:
              \(Shell.line("serai debug log -data-dir \(path: path)"))
            To go back, first undo the recovery. Then stop this server, and run:
              \(RecoveryReport.wayBack(to: path, in: self.directory))
            """)
    }
}
