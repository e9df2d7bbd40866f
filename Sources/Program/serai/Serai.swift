import APIClient
import ArgumentParser
import Glibc
import KubeCommands
import MeshCommands
import MigrationCommands
import Processes
import Terminal
import Units

/// The command line. It also works when the file is called `consul`. Called `consul-cni`, the program is `NetworkPlugin`.
@main
public struct Serai: AsyncParsableCommand {
    public init() {}

    public static var configuration: CommandConfiguration {
        CommandConfiguration(
            commandName: Invocation.programName,
            abstract: "Service discovery, health checks, KV store, DNS and service mesh, with Consul's API.",
            version: Version.text, subcommands: commands)
    }

    /// In the order of their names.
    static let commands: [any ParsableCommand.Type] = (ownCommands + MeshCommands.all).sorted {
        $0._commandName < $1._commandName
    }

    private static let ownCommands: [any ParsableCommand.Type] = [
        ACLCommand.self, AgentCommand.self, AuditCommand.self, CatalogCommand.self, ClusterCommand.self,
        CompletionCommand.self, DatacenterCommand.self, DebugCommand.self, DoctorCommand.self, EventCommand.self,
        ExecCommand.self, ForceLeaveCommand.self,
        HistoryCommand.self, InfoCommand.self, JoinCommand.self, JournalCommand.self, KeygenCommand.self,
        KeyringCommand.self,
        KubernetesCommand.self, KVCommand.self, LeaveCommand.self, LockCommand.self, LoginCommand.self,
        LogoutCommand.self, MaintCommand.self,
        MembersCommand.self, MigrateCommand.self, MonitorCommand.self, OperatorCommand.self, PeeringCommand.self,
        ReloadCommand.self, RTTCommand.self,
        ServicesCommand.self, SessionCommand.self, SnapshotCommand.self, TopCommand.self, UndoCommand.self,
        ValidateCommand.self,
        VersionCommand.self,
        WatchCommand.self,
    ]

    static func main() async {
        if Invocation.fileName == NetworkPlugin.name {
            leave(Output.ending(await NetworkPlugin.run(seraiVersion: SeraiVersion.number)))
        }
        let arguments = Array(CommandLine.arguments.dropFirst())
        GroupGuard.serve(arguments, grace: LockedChild.grace)
        if ProcessFiles.areForeign {
            Output.error(
                "Error! /proc belongs to another PID namespace. Mount its own (unshare --mount-proc), "
                    + "or enter both namespaces (nsenter --pid --mount)")
            leave(1)
        }
        leave(Output.ending(await invoke(arguments)))
    }

    /// Runs one command and returns its exit code: 0 for success, 1 for an error, which is printed to standard error,
    /// and 127 for an unknown command. Some commands have other codes, as in Consul.
    static func invoke(_ arguments: [String]) async -> Int32 {
        if ["-v", "-version", "--version"].contains(arguments.first) {
            Output.line(Version.text)
            return 0
        }
        if arguments.first == "help", case let topic = arguments.dropFirst().prefix(while: { !$0.hasPrefix("-") }),
            let name = topic.first, name != "help"
        {
            return await invoke(Array(topic) + ["-help"])
        }
        guard let first = arguments.first, !["-h", "-help", "--help", "help"].contains(first) else {
            if arguments.isEmpty {
                Output.error(usage)
                return 127
            }
            Output.line(usage)
            return 0
        }
        guard commands.contains(where: { $0._commandName == first }) else {
            if let answer = NotOffered.answer(first) {
                Output.error(answer)
                return 1
            }
            let meant = Help.nearest(first, of: commands.map { $0._commandName })
            let question = meant.map { "; did you mean \(Invocation.programName) \($0)?" } ?? ""
            Output.error(usage + "\n\nError! There is no command \"\(first)\"\(question)")
            return 127
        }
        if let code = tellVerbs(arguments) { return code }
        do {
            let words: [String] = Arguments.normalised(arguments)
            var command = try parseAsRoot(words)
            for warning in try FlagCondition.warnings(for: words) { Output.error("Warning: \(warning)") }
            if var waiting = command as? any AsyncParsableCommand {
                try await waiting.run()
            } else {
                try command.run()
            }
            return 0
        } catch let failure as CommandFailure {
            if !failure.text.isEmpty { Output.error(failure.text) }
            return failure.code
        } catch let failure as APIClientError {
            Output.error(failure.description)
            if let hint = hint(for: failure.refusal?.cause) { Output.error(hint) }
            return 1
        } catch {
            let code = tell(error, of: arguments)
            // These commands use exit code 1 for a denied connection or a warning, so errors must use another code.
            let isQuestion = [["intention", "check"], ["connect", "explain"], ["doctor"]].contains {
                arguments.starts(with: $0)
            }
            return code != 0 && isQuestion ? 2 : code
        }
    }

    /// Explains the errors whose text is Consul's, and names no remedy.
    private static func hint(for cause: AgentRefusal.Cause?) -> String? {
        switch cause {
        case .noLeader?, .noServers?: "Run \(Invocation.programName) doctor to find the cause."
        case .aclNotFound?: "The token is unknown, was deleted, or has expired."
        default: nil
        }
    }

    /// Prints the available subcommands when the user gave none, as in `kv`, or an unknown one. Nil when the command is
    /// complete.
    private static func tellVerbs(_ arguments: [String]) -> Int32? {
        var path: [String] = []
        var known = commands
        for argument in arguments {
            guard let command = known.first(where: { $0._commandName == argument }) else {
                return known.isEmpty ? nil : tellVerbs(path, unknown: argument)
            }
            path.append(argument)
            let configuration = command.configuration
            known = configuration.defaultSubcommand == nil ? configuration.subcommands : []
        }
        return known.isEmpty ? nil : tellVerbs(path, unknown: nil)
    }

    private static func tellVerbs(_ path: [String], unknown: String?) -> Int32? {
        var command: any ParsableCommand.Type = Serai.self
        for name in path {
            guard let next = command.configuration.subcommands.first(where: { $0._commandName == name }) else {
                return nil
            }
            command = next
        }
        if let unknown, ["-h", "-help", "--help", "help"].contains(unknown) {
            Output.line(Help.verbs(of: command, path: path, unknown: nil))
            return 0
        }
        Output.error(Help.verbs(of: command, path: path, unknown: unknown))
        return 1
    }

    /// Prints help to standard output and returns 0, or prints errors in flags and arguments to standard error and returns 1.
    private static func tell(_ error: any Error, of arguments: [String]) -> Int32 {
        let code = exitCode(for: error)
        let text = Help.ownFlagsFirst(Help.singleDashed(fullMessage(for: error)))
            .replacing("[<options>]", with: "[flags]")
        if code.isSuccess {
            Output.line(Overview.addingExamples(to: text, for: arguments))
            return 0
        }
        Output.error(text.isEmpty ? "\(error)" : text)
        return 1
    }

    private static var usage: String { Overview.text(of: commands) }
}

enum Version {
    /// When called as `consul`, the program reports a Consul version, because other programs compare it with Consul's releases.
    static let isConsul = Invocation.programName == "consul"
    static var shown: String { self.isConsul ? SeraiVersion.ofConsul : SeraiVersion.number }
    static var text: String {
        self.isConsul
            ? "Consul v\(SeraiVersion.ofConsul)\nSerai v\(SeraiVersion.number)" : "Serai v\(SeraiVersion.number)"
    }
}

/// This function exists because ArgumentParser's commands have their own method called `exit`.
private func leave(_ code: Int32) -> Never { exit(code) }
