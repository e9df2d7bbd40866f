import APIClient
import AgentConfig
import ArgumentParser
import ClusterAPI
import ConsulImport
import Migration
import RestorePreview
import Synchronization
import Terminal

/// The result of examining a Consul for a migration.
struct Findings: Encodable {
    var version: String
    var servers: Int
    var agents: Int
    /// For Serai's servers.
    var settings: [String]
    var obstacles: [String]
    var report: ImportReport

    private enum CodingKeys: String, CodingKey {
        case version = "Version"
        case servers = "Servers"
        case agents = "Agents"
        case settings = "Settings"
        case obstacles = "Obstacles"
        case report = "Import"
    }

    /// Each step stops for less than the one before, and remarks on the rest.
    enum Step { case check, firstStart, laterStart }

    init(_ request: StartRequest, for step: Step) async throws {
        defer { Progress.show("") }
        do throws(ConsulFailure) {
            let client: ConsulClient = try ConsulClient(addresses: request.addresses, access: request.access)
            let facts: ConsulFacts = try await ConsulFacts(of: client)
            var (refusals, forFinish): ([String], [String]) = (facts.refusals, [])
            if !facts.obstacles.isEmpty {
                (self.obstacles, self.report) = (facts.obstacles, ImportReport())
            } else {
                let progress: Mutex<TransferProgress> = Mutex(TransferProgress("Reading Consul's backup"))
                let state: ConsulState = try await client.state(seeing: { _ in }) { count in
                    progress.withLock { $0.add(count) }
                }
                let translation: Translation = .init(state, for: .init(now: SystemClock.wallTime()))
                (self.obstacles, self.report) = (translation.meshObstacle.map { [$0] } ?? [], translation.report)
                if let obstacle = translation.dataplaneObstacle { refusals.append(obstacle) }
                if let obstacle = translation.extensionObstacle { refusals.append(obstacle) }
                forFinish = translation.usersOfServers.map {
                    "\($0): see \"Servers that also run services\" in the manual"
                }
            }
            var remarks: [String] = facts.remarks
            if step == .laterStart { remarks += refusals } else { self.obstacles += refusals }
            if step == .check { self.obstacles += forFinish } else { remarks += forFinish }
            for remark in remarks { self.report.remarks.add(remark) }
            (self.version, self.settings) = (facts.version, facts.settings.lines)
            self.servers = facts.members.values.count(where: \.isServer)
            self.agents = facts.members.count - self.servers
        } catch {
            throw CommandFailure("Error! \(Output.harmless(error.description))")
        }
    }

    var lines: [String] {
        ["Consul \(Output.harmless(self.version)): servers \(self.servers), client agents \(self.agents)"]
            + (self.report.taken.isEmpty ? [] : ImportText.lines(self.report))
            + ImportText.section("This must change first:", self.obstacles)
    }
}

struct MigrateCheck: AsyncParsableCommand {
    static let configuration: CommandConfiguration = .init(
        commandName: "check", abstract: "Says what comes along from Consul, what does not, and what needs a look",
        discussion: """
            Changes nothing, and needs no Serai cluster. Exit status: 0 if everything comes along, 2 if something is left out or \
            must change first, 1 for an error.
            """)
    @OptionGroup(title: "Consul") var consul: ConsulOptions
    @OptionGroup(title: "HTTP API") var api: APIOptions
    @Argument(help: "The configuration of one of Consul's client agents: files and directories.") var paths: [String] =
        []

    func run() async throws {
        var findings: Findings = try await Findings(
            try self.consul.request(token: try self.api.client().token), for: .check)
        if !self.paths.isEmpty {
            let found: AgentConfiguration = AgentConfiguration.examine(consulPaths: self.paths)
            for problem in found.problems {
                // A flag may give it. The move reads the flags, too.
                if case .invalid("data_dir", _, _) = problem, found.dataDirectory.isEmpty { continue }
                if case .invalid("advertise_addr", _, _) = problem, found.written(at: "advertise_addr") == nil {
                    findings.report.remarks.add("\(problem), unless the agent has such a flag")
                    continue
                }
                findings.obstacles.append(problem.description)
            }
            for warning in found.warnings { findings.report.remarks.add(warning) }
            let changes: AgentChanges = .init(found, isRunning: false)
            if changes.overrides["auto_encrypt"] != nil {
                findings.report.remarks.add("The move sets auto_encrypt.use_mesh_ca, so HTTPS and gRPC keep their CA")
            }
            for loss in changes.losses {
                findings.report.remarks.add("\(loss). The move needs -accept-tls-change")
            }
            if !found.warnings.isEmpty {
                findings.report.remarks.add(
                    "Change these files only after the finish. A rollback needs them as they are")
            }
        }
        let settings: [String] = ConsulSettings.file(of: findings.settings).map {
            "  " + Output.harmless($0, atMost: 65_536)
        }
        let lines: [String] = findings.lines + ["", "Serai's servers need these settings:"] + settings
        Output.line(self.api.format == .json ? try JSONText.of(findings) : lines.joined(separator: "\n"))
        if !findings.obstacles.isEmpty || !findings.report.leftOut.isEmpty { throw CommandFailure("", code: 2) }
    }
}
