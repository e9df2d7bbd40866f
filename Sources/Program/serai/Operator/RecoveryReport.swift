import Diagnosis
import RaftRecovery
import Units

/// What `raft recover` prints.
struct RecoveryReport: Encodable {
    struct Server: Encodable {
        var Name: String
        var Place: String
        var LastTerm: UInt64
        var LastEntry: UInt64
        var State: String
    }

    private let plan: RecoveryPlan
    private let isRunning: Bool
    private let servers: [Server]
    private let risks: [String]
    private var cluster: String
    private var isChanged = false
    /// The command that does it, if nothing was changed.
    private var command: String?
    /// The log from before, and the command that brings it back.
    private var oldLog: String?
    private var wayBack: String?
    private(set) var text = ""

    enum CodingKeys: String, CodingKey {
        case servers = "Servers"
        case risks = "Risks"
        case cluster = "Cluster"
        case isChanged = "Recovered"
        case command = "Command"
        case oldLog = "OldLog"
        case wayBack = "WayBack"
    }

    init(_ plan: RecoveryPlan, _ server: RemainingServer) {
        self.plan = plan
        self.isRunning = server.isRunning
        self.cluster = plan.chosen.cluster
        self.risks = plan.risks
        self.servers = ([plan.chosen] + plan.others).map {
            Server(
                Name: $0.name, Place: $0.place, LastTerm: $0.lastTerm, LastEntry: $0.lastIndex,
                State: $0.damage ?? "whole")
        }
    }

    /// A line for a shell that puts an earlier log in the place of the present one, which it keeps.
    static func wayBack(to log: String, in directory: String) -> String {
        let present: String = "\(directory)/raft"
        let steps: [Shell.Line] = [
            "test -d \(path: log)",
            // After `rejoin`, a server has no log until it starts.
            "mkdir -p \(path: present)",
            "(flock -n \(path: present + "/lock") true || ! echo 'Stop the server first.')",
            "mv -T --backup=numbered \(path: present) \(path: log + ".undone")", "mv -T \(path: log) \(path: present)",
            "rm -f \(path: directory + "/generation")",
        ]
        return steps.map(Shell.line).joined(separator: " && ")
    }

    private static func newToken(_ role: String, in directory: String) -> String {
        Shell.line("serai cluster token -role \(value: role) -key \(path: directory + "/cluster.key")")
    }

    private mutating func noteWayBack(to copy: String, then more: String = "", after steps: String) {
        let command: String = Self.wayBack(to: copy, in: self.plan.chosen.place) + more
        (self.oldLog, self.wayBack) = (copy, command)
        self.text += """

            The log from before is in \(copy). Remove that directory when you no longer need it.
            To go back to it and give up all later writes, \(steps)
              \(command)
            """
    }

    var table: [[String]] {
        [["Server", "Directory", "Last term", "Last entry", "State"]]
            + self.servers.map { [$0.Name, $0.Place, "\($0.LastTerm)", "\($0.LastEntry)", $0.State] }
    }

    mutating func propose(_ command: String) {
        self.command = command
        self.text += """

            \(self.risks.isEmpty ? "No acknowledged write can be lost." : self.risks.joined(separator: "\n"))
            Nothing was changed. If the other servers can't come back, go on with this one:
              \(command)
            """
    }

    mutating func noteRecovered(keeping kept: UInt64, copy: String) {
        self.isChanged = true
        let directory = self.plan.chosen.place
        var steps: [String] = self.isRunning ? [] : ["Start this server, with its configuration as it is."]
        let joining = self.plan.answering.map(\.name)
        if !joining.isEmpty {
            steps.append("These servers join again by themselves: \(joining.joined(separator: ", ")).")
        }
        if !self.plan.lost.isEmpty {
            steps += [
                "These servers are refused from now on: \(self.plan.lost.joined(separator: ", ")). If one returns with its disk, run there:",
                "  serai operator raft rejoin -data-dir DATA",
            ]
        }
        if !self.risks.isEmpty {
            steps.append(
                "A scheduled backup may have the lost writes: run serai snapshot list. The next backup names it in the log, and keeps it."
            )
        }
        steps += [
            "Start new servers until there are three or five. Each needs retry_join and a join token. This makes one:",
            "  " + Self.newToken("server", in: directory),
        ]
        self.text += """

            \(directory) is now the only server of cluster \(self.cluster), with everything up to entry \(kept).\
            \(self.isRunning ? " It is the leader." : "")
            The key, the tokens and the mesh's CA are the same. Client agents come back by themselves.
            Next:
            \(steps.map { "  " + $0 }.joined(separator: "\n"))
            """
        self.noteWayBack(
            to: copy,
            after: "stop all nodes, and remove DATA/generation on each. Leave new servers off.\n"
                + "Run this line here, and with DATA/raft.left-ID in place of the old log on each server that has joined again:"
        )
    }

    mutating func noteNewCluster(_ id: String, copy: String) {
        (self.isChanged, self.cluster) = (true, id)
        let directory = self.plan.chosen.place
        self.text += """

            \(directory) is now the only server of cluster \(id), with everything up to entry \(self.plan.chosen.lastIndex).
            Next:
              start its agent as before, but without the old join token
              \(Self.newToken("server", in: directory))   for each further server
              \(Self.newToken("agent", in: directory))    for each client agent
            The other servers and the agents join with empty data directories. Tokens of the old cluster are no longer valid.
            """
        let key: String = "\(directory)/cluster.key"
        let keys: String = Shell.line(" && mv -b \(path: "\(key).of-\(self.plan.chosen.cluster)") \(path: key)")
        self.noteWayBack(to: copy, then: keys, after: "stop this server, and run:")
    }
}
