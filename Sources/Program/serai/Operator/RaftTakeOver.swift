import ArgumentParser
import RaftRecovery
import Terminal
import Units

struct RaftTakeOver: AsyncParsableCommand {
    static let configuration = CommandConfiguration(
        commandName: "take-over", abstract: "Keeps this cluster, and declares another with the same key lost",
        discussion: """
            Run this on a running server of the cluster that you keep, as root or as the owner of its data directory. The \
            servers of the other cluster stop serving and keep their data. Its client agents move here. After a restore into \
            new servers, the other cluster is that of the backup. On a server that has stopped, the command takes that back.

            Without -confirm, this command only lists the servers of both clusters.
            """)

    @Option(name: .customLong("data-dir"), help: "The server's data directory.") var directory: String
    @Flag(name: .customLong("confirm"), help: "Stop the other cluster.") var isConfirmed: Bool = false
    @Option(name: .customLong("format"), help: .init("pretty or json.", valueName: "form"))
    var format: OutputFormat = .pretty

    func run() async throws {
        let servers: [TakenServer] = try await RemainingServer.look(at: self.directory, asksOthers: false)
            .takeOver(isConfirmed: self.isConfirmed).sorted {
                ($0.fate.rawValue, $0.name) < ($1.fate.rawValue, $1.name)
            }
        if self.format == .json { return Output.line(try JSONText.of(["Servers": servers])) }
        Output.print(
            table: [["Server", "Address", "State"]] + servers.map { [$0.name, $0.address, $0.fate.rawValue] })
        guard self.isConfirmed else {
            return Output.line(
                """

                Nothing was changed. This cluster lacks the other one's writes, so save a snapshot there if you need them. Then run:
                  \(Shell.line("serai operator raft take-over -data-dir \(path: self.directory) -confirm"))
                """)
        }
        let rest: String = servers.contains { $0.fate == .toStop } ? " The rest stop when they are reached." : ""
        Output.line(
            """

            This cluster goes on. The stopped servers keep their data.\(rest)
            Switch them off, or run serai operator raft rejoin on each to make it a server of this cluster.
            """)
    }
}
