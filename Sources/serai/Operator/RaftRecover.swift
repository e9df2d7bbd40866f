import ArgumentParser
import Certificates
import FoundationEssentials
import Raft
import Storage
import Terminal
import Units

/// Recovers from the loss of a majority: turns one surviving server into a new cluster. All servers must be stopped.
///
/// The lost majority may have held acknowledged writes that no survivor has. The survivors alone can't show whether
/// that is so. Therefore this command shows what each survivor holds, refuses a survivor whose log is behind another's,
/// and requires a flag that accepts the loss of writes. It changes nothing without confirmation. The new cluster gets
/// its own id and key, so it rejects servers of the old cluster that come back.
struct RaftRecover: AsyncParsableCommand {
    static let configuration = CommandConfiguration(
        commandName: "recover", abstract: "After the loss of a majority: creates a new cluster from a remaining server",
        discussion: """
            Stop all servers first. -data-dir is the data directory of the server that becomes the new cluster. Add the \
            data directory of every other remaining server, or a copy, with -survivor, so that the longest log can be \
            found. Without -confirm or -allow-data-loss, this command changes nothing. It only compares the data \
            directories and shows the next step.
            """)

    @Option(name: .customLong("data-dir"), help: "Data directory for the new cluster.") var directory: String
    @Option(
        name: .customLong("survivor"), help: "Data directory of another remaining server, for comparison; repeatable.")
    var survivors: [String] = []
    @Flag(name: .customLong("confirm"), help: "Create the cluster if no acknowledged write can be lost.") var confirm =
        false
    @Flag(name: .customLong("allow-data-loss"), help: "Create the cluster even if acknowledged writes may be lost.")
    var allowDataLoss = false
    @Flag(name: .customLong("force"), help: "Use -data-dir even if another server has a longer log.") var force = false

    func run() async throws {
        let chosen = try Survivor(self.directory)
        let others = try self.survivors.map(Survivor.init)
        Output.print(
            table: [["Server", "Directory", "Last term", "Last entry", "State"]]
                + ([chosen] + others).map { $0.row })
        try self.refuseUnsafe(chosen, others)
        let risks = self.risks(chosen, others)
        guard self.confirm || self.allowDataLoss else { return self.report(risks) }
        if !risks.isEmpty, !self.allowDataLoss {
            throw CommandFailure(
                "Error! \(risks.joined(separator: "\n"))\nTo accept this loss, use -allow-data-loss.")
        }
        let clusterID = try self.remake(chosen)
        Output.line(
            """

            \(self.directory) is now the only server of cluster \(clusterID), with everything up to entry \(chosen.lastIndex).
            Next:
              start its agent as before, but with bootstrap_expect 1 and without the old join token
              serai cluster token -role server -key \(self.directory)/cluster.key   for each further server
              serai cluster token -role agent -key \(self.directory)/cluster.key    for each client agent
            The other servers and the agents join with empty data directories. Tokens of the old cluster are no longer valid.
            """)
    }

    private func refuseUnsafe(_ chosen: Survivor, _ others: [Survivor]) throws {
        if let foreign = others.first(where: { $0.cluster != chosen.cluster }) {
            throw CommandFailure(
                "Error! \(foreign.directory) belongs to another cluster (\(foreign.cluster)) than \(self.directory)")
        }
        if let better = others.first(where: { chosen.isBehind($0) }), !self.force {
            throw CommandFailure(
                """
                Error! \(better.directory) has a longer log: it ends with entry \(better.lastIndex) of term \
                \(better.lastTerm), and \(self.directory) ends with \(chosen.lastIndex) of term \(chosen.lastTerm). Use it \
                (-data-dir \(better.directory) -survivor \(self.directory)), or accept the loss of the difference with -force.
                """)
        }
    }

    /// The reasons why acknowledged writes may be lost. Empty when none can be lost.
    private func risks(_ chosen: Survivor, _ others: [Survivor]) -> [String] {
        var risks: [String] = []
        let voters = chosen.configuration.voters.count
        let majority = voters / 2 + 1
        // A damaged log may lack acknowledged writes, and a non-voter does not count for a majority.
        let whole = ([chosen] + others.filter { !$0.isDamaged }).compactMap { NodeID(uuid: $0.node) }
        let present = Set(whole.filter(chosen.configuration.isVoter)).count
        // An acknowledged write is on some majority. The survivors have all such writes if they intersect every majority.
        if present + majority <= voters {
            risks.append(
                """
                Writes may be lost: only \(present) of \(voters) servers are compared here. The other \(voters - present), which \
                are missing or damaged, may have acknowledged writes that these servers don't have.
                """)
        }
        if let better = others.first(where: { chosen.isBehind($0) }) {
            risks.append("The entries of \(better.directory) after \(chosen.lastIndex) will be lost.")
        }
        if chosen.isDamaged {
            risks.append(
                """
                The log in \(self.directory) is damaged, or acknowledged entries are missing. Only the undamaged part can be \
                kept. serai debug log -data-dir \(self.directory) shows the damage.
                """)
        }
        return risks
    }

    private func report(_ risks: [String]) {
        let others = self.survivors.map { " -survivor \($0)" }.joined()
        let flags = (self.force ? " -force" : "") + (risks.isEmpty ? " -confirm" : " -allow-data-loss")
        Output.line(
            """

            \(risks.isEmpty ? "No acknowledged write can be lost." : risks.joined(separator: "\n"))
            Nothing was changed. If the other servers can't come back, create a new cluster from this one:
              serai operator raft recover -data-dir \(self.directory)\(others)\(flags)
            """)
    }

    /// The order matters if the process crashes in between: without the key, the server refuses to start, and this
    /// command can be run again.
    private func remake(_ chosen: Survivor) throws -> String {
        let secret = ClusterSecret.generate()
        do {
            let path = ServerFolder.log(self.directory)
            let log = try LogStorage(directory: path)
            let recovery = try log.recover(snapshots: try SnapshotStore(directory: path + "/snapshots"))
            try log.liftQuarantine()
            guard let identity = log.identity, let id = NodeID(uuid: identity.node) else {
                throw CommandFailure("Error! \(self.directory) does not contain the id of its server")
            }
            let member = chosen.configuration.member(id) ?? Member(id: id)
            let term = max(recovery.restored.hardState.term, log.lastTerm).next
            let alone = Configuration(voters: [member])
            try log.commit([
                PersistBatch(
                    id: 0, truncateFrom: nil,
                    entries: [Entry(term: term, index: log.lastIndex.next, payload: .configuration(alone))],
                    hardState: HardState(term: term, vote: id), commitHint: .zero)
            ])
            try log.setIdentity(Identity(node: identity.node, cluster: secret.clusterID))
            let keyPath = self.directory + "/" + ClusterSecret.fileName
            if try PosixFileSystem().size(keyPath) != nil {
                try FileManager.default.moveItem(atPath: keyPath, toPath: "\(keyPath).of-\(chosen.cluster)")
            }
            try secret.save(to: keyPath)
            return secret.clusterID
        } catch let failure as CommandFailure {
            throw failure
        } catch {
            throw CommandFailure("Error! \(error)")
        }
    }
}

/// The content of a surviving server's data directory, as far as it can be trusted.
private struct Survivor {
    var directory: String
    var node: String
    var cluster: String
    var lastTerm: Term
    var lastIndex: LogIndex
    var configuration: Configuration
    var findings: [String]

    var isDamaged: Bool { !self.findings.isEmpty }

    init(_ directory: String) throws {
        self.directory = directory
        let snapshots = ServerFolder.snapshots(directory)
        do {
            let (summary, last, configurations) = try ServerFolder.withLog(directory) { log in
                let summary = try log.summary()
                let tail = try log.entries(from: summary.lastIndex, to: summary.lastIndex, limit: 1)
                return (summary, tail.last, try Self.configurations(log, summary))
            }
            let newest =
                try PosixFileSystem().size(snapshots) != nil
                ? SnapshotInspector.summaries(SnapshotStore(directory: snapshots)).first { $0.flaw == nil }?.meta : nil
            self.node = summary.identity?.node ?? ""
            self.cluster = summary.identity?.cluster ?? ""
            self.findings = summary.findings
            if let mark = summary.quarantinedUntil {
                self.findings.append("it lost entries before and has not caught up (entry \(mark))")
            }
            self.lastIndex = max(summary.lastIndex, newest?.index ?? .zero)
            self.lastTerm = last?.term ?? newest?.term ?? .zero
            guard let found = configurations.last ?? newest?.configuration else {
                throw CommandFailure("Error! \(directory) contains no list of servers: it was never part of a cluster")
            }
            self.configuration = found
        } catch let error as StorageError {
            throw CommandFailure("Error! \(directory): \(error)")
        }
    }

    private static func configurations(
        _ log: LogInspector, _ summary: LogInspector.Summary
    ) throws(StorageError) -> [Configuration] {
        var found: [Configuration] = []
        var next = summary.firstIndex
        while next <= summary.lastIndex {
            let page = try log.entries(from: next, to: summary.lastIndex, limit: 4096)
            guard let last = page.last else { break }
            for entry in page {
                if case .configuration(let configuration) = entry.payload { found.append(configuration) }
            }
            next = last.index.next
        }
        return found
    }

    /// Compares logs by Raft's election rule (Raft dissertation §3.6.1).
    func isBehind(_ other: Survivor) -> Bool {
        (self.lastTerm, self.lastIndex) < (other.lastTerm, other.lastIndex)
    }

    var row: [String] {
        let name = NodeID(uuid: self.node).flatMap { self.configuration.member($0)?.name } ?? self.node
        return [
            name, self.directory, "\(self.lastTerm)", "\(self.lastIndex)",
            self.isDamaged ? self.findings[0] : "whole",
        ]
    }
}
