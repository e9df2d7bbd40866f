/// Converts flags from Go's style, which Consul uses, to the parser's. Go accepts one or two dashes, `-flag=value` and
/// `-flag=true`. The parser requires two dashes and accepts no value for a boolean flag.
public enum Arguments {
    /// Boolean flags. The next argument is never their value, but they may be written as `-flag=true` or `-flag=false`.
    /// A test compares this list with the commands.
    public static let switches: Set<String> = [
        "accept-tls-change",
        "acquire", "all-datacenters", "allow", "allow-data-loss", "anonymous", "aws-s3-force-path-style", "back",
        "base64", "billable", "bootstrap", "cas",
        "child-exit-code", "confirm", "connect", "consul-is-lost", "deny", "destination", "detailed", "disable",
        "dry-run", "enable", "enable-config-gen-logging", "erase", "expanded",
        "explain", "expose-servers", "follow", "force", "force-without-cross-signing", "help",
        "ignore-envoy-compatibility", "indexes", "keep-tokens", "keys", "leave-out",
        "kvdetails", "list", "list-primary", "local", "local-only", "log-json", "merge-node-identities",
        "merge-policies", "merge-roles", "merge-service-identities", "mesh-gateway", "no-central-config", "no-color",
        "new-cluster", "no-merge",
        "omit-deprecated-tags", "overwrite", "pass-stdin", "passingonly", "pem", "prepare", "prune", "quiet", "raw",
        "recurse",
        "register",
        "release", "replace", "self", "show", "source", "stale", "tags", "values", "verbose", "version",
        "wan",
    ]

    /// Boolean flags of one command. Other commands have a flag with the same name that takes a value, as in
    /// `services register -meta key=value`.
    public static let switchesOfCommands: [String: Set<String>] = [
        "acl": ["meta"], "cluster": ["all", "once", "undo"],
        "connect": ["ipv6", "new-trust-domain", "remove", "rotate", "subsets"],
        "datacenter": ["revive-tokens"], "intention": ["delete", "file"],
    ]

    /// Flags that are true unless written as `-flag=false`. The parser calls that `--no-flag`.
    public static let onByDefault: Set<String> = ["archive", "shell"]

    /// Commands whose arguments are data or a user's command. After the first such argument, nothing is parsed as our flag.
    private static let dataVerbs: [[String]] = [
        ["kv", "put"], ["kv", "import"], ["event"], ["exec"], ["lock"], ["watch"],
    ]

    /// Parses the boolean values that Go accepts (`strconv.ParseBool`). Nil for all other text.
    public static func truth(_ text: String) -> Bool? {
        switch text {
        case "1", "t", "T", "true", "TRUE", "True": true
        case "0", "f", "F", "false", "FALSE", "False": false
        default: nil
        }
    }

    /// Leaves the arguments of `agent` unchanged, because it parses its own flags.
    public static func normalised(_ arguments: [String]) -> [String] {
        if arguments.first == "agent" { return arguments }
        let switches = self.switches.union(self.switchesOfCommands[arguments.first ?? ""] ?? [])
        let verb = self.dataVerbs.first { arguments.starts(with: $0) } ?? []
        var result = verb
        var rest = arguments.dropFirst(verb.count)
        while var argument = rest.popFirst() {
            // In Consul, this flag takes a value.
            if ["-passingonly", "--passingonly"].contains(argument), rest.first.flatMap(self.truth) != nil {
                argument += "=" + rest.removeFirst()
            }
            if argument == "--" { return result + [argument] + rest }
            guard self.isFlag(argument) else {
                if !verb.isEmpty { return result + ["--", argument] + rest }
                result.append(argument)
                continue
            }
            guard let flag = self.normalised(flag: argument, switches) else { continue }
            // `-separator=` has an empty value, which the parser accepts only as a separate argument.
            if flag.hasSuffix("="), !flag.dropLast().contains("=") {
                result += [String(flag.dropLast()), ""]
                continue
            }
            result.append(flag)
            // In `-name -x`, `-x` is the flag's value, although it begins with a dash.
            if self.takesValue(flag, switches), let value = rest.popFirst() {
                if value.hasPrefix("-") {
                    result[result.count - 1] += "=" + value
                } else {
                    result.append(value)
                }
            }
        }
        return result
    }

    private static func isFlag(_ text: String) -> Bool { text.hasPrefix("-") && text.utf8.count > 1 }

    /// True when the next argument is the value of `flag`. `flag` already has two dashes.
    private static func takesValue(_ flag: String, _ switches: Set<String>) -> Bool {
        guard flag.hasPrefix("--"), !flag.contains("=") else { return false }
        let name = String(flag.dropFirst(2))
        return !switches.contains(name) && !self.onByDefault.contains(name)
            && !(name.hasPrefix("no-") && self.onByDefault.contains(String(name.dropFirst(3))))
    }

    /// Nil for `-flag=false`, which is the default and can be dropped.
    private static func normalised(flag: String, _ switches: Set<String>) -> String? {
        // Short flags such as `-n` are names with one letter. Only `-h` needs a special case, for help.
        if flag == "-h" { return "--help" }
        let body = flag.hasPrefix("--") ? flag.dropFirst(2) : flag.dropFirst()
        let parts = body.split(separator: "=", maxSplits: 1, omittingEmptySubsequences: false)
        if parts.count == 2 {
            let name = String(parts[0])
            if self.onByDefault.contains(name), let value = self.truth(String(parts[1])) {
                return value ? "--\(name)" : "--no-\(name)"
            }
            if switches.contains(name), let value = self.truth(String(parts[1])) {
                return value ? "--\(name)" : nil
            }
        }
        return "--" + body
    }
}
