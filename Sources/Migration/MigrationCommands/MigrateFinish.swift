import APIClient
import ArgumentParser
import Glibc
import Migration
import NIOCore
import Synchronization
import Terminal
import Units

private let isInterrupted: Atomic<Bool> = .init(false)

struct MigrateFinish: AsyncParsableCommand {
    static let configuration: CommandConfiguration = .init(
        commandName: "finish", abstract: "Makes Serai the owner of all data. It can't be rolled back",
        discussion: """
            Refuses while Consul has client agents or other writers. Then it holds writes for a moment, copies the rest, compares \
            both sides, and takes over. Ctrl-C cancels it. If this command ends in another way, Serai's leader goes on.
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
    @Flag(
        name: .customLong("consul-is-lost"),
        help: "Make Serai's copy the owner without Consul. Writes after the last copy are lost.")
    var isConsulLost: Bool = false

    func run() async throws {
        let wish: FinishRequest = .init(
            id: .random(in: 1 ... .max), watchMilliseconds: try Self.milliseconds(self.watch, "-watch"),
            pauseMilliseconds: try Self.milliseconds(self.pause, "-max-pause"), leavesOut: self.leavesOut)
        let client: APIClient = try self.api.client()
        // The handler must not be the first to use the variable, which is made lazily.
        isInterrupted.store(false, ordering: .relaxed)
        signal(SIGINT) { _ in
            isInterrupted.store(true, ordering: .relaxed)
            signal(SIGINT, SIG_DFL)
        }
        if self.isConsulLost {
            // The server gives up when the connection closes.
            signal(SIGINT, SIG_DFL)
            Output.error("Making sure that Consul's servers stay silent.")
        }
        let asked: FinishRequest = try await client.putMigration(
            "/finish", wish, query: self.isConsulLost ? [("consul-is-lost", nil)] : [],
            failing: "Error finishing the migration"
        )
        .decoded(FinishRequest.self)
        if !self.isConsulLost { Output.error("Serai's leader is finishing the migration. Ctrl-C cancels that.") }
        let outcome: FinishOutcome = try await self.outcome(of: asked, client)
        if self.api.format == .json { Output.line(try JSONText.of(outcome)) }
        guard outcome.obstacles.isEmpty else {
            throw CommandFailure(
                ImportText.section("Error! Consul stays the owner:", outcome.obstacles).dropFirst().joined(
                    separator: "\n"))
        }
        if let names = outcome.uncheckedServers {
            Output.error(
                "Warning: the settings of these servers of Serai were not checked: \(names.joined(separator: ", ")). "
                    + "Give them the access settings of the others before you start them.")
        }
        if self.api.format == .json { return }
        if let age = outcome.copyAgeMilliseconds {
            if let primary = outcome.primary {
                Output.error(
                    "Warning: changes of tokens and config entries in \(Output.harmless(primary)) arrive only after "
                        + "\(Invocation.programName) datacenter accept.")
            }
            return Output.line(
                MigrateStatus.promotion(age: age) + " Never start Consul's servers again.\n"
                    + "Run \(Invocation.programName) migrate node on the machines that have not moved. They count as healthy until then."
            )
        }
        Output.line(MigrateStatus.table(outcome.comparisons))
        if let primary = outcome.primary {
            return Output.line(
                "\nSerai owns this datacenter's data. Writes waited \(outcome.pauseMilliseconds) ms. Switch off Consul's servers here now.\n"
                    + "Finish the other secondaries, and then \(Output.harmless(primary)).")
        }
        Output.line(
            "\nSerai owns all data. Writes waited \(outcome.pauseMilliseconds) ms. Switch off Consul's servers now.")
    }

    private static func milliseconds(_ text: String, _ flag: String) throws -> UInt32 {
        guard let time = GoDuration.parse(text) else {
            throw CommandFailure("Error! \(flag) must be a duration, such as 5s")
        }
        return UInt32(clamping: time.rawValue / 1_000_000)
    }

    /// The outcome tells whether it came in time.
    private func cancel(_ request: FinishRequest, _ client: APIClient) async throws {
        let reply: AgentReply? = try? await client.respond(
            .PUT, APIClient.migration + "/finish", query: [("cancel", "\(request.id)")], body: nil,
            timeout: .seconds(20))
        guard reply?.status == 200 else {
            throw CommandFailure(
                "Error! The finish could not be cancelled. See \(Invocation.programName) migrate status.")
        }
    }

    /// Waits through an election, and through the loss of a server.
    private func outcome(of request: FinishRequest, _ client: APIClient) async throws -> FinishOutcome {
        var answered: ContinuousClock.Instant = .now
        defer { Progress.show("") }
        while true {
            if isInterrupted.exchange(false, ordering: .relaxed) { try await self.cancel(request, client) }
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
