import APIClient
import ArgumentParser
import Migration
import NIOCore
import Terminal
import Units

struct MigrateStart: AsyncParsableCommand {
    static let configuration: CommandConfiguration = .init(
        commandName: "start", abstract: "Lets a new Serai cluster follow a running Consul",
        discussion: """
            Returns when Serai has a copy of everything. From then on, Consul's tokens count in Serai, and Serai's own are gone. \
            Run it again to change the addresses or the token.
            """)
    @OptionGroup(title: "Consul") var consul: ConsulOptions
    @OptionGroup(title: "HTTP API") var api: APIOptions

    func run() async throws {
        let client: APIClient = try self.api.client()
        let request: StartRequest = try self.consul.request(token: client.token)
        var anonymous: APIClient = client
        anonymous.token = "anonymous"
        let phase: AgentReply = try await anonymous.respond(
            .GET, AgentMachine.phasePath, query: [], body: nil, timeout: .seconds(20))
        // The start itself reports any other status.
        let isRunning: Bool = try phase.status == 200 && phase.decoded([String: String].self)["Phase"] != "none"
        let findings: Findings = try await Findings(request, for: isRunning ? .laterStart : .firstStart)
        if self.api.format == .pretty || !findings.obstacles.isEmpty {
            Output.error(findings.lines.joined(separator: "\n") + "\n")
        }
        guard findings.obstacles.isEmpty else { throw CommandFailure("Error! The migration has not begun.") }
        // Serai knows no new token while Consul refuses the old one. If that is not the cause, the start names it.
        if isRunning, (try? await client.migrationStatus()) == nil,
            (try? await anonymous.putMigration("/token", request.access, failing: "")) != nil
        {
            _ = try await self.firstCopy(client, consulToken: request.access.token.exposed)
        }
        _ = try await client.putMigration("", request, failing: "Error starting the migration at Serai")
        let status: MigrationStatus = try await self.firstCopy(client, consulToken: request.access.token.exposed)
        let next: String =
            status.primary.map { "Start in all datacenters, and link them to \(Output.harmless($0)). Then run" }
            ?? "Run"
        Output.line(
            self.api.format == .json
                ? try JSONText.of(status)
                : "Serai follows Consul now, and Consul's tokens count on both sides.\n"
                    + "\(next) \(Invocation.programName) migrate node on each machine with a client agent.")
    }

    /// The copy replaces the tokens, so the operator's may end while this waits.
    private func firstCopy(_ client: APIClient, consulToken: String) async throws -> MigrationStatus {
        var other: APIClient = client
        other.token = consulToken
        var troubledSince: ContinuousClock.Instant = .now
        defer { Progress.show("") }
        while true {
            var trouble: String?
            do {
                let status: MigrationStatus =
                    if let own = try? await client.migrationStatus() { own } else { try await other.migrationStatus() }
                if status.recordsAgeMilliseconds != nil, !status.machines.isEmpty, status.troubles.isEmpty {
                    return try await other.migrationStatus(isFresh: true)
                }
                Progress.show("Serai copies Consul" + (status.activity.isEmpty ? "" : ": \(status.activity)"))
                trouble = status.troubles.first
            } catch {
                trouble = "\(error)"
            }
            if trouble == nil { troubledSince = .now }
            if let trouble, troubledSince.duration(to: .now) > .seconds(15) {
                throw CommandFailure(
                    "Error! The first copy is not complete: \(Output.harmless(trouble))\n"
                        + "Serai goes on trying. Follow it with \(Invocation.programName) migrate status.")
            }
            try await Task.sleep(for: .milliseconds(200))
        }
    }
}
