import ArgumentParser
import Terminal
import Units

/// The list of all commands, and the examples in the help of the frequent ones.
public enum Overview {
    public static let groups: [(title: String, commands: [String])] = [
        ("Services and keys", ["catalog", "services", "maint", "kv", "session", "lock", "watch", "event"]),
        ("Service mesh", ["connect", "intention", "config"]),
        ("Access control", ["acl", "login", "logout", "audit"]),
        ("Agents", ["agent", "validate", "reload", "members", "join", "leave", "force-leave"]),
        ("Cluster", ["cluster", "operator", "snapshot", "datacenter", "peering", "migrate", "kubernetes"]),
        ("Troubleshooting", ["doctor", "journal", "history", "undo", "top", "monitor", "info", "rtt", "debug"]),
        ("Other", ["version", "completion", "keygen", "keyring", "exec"]),
    ]

    /// The arguments of each example, by the command's words.
    public static let examples: [String: [String]] = [
        "agent": ["-dev", "-config-dir /etc/serai.d"],
        "validate": ["/etc/serai.d"],
        "members": ["-detailed"],
        "doctor": ["-format=json"],
        "journal": ["-since 30m"],
        "undo": ["84"],
        "kv put": ["app/colour blue", "app/settings @settings.json"],
        "kv get": ["app/colour", "-recurse app/"],
        "kv delete": ["app/colour"],
        "kv export": ["app/"],
        "catalog services": ["-tags"],
        "catalog nodes": ["-service web"],
        "services register": ["-name web -port 9000", "web.hcl"],
        "services deregister": ["-id web"],
        "maint": ["-enable -service web -reason upgrade", "-disable -service web"],
        "lock": ["locks/report ./report.sh"],
        "watch": ["-type key -key app/colour cat"],
        "intention create": ["-allow web api", "-deny web db"],
        "intention check": ["web api"],
        "config write": ["api-defaults.hcl"],
        "config read": ["-kind service-defaults -name api"],
        "connect envoy": ["-sidecar-for web"],
        "acl policy create": ["-name app -rules @app.hcl"],
        "acl token create": ["-service-identity web", "-policy-name app"],
        "snapshot save": ["backup.snap"],
        "snapshot restore": ["backup.snap"],
    ]

    static func text(of commands: [any ParsableCommand.Type]) -> String {
        let width: Int = commands.map { $0._commandName.count }.max() ?? 0
        let parts: [String] = self.groups.map { title, names in
            let members: [any ParsableCommand.Type] = names.compactMap { name in
                commands.first { $0._commandName == name }
            }
            return "  \(title)\n" + Help.list(members, nameWidth: width)
        }
        let name: String = Invocation.programName
        return """
            Usage: \(name) [-version] [-help] <command> [flags] [arguments]

            Available commands are:

            \(parts.joined(separator: "\n\n"))

            \(name) agent -dev starts a server for trying things. \(name) help <command> explains a command.
            Write flags with one dash or two, before the arguments.
            """
    }

    /// Puts the examples of the command in `arguments` below the usage line of its help.
    static func addingExamples(to help: String, for arguments: [String]) -> String {
        guard let usage = help.firstRange(of: "USAGE:"), let end = help[usage.upperBound...].firstRange(of: "\n\n")
        else { return help }
        return "\(help[..<end.upperBound])\(self.examples(of: arguments))\(help[end.upperBound...])"
    }

    /// A section of a help text. Empty for a command without examples.
    static func examples(of arguments: [String]) -> String {
        guard let (command, examples) = self.examples.first(where: { arguments.starts(with: self.words($0.key)) })
        else { return "" }
        return "EXAMPLES:\n" + examples.map { "    \(Invocation.programName) \(command) \($0)\n" }.joined() + "\n"
    }

    private static func words(_ command: String) -> [String] { command.split(separator: " ").map(String.init) }
}
