import APIClient
import ArgumentParser
import Migration
import Terminal
import Units

struct MigrateFinish: AsyncParsableCommand {
    static let configuration: CommandConfiguration = CommandConfiguration(
        commandName: "finish", abstract: "Makes Serai the owner of all data. There is no way back after it",
        discussion: """
            Refuses while Consul has client agents or other writers. Then it holds writes for a moment, copies the rest, compares \
            both sides, and takes over. Serai's leader does the work, so it goes on if this command is interrupted.
            """)
    @OptionGroup(title: "HTTP API") var api: APIOptions
    @Option(
        name: .customLong("watch"), help: .init("How long to look for writes that bypass Serai.", valueName: "duration")
    )
    var watch: String = "15s"
    @Option(
        name: .customLong("max-pause"),
        help: .init("Consul stays the owner if writes would wait longer.", valueName: "duration"))
    var pause: String = "2s"
    @Flag(name: .customLong("leave-out"), help: "Finish although some of Consul's records are left out.") var leavesOut:
        Bool = false

    func run() async throws {
        let wish: FinishRequest = FinishRequest(
            id: .random(in: 1 ... .max), watchMilliseconds: try Self.milliseconds(self.watch, "-watch"),
            pauseMilliseconds: try Self.milliseconds(self.pause, "-max-pause"), leavesOut: self.leavesOut)
        let client: APIClient = try self.api.client()
        let asked: FinishRequest = try await client.putMigration(
            "/finish", wish, failing: "Error finishing the migration"
        )
        .decoded(FinishRequest.self)
        Output.error("Serai's leader is finishing the migration. It goes on if this command is interrupted.")
        let outcome: FinishOutcome = try await self.outcome(of: asked, client)
        if self.api.format == .json { Output.line(try JSONText.of(outcome)) }
        guard outcome.obstacles.isEmpty else {
            throw CommandFailure(
                ImportText.section("Error! Consul stays the owner:", outcome.obstacles).dropFirst().joined(
                    separator: "\n"))
        }
        if self.api.format == .json { return }
        Output.line(MigrateStatus.table(outcome.comparisons))
        Output.line(
            "\nSerai owns all data. Writes waited \(outcome.pauseMilliseconds) ms. Switch off Consul's servers now.")
    }

    private static func milliseconds(_ text: String, _ flag: String) throws -> UInt32 {
        guard let time = GoDuration.parse(text) else {
            throw CommandFailure("Error! \(flag) must be a duration, such as 5s")
        }
        return UInt32(clamping: time.rawValue / 1_000_000)
    }

    /// Waits through an election, and through the loss of a server.
    private func outcome(of request: FinishRequest, _ client: APIClient) async throws -> FinishOutcome {
        var answered: ContinuousClock.Instant = .now
        defer { Progress.show("") }
        while true {
            do {
                let status: MigrationStatus = try await client.migrationStatus()
                if let outcome = status.outcome, outcome.id == request.id || status.phase == .finished {
                    return outcome
                }
                guard status.phase != nil else { throw CommandFailure("the migration has ended with a restore") }
                Progress.show("Finishing" + (status.activity.isEmpty ? "" : ": \(status.activity)"))
                if status.finish?.id == request.id { answered = .now }
                if answered.duration(to: .now) > .seconds(30) {
                    throw CommandFailure("another finish has followed this one")
                }
            } catch {
                guard answered.duration(to: .now) < .seconds(30) else {
                    throw CommandFailure(
                        "Error! The outcome is unknown: \(error)\nThere is exactly one owner. \(Invocation.programName) migrate status names it."
                    )
                }
            }
            try await Task.sleep(for: .milliseconds(200))
        }
    }
}
