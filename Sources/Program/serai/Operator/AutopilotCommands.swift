import APIAnswers
import APIClient
import ArgumentParser
import ClusterAPI
import JSON
import Terminal
import Units

struct OperatorAutopilot: AsyncParsableCommand {
    static let configuration = CommandConfiguration(
        commandName: "autopilot", abstract: "Shows and changes the autopilot configuration",
        subcommands: [AutopilotGet.self, AutopilotSet.self, AutopilotSetVoters.self, AutopilotState.self])
}

extension AutopilotConfiguration {
    var lines: [String] {
        [
            "CleanupDeadServers = \(self.CleanupDeadServers)", "LastContactThreshold = \(self.LastContactThreshold)",
            "MaxTrailingLogs = \(self.MaxTrailingLogs)", "MinQuorum = \(self.MinQuorum)",
            "ServerStabilizationTime = \(self.ServerStabilizationTime)",
            "RedundancyZoneTag = \"\(self.RedundancyZoneTag)\"",
            "DisableUpgradeMigration = \(self.DisableUpgradeMigration)",
            "UpgradeVersionTag = \"\(self.UpgradeVersionTag)\"",
        ]
    }
}

struct AutopilotSetVoters: AsyncParsableCommand {
    static let configuration: CommandConfiguration = .init(
        commandName: "set-voters", abstract: "Sets the number of servers that the cluster is meant to have",
        discussion: """
            Autopilot removes dead servers down to this number. Run the command after you have added servers for good. \
            When you remove servers, the number falls by itself.
            """)
    @OptionGroup(title: "HTTP API") var api: APIOptions
    @Argument(help: "The number of voters, such as 5.") var count: UInt32

    func run() async throws {
        _ = try await self.api.client().demand(
            .PUT, "/v1/operator/autopilot/voters", body: Array(#"{"Voters": \#(self.count)}"#.utf8),
            failing: "Error setting the number of voters")
        self.api.showDone("Autopilot keeps \(self.count) voters")
    }
}

struct AutopilotGet: AsyncParsableCommand {
    static let configuration = CommandConfiguration(commandName: "get-config", abstract: "Shows the settings")
    @OptionGroup(title: "HTTP API") var api: APIOptions

    func run() async throws {
        let answer = try await self.api.client().demand(
            .GET, AutopilotConfiguration.path, query: Listing.query(self.api, []),
            failing: "Error querying Autopilot configuration")
        if self.api.format == .json { return Output.line(answer.text) }
        try answer.decoded(AutopilotConfiguration.self).lines.forEach(Output.line)
    }
}

struct AutopilotSet: AsyncParsableCommand {
    static let configuration = CommandConfiguration(
        commandName: "set-config", abstract: "Changes settings")
    @OptionGroup(title: "HTTP API") var api: APIOptions
    @Option(
        name: .customLong("cleanup-dead-servers"),
        help: .init("Remove dead servers after others have replaced them.", valueName: "true|false"))
    var cleanup: String?
    @Option(
        name: .customLong("last-contact-threshold"),
        help: .init("A server is unhealthy if it has not responded to the leader for this long.", valueName: "duration")
    )
    var lastContact: String?
    @Option(
        name: .customLong("max-trailing-logs"),
        help: .init("A server is unhealthy if it is more entries behind.", valueName: "count"))
    var trailing: UInt64?
    @Option(
        name: .customLong("min-quorum"),
        help: .init("Keep a dead server if fewer than this number would remain without it.", valueName: "count"))
    var minimum: UInt?
    @Option(
        name: .customLong("server-stabilization-time"),
        help: .init("How long a server must be healthy before it can replace a dead one.", valueName: "duration"))
    var stabilization: String?
    @Option(name: .customLong("disable-upgrade-migration"), help: .hidden) var migration: String?
    @Option(name: .customLong("redundancy-zone-tag"), help: .hidden) var zoneTag: String?
    @Option(name: .customLong("upgrade-version-tag"), help: .hidden) var versionTag: String?

    func run() async throws {
        // Validates the flags before the first request.
        var settings = AutopilotConfiguration(AutopilotSettings(), nil)
        try self.change(&settings)
        let client = try self.api.client()
        let known = try await client.demand(
            .GET, AutopilotConfiguration.path, failing: "Error querying Autopilot configuration")
        settings = try known.decoded(AutopilotConfiguration.self)
        try self.change(&settings)
        // Another client may change the settings between the read and the write, so the write is conditional.
        let index = settings.ModifyIndex ?? 0
        let answer = try await client.demand(
            .PUT, AutopilotConfiguration.path, query: [("cas", "\(index)")],
            body: try JSONText.body(settings), failing: "Error setting Autopilot configuration")
        guard answer.text == "true" else {
            throw CommandFailure("Configuration could not be atomically updated, please try again")
        }
        self.api.showDone("Configuration updated!")
    }

    private func change(_ settings: inout AutopilotConfiguration) throws {
        if let value = try Self.truth(self.cleanup, "cleanup-dead-servers") { settings.CleanupDeadServers = value }
        if let value = try Self.duration(self.lastContact, "last-contact-threshold") {
            settings.LastContactThreshold = value
        }
        if let trailing { settings.MaxTrailingLogs = trailing }
        if let minimum { settings.MinQuorum = UInt64(minimum) }
        if let value = try Self.duration(self.stabilization, "server-stabilization-time") {
            settings.ServerStabilizationTime = value
        }
        if let value = try Self.truth(self.migration, "disable-upgrade-migration") {
            settings.DisableUpgradeMigration = value
        }
        if let zoneTag { settings.RedundancyZoneTag = zoneTag }
        if let versionTag { settings.UpgradeVersionTag = versionTag }
    }

    private static func truth(_ text: String?, _ flag: String) throws -> Bool? {
        guard let text else { return nil }
        guard let value = Arguments.truth(text) else {
            throw CommandFailure("invalid boolean value \"\(text)\" for -\(flag): must be true or false")
        }
        return value
    }

    private static func duration(_ text: String?, _ flag: String) throws -> String? {
        guard let text else { return nil }
        guard let value = GoDuration.parse(text) else {
            throw CommandFailure("invalid value \"\(text)\" for flag -\(flag): must be a duration such as 200ms")
        }
        return GoDuration.format(value)
    }
}

struct AutopilotState: AsyncParsableCommand {
    static let configuration = CommandConfiguration(
        commandName: "state", abstract: "Shows which servers are healthy, and how many can fail")
    @OptionGroup(title: "HTTP API") var api: APIOptions

    func run() async throws {
        let answer = try await self.api.client().demand(
            .GET, "/v1/operator/autopilot/state", query: Listing.query(self.api, []),
            failing: "Error querying Autopilot state")
        if self.api.format == .json { return Output.line(answer.text) }
        let state = try answer.decoded(ServerStates.self)
        Output.line(
            """
            Healthy:                      \(state.Healthy)
            Failure Tolerance:            \(state.FailureTolerance)
            Optimistic Failure Tolerance: \(state.OptimisticFailureTolerance ?? state.FailureTolerance)
            Leader:                       \(state.Leader)
            Voters:
            """)
        for voter in state.voters { Output.line("   \(voter)") }
        Output.line("Servers:")
        for (id, server) in state.Servers.pairs {
            Output.line(self.text(id, server))
            let meta: [String: String] = server.meta
            if !meta.isEmpty { Output.line("      Meta") }
            for (key, value) in meta.sorted(by: { $0.key < $1.key }) {
                Output.line("         \(key.debugDescription): \(value.debugDescription)")
            }
        }
    }

    private func text(_ id: String, _ server: ServerStates.Server) -> String {
        """
           \(id)
              Name:            \(server.Name)
              Address:         \(server.Address)
              Version:         \(server.Version ?? "")
              Serai Version:   \(server.SeraiVersion ?? "unknown")
              Status:          \(server.Status ?? "")
              Node Type:       \(server.NodeType ?? "")
              Node Status:     \(server.NodeStatus ?? "")
              Healthy:         \(server.Healthy)
              Last Contact:    \(server.LastContact ?? "")
              Last Term:       \(server.LastTerm ?? 0)
              Last Index:      \(server.LastIndex ?? 0)
        """
    }
}

struct OperatorUsage: AsyncParsableCommand {
    static let configuration = CommandConfiguration(
        commandName: "usage", abstract: "Shows how many services a cluster has", subcommands: [UsageInstances.self])
}

struct UsageInstances: AsyncParsableCommand {
    static let configuration = CommandConfiguration(
        commandName: "instances", abstract: "Counts services and their instances, by datacenter")
    @OptionGroup(title: "HTTP API") var api: APIOptions
    @Flag(name: .customLong("all-datacenters"), help: "Accepted without effect: query each with -datacenter.")
    var everywhere = false
    @Flag(name: .customLong("billable"), help: "Only instances that count for a licence of Consul Enterprise.")
    var billable = false
    @Flag(name: .customLong("connect"), help: "Only instances in the service mesh.") var connect = false

    func run() async throws {
        let answer = try await self.api.client().demand(
            .GET, "/v1/operator/usage",
            query: Listing.query(self.api, self.everywhere ? [("global", nil)] : []), failing: "Error fetching usage")
        if self.everywhere, try await self.api.datacenterNames().count > 1 {
            Output.error("Warning: -all-datacenters has no effect. Query each datacenter with -datacenter.")
        }
        if self.api.format == .json { return Output.line(answer.text) }
        let all = try answer.decoded(CatalogUsage.self).Usage.pairs
        if !self.connect {
            let total = all.reduce(0) { $0 + ($1.value.BillableServiceInstances ?? 0) }
            Output.line("Billable Service Instances Total: \(total)")
            Output.print(
                table: [["Datacenter", "Nodes", "Services", "Service instances"]]
                    + all.map { name, counts in
                        [name, "\(counts.Nodes ?? 0)", "\(counts.Services ?? 0)", "\(counts.ServiceInstances ?? 0)"]
                    })
        }
        if !self.billable {
            if !self.connect { Output.line("") }
            Output.print(
                table: [["Datacenter", "Type", "Connect service instances"]]
                    + all.flatMap { name, counts in
                        (counts.ConnectServiceInstances?.pairs ?? []).map { [name, $0.key, "\($0.value)"] }
                    })
        }
    }
}
