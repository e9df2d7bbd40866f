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

    static let all: [Flag] = [
        Flag("advertise", .text, "advertise_addr", "address at which other nodes reach this one"),
        Flag("advertise-wan", .text, "advertise_addr_wan", "accepted without effect"),
        Flag(
            "allow-write-http-from", .list, "http_config.allow_write_http_from",
            "address range that may write; repeatable"),
        Flag("alt-domain", .text, "alt_domain", "a second domain for DNS names"),
        Flag("auto-reload-config", .flag, "auto_reload_config", "not offered: reload with SIGHUP"),
        Flag("bind", .text, "bind_addr", "address for server RPC"),
        Flag("bootstrap", .flag, "bootstrap", "the same as -bootstrap-expect 1"),
        Flag("bootstrap-expect", .count, "bootstrap_expect", "number of servers that create the cluster together"),
        Flag("check_output_max_size", .count, "check_output_max_size", "bytes of a check's output that are kept"),
        Flag("client", .text, "client_addr", "addresses for HTTP, DNS and xDS, separated by spaces"),
        Flag("config-dir", .configDirectory, "", "folder whose .hcl and .json files are read in order; repeatable"),
        Flag("config-file", .configFile, "", "HCL or JSON file, or a folder with such files; repeatable"),
        Flag("config-format", .configFormat, "", "hcl or json: format of all files, whatever their names"),
        Flag("data-dir", .text, "data_dir", "folder for data that must survive a restart"),
        Flag("datacenter", .text, "datacenter", "name of the datacenter, dc1 by default"),
        Flag("default-query-time", .text, "default_query_time", "how long a blocking query waits without ?wait"),
        Flag("dev", .flag, "", "a single server on loopback for tests; its data is deleted at the end"),
        Flag("disable-host-node-id", .flag, "disable_host_node_id", "accepted without effect"),
        Flag("disable-keyring-file", .flag, "disable_keyring_file", "accepted without effect"),
        Flag("dns-port", .count, "ports.dns", "DNS port, 8600 by default; -1 turns it off"),
        Flag("domain", .text, "domain", "domain of all DNS names, consul by default"),
        Flag(
            "enable-local-script-checks", .flag, "enable_local_script_checks",
            "allow script checks from configuration files"),
        Flag("enable-script-checks", .flag, "enable_script_checks", "allow script checks from files and from the API"),
        Flag("encrypt", .text, "encrypt", "accepted without effect"),
        Flag("grpc-port", .count, "ports.grpc", "xDS port; off by default"),
        Flag("grpc-tls-port", .count, "ports.grpc_tls", "xDS port with TLS; off by default"),
        Flag("hcl", .fragment, "", "configuration as HCL text, read after the files; repeatable"),
        Flag("http-port", .count, "ports.http", "HTTP port, 8500 by default; -1 turns it off"),
        Flag("https-port", .count, "ports.https", "HTTPS port; off by default"),
        Flag("join", .list, "retry_join", "the same as -retry-join"),
        Flag("join-token", .text, "join_token", "token for joining the cluster; other users can see it"),
        Flag("join-token-file", .text, "join_token_file", "file with this token"),
        Flag("log-file", .text, "log_file", "also write the log to this file"),
        Flag("log-json", .flag, "log_json", "log as JSON"),
        Flag("log-level", .text, "log_level", "trace, debug, info, warn or error"),
        Flag("log-rotate-bytes", .count, "log_rotate_bytes", "size at which the log file is renamed"),
        Flag("log-rotate-duration", .text, "log_rotate_duration", "age at which it is renamed, 24h by default"),
        Flag("log-rotate-max-files", .count, "log_rotate_max_files", "renamed files that are kept; 0: all"),
        Flag("max-query-time", .text, "max_query_time", "maximum of ?wait"),
        Flag("node", .text, "node_name", "this node's name, the host's by default"),
        Flag("node-id", .text, "node_id", "accepted without effect"),
        Flag("node-meta", .pair, "node_meta", "key:value of the node; repeatable"),
        Flag("pid-file", .text, "pid_file", "file for the process id"),
        Flag("primary-gateway", .list, "primary_gateways", "not offered"),
        Flag("protocol", .count, "protocol", "accepted without effect"),
        Flag("raft-protocol", .count, "raft_protocol", "accepted without effect"),
        Flag("recursor", .list, "recursors", "DNS server for all other names; repeatable"),
        Flag("rejoin", .flag, "rejoin_after_leave", "accepted without effect"),
        Flag("retry-interval", .text, "retry_interval", "unit of -retry-max, 30s by default"),
        Flag("retry-interval-wan", .text, "retry_interval_wan", "accepted without effect"),
        Flag("retry-join", .list, "retry_join", "address of a server to join; repeatable"),
        Flag("retry-join-wan", .list, "retry_join_wan", "not offered"),
        Flag("retry-max", .count, "retry_max", "how many -retry-interval without a server until the agent exits"),
        Flag("retry-max-wan", .count, "retry_max_wan", "accepted without effect"),
        Flag("segment", .text, "segment", "not offered"),
        Flag("serf-lan-allowed-cidrs", .list, "serf_lan_allowed_cidrs", "accepted without effect"),
        Flag("serf-lan-bind", .text, "serf_lan", "accepted without effect"),
        Flag("serf-lan-port", .count, "ports.serf_lan", "accepted without effect"),
        Flag("serf-wan-allowed-cidrs", .list, "serf_wan_allowed_cidrs", "accepted without effect"),
        Flag("serf-wan-bind", .text, "serf_wan", "accepted without effect"),
        Flag("serf-wan-port", .count, "ports.serf_wan", "accepted without effect"),
        Flag("server", .flag, "server", "run as a server"),
        Flag("server-port", .count, "ports.server", "server RPC port, 8300 by default"),
        Flag("syslog", .flag, "enable_syslog", "accepted without effect"),
        Flag("ui", .flag, "ui_config.enabled", "serve the web interface; on by default with -dev"),
        Flag("ui-content-path", .text, "ui_config.content_path", "path of the web interface, /ui/ by default"),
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
            try parsed.take(flag, text)
        }
        return parsed
    }
}

extension AgentFlags.Parsed {
    fileprivate mutating func take(_ flag: AgentFlags.Flag, _ text: String?) throws(AgentConfigurationError) {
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
