import APIClient
import ArgumentParser
import Migration
import RestorePreview
import Terminal

struct MigrateStatus: AsyncParsableCommand {
    static let configuration: CommandConfiguration = .init(
        commandName: "status", abstract: "Shows which machines have moved, and whether both sides are equal",
        discussion: "Exit status: 2 if the sides differ or Serai can't follow Consul, 1 for an error, else 0.")
    @OptionGroup(title: "HTTP API") var api: APIOptions

    func run() async throws {
        let client: APIClient = try self.api.client()
        var status: MigrationStatus = try await client.migrationStatus(isFresh: true)
        // A change may be on its way to the other side.
        if status.troubles.isEmpty, !status.comparisons.allSatisfy(\.isEqual) {
            try await Task.sleep(for: .milliseconds(500))
            status = try await client.migrationStatus(isFresh: true)
        }
        Output.line(self.api.format == .json ? try JSONText.of(status) : Self.lines(status).joined(separator: "\n"))
        if !status.troubles.isEmpty || !status.comparisons.allSatisfy(\.isEqual) { throw CommandFailure("", code: 2) }
    }

    private static func lines(_ status: MigrationStatus) -> [String] {
        guard let phase = status.phase else {
            return ["There is no migration. \(Invocation.programName) migrate start begins one."]
        }
        if let age = status.outcome?.copyAgeMilliseconds { return [self.promotion(age: age)] }
        if phase == .finished {
            return ["Serai owns all data. At the finish, both sides had:", "", self.table(status.comparisons)]
        }
        let age = { (milliseconds: UInt64?) -> String in
            milliseconds.map { $0 < 10_000 ? "\($0 / 1000).\($0 % 1000 / 100) s" : TimeText.span(seconds: $0 / 1000) }
                ?? "unknown"
        }
        let agents: [MigrationStatus.Machine] = status.machines.filter { !$0.isServer }
        var head: [[String]] = [
            ["Owner", "Consul at \(status.addresses.joined(separator: ", "))"],
            [
                "Moved",
                status.machines.isEmpty
                    ? "unknown" : "\(agents.count { $0.agent == "serai" }) of \(agents.count) client agents",
            ],
            [
                "Last copy",
                "catalog \(age(status.catalogAgeMilliseconds)), other records \(age(status.recordsAgeMilliseconds))",
            ],
        ]
        if status.finish != nil { head.append(["Finish", status.activity.isEmpty ? "under way" : status.activity]) }
        let machines: [[String]] = status.machines.sorted {
            ($0.isServer ? 1 : 0, $0.agent, $0.name) < ($1.isServer ? 1 : 0, $1.agent, $1.name)
        }
        .map { machine in
            [
                machine.name, machine.address, machine.agent, machine.isServer ? "server" : "client",
                machine.isAlive ? "alive" : "failed",
            ]
            .map { Output.harmless($0, atMost: 64) }
        }
        return [Output.table(head)]
            + (machines.isEmpty ? [] : ["", Output.table([["Node", "Address", "Runs", "Type", "Status"]] + machines)])
            + (status.comparisons.isEmpty ? [] : ["", self.table(status.comparisons)])
            + ImportText.section("This is left out:", (status.report?.leftOut ?? []).map(ImportText.text))
            + ImportText.section("The migration", status.troubles)
    }

    static func promotion(age milliseconds: UInt64) -> String {
        "Serai owns all data. Its copy of Consul was \(TimeText.span(seconds: milliseconds / 1000)) old at the finish."
    }

    static func table(_ comparisons: [Comparison]) -> String {
        let rows: [[String]] = comparisons.map { it in
            let differing: String = it.differing.map { Output.harmless($0, atMost: 48) }.joined(separator: ", ")
            return [
                it.kind, "\(it.consulRows)", "\(it.seraiRows)",
                it.isEqual ? "equal, \(it.seraiHash.prefix(12))" : "differ: \(differing)",
            ]
        }
        return Output.table([["Rows", "Consul", "Serai", "SHA-256"]] + rows)
    }
}
