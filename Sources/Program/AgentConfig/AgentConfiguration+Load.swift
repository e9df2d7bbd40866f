import APIModel
import ClusterAPI
import ConsulTakeover
import FoundationEssentials
import HCL
import HTTPAPI
import LocalAgent
import MeshPolicy
import Raft
import Registry
import Replica
import Units

extension AgentConfiguration {
    /// Builds the configuration from the arguments of `agent`. The order of precedence, lowest first, is: defaults,
    /// files in the given order (files of a folder in lexical order), flags. Maps are merged, lists are appended, and
    /// all other values are replaced.
    public static func load(
        arguments: [String], machine: Machine = .current
    ) throws(AgentConfigurationError) -> AgentConfiguration {
        let made = try self.examine(arguments: arguments, machine: machine)
        if let problem = made.problems.first ?? made.joinLack { throw problem }
        return made
    }

    /// Like `load`, but throws only if the flags or the files can't be read. The result has the other `problems`.
    /// - Parameter asConsul: true to leave out the settings that `serai migrate node` has added.
    public static func examine(
        arguments: [String], asConsul: Bool = false, machine: Machine = .current
    ) throws(AgentConfigurationError) -> AgentConfiguration {
        let parsed = try AgentFlags.parse(arguments)
        var reader = ConfigurationReader()
        var watched = WatchedFiles()
        if parsed.development { reader.lay(self.developmentLayer) }
        for source in parsed.sources {
            switch source {
            case .file(let path):
                watched.add(path, goesByName: parsed.format == nil)
                reader.attempt { try $0.read(path: path, format: parsed.format) }
            case .directory(let path):
                watched.add(path, goesByName: parsed.format == nil)
                reader.attempt { try $0.read(directory: path, format: parsed.format) }
            case .fragment(let text):
                reader.attempt { try $0.read(Array(text.utf8), syntax: .hcl, name: "-hcl") }
            }
        }
        reader.lay(parsed.values.placed, .flags)
        if !asConsul { self.readJoinFile(&reader, machine) }
        if let problem = reader.problems.first { throw problem }
        var made = self.made(from: reader, development: parsed.development, machine: machine)
        if reader.flag("auto_reload_config") == true {
            for path in made.tlsFiles { watched.add(path) }
            made.watchedFiles = watched
        }
        return made
    }

    /// Reads files and folders as `load` does, for the command `validate`. The result has all `problems`. What flags or
    /// another machine may supply, such as a server to join or a join token, is one of its `warnings`.
    /// - Parameter format: nil to determine the format by each file's extension.
    public static func examine(paths: [String], format: Format? = nil, machine: Machine = .current)
        -> AgentConfiguration
    {
        var reader = ConfigurationReader()
        for path in paths { reader.attempt { try $0.read(path: path, format: format?.syntax) } }
        var made = self.made(from: reader, development: false, machine: machine)
        made.warnings += made.obstacles(reader)
        return made
    }

    /// Examines the files of a Consul agent, without what `serai migrate node` replaces or supplies.
    public static func examine(consulPaths paths: [String], machine: Machine = .current) -> AgentConfiguration {
        var reader = ConfigurationReader()
        for path in paths { reader.attempt { try $0.read(path: path, format: nil) } }
        reader.forget(Self.joinKeys)
        return self.made(from: reader, development: false, machine: machine)
    }

    /// The value that the files and flags give to a key, before any default.
    public func written(at key: String) -> ConfigurationValue? { self.written.value(at: key) }

    private static let joinKeys = ["retry_join", "start_join", "auto_config"]

    /// The values of `-config-format`.
    public enum Format: String, Sendable, CaseIterable {
        case hcl
        case json
        var syntax: HCLDocument.Syntax { self == .hcl ? .hcl : .json }
    }

    /// On a machine that has moved, Consul's configuration stays as it is, for the way back. Its ways to join lead to Consul.
    private static func readJoinFile(_ reader: inout ConfigurationReader, _ machine: Machine) {
        guard let path = reader.text("data_dir"),
            let file = ConsulFolder(path.hasPrefix("/") ? path : "\(machine.workingDirectory)/\(path)")?.joinFile,
            FileManager.default.fileExists(atPath: file)
        else { return }
        reader.forget(Self.joinKeys)
        reader.attempt { try $0.read(path: file, format: .json) }
    }

    private static let developmentLayer = ConfigurationValue.object([
        "server": .bool(true), "bootstrap_expect": .integer(1), "bind_addr": .text("127.0.0.1"),
        "log_level": .text("DEBUG"), "ports": .object(["grpc": .integer(8502)]),
    ])

    private static func made(from reader: ConfigurationReader, development: Bool, machine: Machine)
        -> AgentConfiguration
    {
        var made = AgentConfiguration()
        made.development = development
        made.warnings = reader.warnings
        made.written = reader.tree
        made.ignoredKeys = reader.ignored
        // These two set defaults, so they come before the keys.
        made.nodeName = machine.hostName
        made.attempt { try $0.readRaftMultiplier(reader) }
        made.readDeclaredKeys(reader, machine)
        made.attempt { try $0.readDependentKeys(reader) }
        made.attempt { try $0.complete(from: machine) }
        made.readDataDirectory(reader)
        made.attempt { try $0.readWebUI(reader) }
        made.readCheckTLS(reader)
        made.attempt { try $0.readHTTPS(reader) }
        made.attempt { try $0.readXdsTLS(reader) }
        made.attempt { try $0.validateUnixSockets() }
        made.readMeshPolicy(reader)
        made.attempt { try $0.readAudit(reader) }
        made.attempt { try $0.readBackups(reader, machine) }
        made.problems += made.complaints
        made.readDefinitions(reader)
        made.warnings += made.remarks + made.telemetryRemarks
        made.warnOfIdleSettings(reader)
        made.settleProblems(reader)
        return made
    }

    private static let serverKeys: [String] = [
        "acl.tokens.initial_management", "autopilot", "config_entries", "journal_retention", "journal_value_bytes",
        "reconnect_timeout",
    ]

    /// Names the settings of features that nothing turns on. A feature that is turned off on purpose causes no warning.
    private mutating func warnOfIdleSettings(_ reader: ConfigurationReader) {
        var features: [(settings: String, switches: [String])] = [
            ("tls.https.verify_incoming", ["ports.https"]), ("tls.grpc", ["ports.grpc_tls"]),
            ("audit.sink", ["audit.enabled"]),
            ("auto_config.authorization.static", ["auto_config.authorization.enabled"]),
        ]
        features += ["bytes", "duration", "max_files"].map { ("log_rotate_\($0)", ["log_file"]) }
        features += ["read", "write"].map { ("limits.request_limits.\($0)_rate", ["limits.request_limits.mode"]) }
        if !self.server {
            for key in Self.serverKeys where ![nil, .object([:]), .text("")].contains(reader.tree.value(at: key)) {
                let place: String = reader.origins[key].map { "\($0): " } ?? ""
                self.warnings.append("\(place)\(key) has no effect on a client agent: set it on the servers")
            }
        } else if reader.tree.value(at: "acl.default_policy") == .text("deny"), reader.origins["acl"] != nil {
            // Without that block, it is the old key, which has a warning of its own.
            features.append(("acl.default_policy", ["acl.enabled"]))
        }
        if !self.development { features.append(("ui_config", ["ui_config.enabled", "ui"])) }
        for (settings, switches) in features where switches.allSatisfy({ reader.tree.value(at: $0) == nil }) {
            guard let value = reader.tree.value(at: settings), value != .bool(false), value != .object([:]) else {
                continue
            }
            let place: String = reader.origins[settings].map { "\($0): " } ?? ""
            self.warnings.append("\(place)\(settings) has no effect without \(switches[0])")
        }
    }

    /// Stores the value of each key whose row names a property.
    private mutating func readDeclaredKeys(_ reader: ConfigurationReader, _ machine: Machine) {
        for key in ConfigurationKeys.all {
            guard let setting = key.setting else { continue }
            for path in [key.alias, key.path].compactMap({ $0 }) {
                self.attempt { try setting.store(.init(reader: reader, key: path, machine: machine), &$0) }
            }
        }
    }

    private mutating func readRaftMultiplier(_ reader: ConfigurationReader) throws(AgentConfigurationError) {
        let key = "performance.raft_multiplier"
        guard let multiplier = try reader.count(key) else { return }
        if let why = ConfigurationRule.range(1...10).complaint(multiplier) {
            throw .invalid(key: key, why: why, place: nil)
        }
        let factor = UInt64(multiplier)
        self.replica.raft.heartbeatInterval = .milliseconds(100 * factor)
        self.replica.raft.electionTimeoutMin = .milliseconds(1000 * factor)
        self.replica.raft.electionTimeoutMax = .milliseconds(2000 * factor)
        self.replica.raft.storageStallMax = .milliseconds(1500 * factor)
    }

    /// Reads the keys whose meaning or default depends on another key.
    private mutating func readDependentKeys(_ reader: ConfigurationReader) throws(AgentConfigurationError) {
        if reader.flag("bootstrap") == true {
            if self.bootstrapExpect > 1 {
                let why = "can't be used together with bootstrap_expect"
                self.problems.append(.invalid(key: "bootstrap", why: why, place: nil))
            }
            self.bootstrapExpect = 1
        }
        let region = reader.text("locality.region") ?? ""
        let zone = reader.text("locality.zone") ?? ""
        if !region.isEmpty || !zone.isEmpty { self.locality = Locality(region: region, zone: zone) }
        self.leaveOnTerminate = reader.flag("leave_on_terminate") ?? !self.server
        self.skipLeaveOnInterrupt = reader.flag("skip_leave_on_interrupt") ?? self.server
        self.local.allowsLocalScripts = reader.flag("enable_local_script_checks") ?? self.local.allowsScripts
        self.http.defaultWait = min(self.http.defaultWait, self.http.maximumWait)
        // The default is at least two heartbeats, because a server that is contacted less often can't have a more
        // recent contact.
        let heartbeats = self.replica.raft.heartbeatInterval + self.replica.raft.heartbeatInterval
        self.autopilot.lastContactThreshold =
            try reader.duration("autopilot.last_contact_threshold")
            ?? max(self.autopilot.lastContactThreshold, heartbeats)
    }

    /// Adds what follows from the machine's working directory, name and addresses.
    private mutating func complete(from machine: Machine) throws(AgentConfigurationError) {
        if !self.dataDirectory.isEmpty, !self.dataDirectory.hasPrefix("/") {
            self.dataDirectory = machine.workingDirectory + "/" + self.dataDirectory
        }
        if let folder = ConsulFolder(self.dataDirectory) { self.dataDirectory = folder.own }
        self.http.allowedHosts.insert(machine.hostName.asciiLowercased)
        if self.development, Self.isUnspecified(self.bindAddress) {
            self.warnings.append(
                "bind_addr \(self.bindAddress) has no effect: -dev keeps its RPC port on loopback. Use -client for the API"
            )
            self.bindAddress = "127.0.0.1"
        }
        if self.advertiseAddress.isEmpty {
            let sixes: Bool = self.bindAddress.contains(":") || machine.addresses.allSatisfy { $0.contains(":") }
            self.advertiseAddress =
                Self.isUnspecified(self.bindAddress)
                ? try Self.choose(machine.addresses, sixes: sixes) : self.bindAddress
        }
        // Other nodes come to the advertised address.
        if self.bindAddress == "0.0.0.0", self.advertiseAddress.contains(":") { self.bindAddress = "::" }
    }

    /// Chooses the address that other nodes use to reach this machine. Private addresses are preferred. If there are
    /// several candidates, the user must choose one.
    private static func choose(_ all: [String], sixes: Bool) throws(AgentConfigurationError) -> String {
        let reachable = all.filter { $0.contains(":") == sixes }
        let inner = reachable.filter(AddressRange.isPrivate)
        let candidates = inner.isEmpty ? reachable : inner
        switch candidates.count {
        case 0:
            throw .invalid(
                key: "advertise_addr", why: "this machine has no address to advertise; set it, or bind_addr", place: nil
            )
        case 1:
            return candidates[0]
        default:
            throw .invalid(
                key: "advertise_addr",
                why: "this machine has several addresses (\(candidates.joined(separator: ", "))); "
                    + "choose one with advertise_addr or bind_addr", place: nil)
        }
    }
}
