import APIClient
import ArgumentParser
import ClusterAPI
import Terminal
import Units

struct ClusterRotateKey: AsyncParsableCommand {
    static let configuration = CommandConfiguration(
        commandName: "rotate-key", abstract: "Rotates the cluster's key and its CA without downtime",
        discussion: """
            Use it when cluster.key, a server's join token or a server's disk has leaked. All nodes get certificates of a \
            new CA, and stored secrets are encrypted with a new key. ACL tokens and older backups stay usable. \
            Older join tokens become invalid. It needs a token with acl:write.

            The leader does the work, and continues if this command is interrupted. Run it again to follow an unfinished \
            rotation; serai cluster key-status only shows it. It waits for nodes and linked datacenters that are offline, and names them.

            Exit status: 0 when the key is replaced, 2 if the rotation is unfinished after -timeout, 1 for an error.
            """)

    @OptionGroup(title: "HTTP API") var api: APIOptions
    @Flag(
        name: .customLong("force"),
        help: "Go on without nodes and datacenters that are off, too old or stuck. Each then needs a new token to join."
    )
    var force = false
    @Flag(
        name: .customLong("prepare"),
        help: "Only add the new CA to each node's ca.pem, so that you can give it to clients of HTTPS first.")
    var prepare = false
    @Option(name: .customLong("timeout"), help: .init("How long to follow the replacement.", valueName: "duration"))
    var timeout = "5m"

    private struct Order: Encodable {
        var Number: UInt32
        var Prepare: Bool
        var Without: [String]
    }

    private static let failing = "Error replacing the cluster's key"

    func run() async throws {
        guard let timeout = GoDuration.parse(self.timeout), timeout > .zero else {
            throw CommandFailure("Error! -timeout must be a duration such as 10m, not \(self.timeout)")
        }
        let client = try self.api.client()
        var status = try await KeyStatus(from: client, failing: Self.failing)
        if self.prepare, status.step != .none, status.step != .prepared {
            throw CommandFailure("Error! The replacement has already begun: run the command without -prepare")
        }
        let number = status.step == .none ? status.number + 1 : status.finalNumber
        let isNew = status.step == .none
        let verb = isNew ? "Replacing" : "Continuing to replace"
        var order = Order(Number: number, Prepare: self.prepare, Without: status.step == .none ? [] : status.without)
        status = try await self.give(order, to: client)
        self.say("\(verb) key \(number - 1) of the cluster by key \(number).")
        var report = RotationReport(number: number, force: self.force)
        let end = SystemClock.now() + timeout
        while true {
            for line in report.news(in: status, at: SystemClock.now()) { self.say(line) }
            if self.hasEnded(status, number) { break }
            guard SystemClock.now() < end else { throw self.unfinished(status) }
            order.Without = Set(order.Without).union(report.skipped).sorted()
            try await Task.sleep(nanoseconds: 500_000_000)
            do {
                status = try await self.follow(order, after: status, client)
            } catch let error as APIClientError {
                if error.refusal?.status == 403 { throw error }
                for line in report.news(of: error) { self.say(line) }
            }
        }
        status.without = order.Without
        if self.api.format == .json { Output.line(status.json) }
        self.say(self.prepare ? RotationReport.prepared : RotationReport.ending(number, without: order.Without))
        if isNew || self.prepare { return }
        self.say(
            "\nThis command has ended an earlier replacement. Its key was made at \(status.created). If a server, its "
                + "cluster.key or a server token has leaked since then, the thief has this key: run the command once more."
        )
    }

    private func hasEnded(_ status: KeyStatus, _ number: UInt32) -> Bool {
        if status.number > number || (status.number == number && status.step == .none) { return true }
        return self.prepare && status.step == .prepared && status.waiting.isEmpty
    }

    /// Gives the order again if the leader does not know all of it, as after an election.
    private func follow(_ order: Order, after status: KeyStatus, _ client: APIClient) async throws -> KeyStatus {
        let isKnown =
            status.finalNumber >= order.Number && (status.step != .prepared || self.prepare)
            && Set(status.without).isSuperset(of: order.Without)
        return isKnown
            ? try await KeyStatus(from: client, failing: Self.failing) : try await self.give(order, to: client)
    }

    private func give(_ order: Order, to client: APIClient) async throws -> KeyStatus {
        try await client.demand(.PUT, KeyStatus.path, body: JSONText.body(order), failing: Self.failing)
            .decoded(KeyStatus.self)
    }

    private func unfinished(_ status: KeyStatus) -> CommandFailure {
        if self.api.format == .json { Output.line(status.json) }
        let names = status.waiting.isEmpty ? "" : " It waits for \(RotationReport.list(status.waiting.map(\.node)))."
        let cost: String = status.waiting.contains { $0.datacenter != nil } ? " " + RotationReport.costOfForce : ""
        return CommandFailure(
            "The replacement is not finished after \(self.timeout), and the old key still works.\(names) The leader goes on "
                + "by itself. Run this command again to follow it, or with -force to go on without the missing nodes. "
                + "serai doctor says what is wrong with them.\(cost)",
            code: 2)
    }

    /// With JSON, standard output has only the result.
    private func say(_ text: String) {
        if self.api.format == .json { Output.error(text) } else { Output.line(text) }
    }
}

struct ClusterKeyStatus: AsyncParsableCommand {
    static let configuration = CommandConfiguration(
        commandName: "key-status", abstract: "Shows the cluster's current key and the progress of its rotation")
    @OptionGroup(title: "HTTP API") var api: APIOptions

    func run() async throws {
        let status = try await KeyStatus(from: self.api.client(), failing: "Error asking for the cluster's key")
        if self.api.format == .json { return Output.line(status.json) }
        Output.line("The cluster uses key \(status.number), made at \(status.created).")
        guard status.step != .none else { return Output.line("No replacement is under way.") }
        Output.line("Key \(status.finalNumber - 1) is being replaced. \(RotationReport.line(for: status.step))")
        RotationReport.lines(for: status.waiting).forEach(Output.line)
        if !status.problem.isEmpty { Output.line("  The leader can't go on: \(status.problem)") }
        Output.line("serai cluster rotate-key continues it. With -force it goes on without missing nodes.")
        if status.waiting.contains(where: { $0.datacenter != nil }) { Output.line(RotationReport.costOfForce) }
    }
}

extension KeyStatus {
    fileprivate init(from client: APIClient, failing: String) async throws {
        let reply = try await client.send(.GET, Self.path)
        try reply.demandSuccess(failing: failing)
        self = try reply.decoded(KeyStatus.self)
    }

    fileprivate var json: String { (try? JSONText.indented(self)) ?? "" }
}
