import HCL

/// The flags of `agent`. Each sets one of the keys that configuration files use.
public enum AgentFlags {
    enum Kind: Sendable {
        /// `-server` or `-server=false`.
        case flag
        case text
        case count
        /// Appends to a list. May be repeated.
        case list
        /// `k:v` or `k=v`. May be repeated.
        case pair
        /// A file or folder to read. The order counts.
        case configFile
        case configDirectory
        /// `hcl` or `json`, for files whose names have neither extension.
        case configFormat
        /// Configuration text in HCL.
        case fragment
    }

    struct Flag: Sendable {
        var name: String
        var kind: Kind
        var key: String
        var help: String
        init(_ name: String, _ kind: Kind, _ key: String, _ help: String) {
            self.name = name
            self.kind = kind
            self.key = key
            self.help = help
        }
    }

    /// All flags, sorted by name. The flags of supported keys are declared with their keys.
    static let all: [Flag] = (withoutKey + consulOnly + ConfigurationKeys.all.flatMap(flags(of:))).sorted {
        $0.name < $1.name
    }

    private static func flags(of key: ConfigurationKey) -> [Flag] {
        let kind: Kind =
            switch key.shape {
            case .flag: .flag
            case .count: .count
            case .texts: .list
            case .textMap: .pair
            case .number, .text, .duration, .textsMap, .block, .blocks, .map, .any: .text
            }
        return key.flags.map { name, help in Flag(name, kind, key.path, help) }
    }

    private static let withoutKey: [Flag] = [
        Flag("config-dir", .configDirectory, "", "directory whose .hcl and .json files are read in order; repeatable"),
        Flag("config-file", .configFile, "", "HCL or JSON file, or a directory with such files; repeatable"),
        Flag("config-format", .configFormat, "", "hcl or json: format of all files, whatever their names"),
        Flag(
            "dev", .flag, "",
            "a single server for tests, on loopback unless -client is set; its data is deleted at the end"),
        Flag("hcl", .fragment, "", "configuration as HCL text, read after the files; repeatable"),
    ]

    /// Consul's flags for keys that are ignored or refused.
    private static let consulOnly: [Flag] = [
        Flag("disable-host-node-id", .flag, "disable_host_node_id", "accepted without effect"),
        Flag("disable-keyring-file", .flag, "disable_keyring_file", "accepted without effect"),
        Flag("encrypt", .text, "encrypt", "accepted without effect"),
        Flag("primary-gateway", .list, "primary_gateways", "not offered"),
        Flag("protocol", .count, "protocol", "accepted without effect"),
        Flag("raft-protocol", .count, "raft_protocol", "accepted without effect"),
        Flag("rejoin", .flag, "rejoin_after_leave", "accepted without effect"),
        Flag("retry-interval-wan", .text, "retry_interval_wan", "accepted without effect"),
        Flag("retry-join-wan", .list, "retry_join_wan", "not offered"),
        Flag("retry-max-wan", .count, "retry_max_wan", "accepted without effect"),
        Flag("segment", .text, "segment", "not offered"),
        Flag("serf-lan-allowed-cidrs", .list, "serf_lan_allowed_cidrs", "accepted without effect"),
        Flag("serf-lan-bind", .text, "serf_lan", "accepted without effect"),
        Flag("serf-lan-port", .count, "ports.serf_lan", "in -retry-join, this port stands for the server port"),
        Flag("serf-wan-allowed-cidrs", .list, "serf_wan_allowed_cidrs", "accepted without effect"),
        Flag("serf-wan-bind", .text, "serf_wan", "accepted without effect"),
        Flag("serf-wan-port", .count, "ports.serf_wan", "accepted without effect"),
        Flag("ui-dir", .text, "ui_dir", "accepted without effect"),
    ]

    /// The help text with one line per flag.
    public static var help: String {
        let width = (all.map(\.name.count).max() ?? 0) + 3
        return all.map { flag in
            "  -" + flag.name + String(repeating: " ", count: width - flag.name.count) + flag.help
        }.joined(separator: "\n")
    }

    struct Parsed: Sendable, Equatable {
        var development = false
        /// The files and folders in the given order.
        var sources: [Source] = []
        /// Nil to determine the format by each file's extension.
        var format: HCLDocument.Syntax?
        var values: ConfigurationValue = .object([:])
        enum Source: Sendable, Equatable {
            case file(String)
            case directory(String)
            case fragment(String)
        }
    }

    /// Parses `-flag value`, `--flag=value`, and `-flag` for booleans. Any other argument is an error.
    static func parse(_ arguments: [String]) throws(AgentConfigurationError) -> Parsed {
        var parsed = Parsed()
        var rest = arguments[...]
        while let argument = rest.popFirst() {
            guard argument.hasPrefix("-"), argument != "-", argument != "--" else {
                throw .badFlag(
                    flag: HCLError.excerpt(argument), why: "unexpected argument; the agent accepts only flags")
            }
            let body = argument.drop { $0 == "-" }
            let parts = body.split(separator: "=", maxSplits: 1, omittingEmptySubsequences: false)
            let name = String(parts[0])
            guard let flag = all.first(where: { $0.name == name }) else {
                throw .unknownFlag(flag: name, nearest: ConfigurationKeys.nearest(to: name, among: all.map(\.name)))
            }
            var text = parts.count == 2 ? String(parts[1]) : nil
            if text == nil, flag.kind != .flag {
                text = rest.popFirst()
                if text == nil { throw .badFlag(flag: name, why: "flag needs an argument") }
            }
            // The shell has split an item, and the next word may be a secret.
            if flag.key == "retry_join", text?.contains("=") == true, rest.first?.hasPrefix("-") == false {
                throw .badFlag(flag: name, why: "put the whole item into quotes, so that it is one argument")
            }
            try parsed.apply(flag, text)
        }
        return parsed
    }
}

extension AgentFlags.Parsed {
    fileprivate mutating func apply(_ flag: AgentFlags.Flag, _ text: String?) throws(AgentConfigurationError) {
        let value = text ?? ""
        switch flag.kind {
        case .flag:
            guard let truth = text.map(Self.truth) ?? .some(true) else {
                throw .badFlag(flag: flag.name, why: "must be true or false, not \(value)")
            }
            if flag.name == "dev" { self.development = truth } else { self.set(flag.key, .bool(truth)) }
        case .text:
            self.set(flag.key, .text(value))
        case .count:
            guard let number = Int64(value) else {
                throw .badFlag(flag: flag.name, why: "must be a whole number, not \(value)")
            }
            self.set(flag.key, .integer(number))
        case .list:
            self.set(flag.key, .list([.text(value)]))
        case .pair:
            let parts = value.split(maxSplits: 1, omittingEmptySubsequences: false) { $0 == ":" || $0 == "=" }
            guard parts.count == 2, !parts[0].isEmpty else {
                throw .badFlag(flag: flag.name, why: "must be key:value, not \(value)")
            }
            self.set(flag.key, .object([String(parts[0]): .text(String(parts[1]))]))
        case .configFile:
            self.sources.append(.file(value))
        case .configDirectory:
            self.sources.append(.directory(value))
        case .configFormat:
            guard let format = AgentConfiguration.Format(rawValue: value) else {
                throw .badFlag(flag: flag.name, why: "must be hcl or json, not \(value)")
            }
            self.format = format.syntax
        case .fragment:
            self.sources.append(.fragment(value))
        }
    }

    private mutating func set(_ key: String, _ value: ConfigurationValue) {
        self.values = self.values.merged(with: .nested(key, value))
    }

    private static func truth(_ text: String) -> Bool? {
        switch text.lowercased() {
        case "true", "1", "t": true
        case "false", "0", "f": false
        default: nil
        }
    }
}
