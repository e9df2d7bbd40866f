import APIClient
import AgentConfig
import ArgumentParser
import ClusterAPI
import ConsulImport
import Migration
import RestorePreview
import Synchronization
import Terminal

/// What a migration from a Consul would meet.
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

    init(_ request: StartRequest) async throws {
        defer { Progress.show("") }
        do throws(ConsulFailure) {
            let client: ConsulClient = try ConsulClient(addresses: request.addresses, access: request.access)
            let facts: ConsulFacts = try await ConsulFacts(of: client)
            if !facts.obstacles.isEmpty {
                (self.obstacles, self.report) = (facts.obstacles, ImportReport())
            } else {
                let progress: Mutex<TransferProgress> = Mutex(TransferProgress("Reading Consul's backup"))
                let state: ConsulState = try await client.state(seeing: { _ in }) { count in
                    progress.withLock { $0.add(count) }
                }
                let translation: Translation = Translation(state, for: .init(now: SystemClock.wallTime()))
                (self.obstacles, self.report) = (translation.meshObstacle.map { [$0] } ?? [], translation.report)
            }
            for remark in facts.remarks { self.report.remarks.add(remark) }
            (self.version, self.settings) = (facts.version, facts.settings)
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
    static let configuration: CommandConfiguration = CommandConfiguration(
        commandName: "check", abstract: "Says what comes along from Consul, what does not, and what needs a look",
        discussion: """
            Changes nothing, and needs no Serai cluster. Exit status: 0 if everything comes along, 2 if something is left out or \
            must change first, 1 for an error.
            """)
    @OptionGroup(title: "Consul") var consul: ConsulOptions
    @OptionGroup(title: "HTTP API") var api: APIOptions
    @Argument(help: "The configuration of one of Consul's client agents: files and folders.") var paths: [String] = []

    func run() async throws {
        var findings: Findings = try await Findings(try self.consul.request(token: try self.api.client().token))
        if !self.paths.isEmpty {
            let found: AgentConfiguration = AgentConfiguration.examine(consulPaths: self.paths)
            findings.obstacles += found.problems.map(\.description)
            for warning in found.warnings { findings.report.remarks.add(warning) }
            if found.warnings.contains(where: { $0.contains("auto_encrypt") || $0.contains("auto_config") }) {
                findings.report.remarks.add(
                    "Without a cert_file, clients of a moved agent's HTTPS port must trust Serai's ca.pem")
            }
            if !found.warnings.isEmpty {
                findings.report.remarks.add(
                    "Change these files only after the finish. The way back needs them as they are")
            }
        }
        let lines: [String] =
            findings.lines + ImportText.section("Serai's servers need these settings:", findings.settings)
        Output.line(self.api.format == .json ? try JSONText.of(findings) : lines.joined(separator: "\n"))
        if !findings.obstacles.isEmpty || !findings.report.leftOut.isEmpty { throw CommandFailure("", code: 2) }
    }
}
