import APIAnswers
import APIClient
import ArgumentParser
import Files
import FoundationEssentials
import JSON
import MeshPolicy
import Terminal
import Units

struct IntentionCommand: AsyncParsableCommand {
    static let configuration = CommandConfiguration(
        commandName: "intention", abstract: "Manages which services may connect to which",
        subcommands: [
            IntentionCheck.self, IntentionCreate.self, IntentionDelete.self, IntentionGet.self, IntentionList.self,
            IntentionMatch.self, IntentionPlan.self, IntentionSuggest.self, IntentionUnused.self,
        ])
}

extension IntentionRow {
    var rule: String {
        if let action = self.Action, !action.isEmpty { return action }
        let count = self.Permissions?.count ?? 0
        return count == 1 ? "1 permission" : "\(count) permissions"
    }

    var source: String {
        IntentionSource(name: self.SourceName, peer: self.SourcePeer == "" ? nil : self.SourcePeer).text
    }

    public var text: String { "\(self.source) => \(self.DestinationName) (\(self.rule))" }

    /// The output of `intention get`.
    public var details: String {
        var rows = [["Source:", self.source], ["Destination:", self.DestinationName], ["Action:", self.rule]]
        for (name, text) in [("ID:", self.ID), ("Description:", self.Description)] {
            if let text, !text.isEmpty { rows.append([name, text]) }
        }
        rows += (self.Meta?.pairs ?? []).map { ["Meta[\($0.key)]:", $0.value] }
        if let time = self.CreatedAt.flatMap(Self.longTime) { rows.append(["Created At:", time]) }
        return Output.table(rows)
    }

    /// Converts a time in UTC to the format of RFC 850: `Thursday, 17-Dec-26 22:18:15 UTC`. Nil for Go's zero time,
    /// which means unknown.
    public static func longTime(_ text: String) -> String? {
        // The time may have a fraction of a second.
        let seconds = text.prefix { $0 != "." && $0 != "Z" }
        if seconds.hasPrefix("0001-") { return nil }
        return TimeText.of(seconds + "Z", format: "%A, %d-%b-%y %H:%M:%S UTC", isLocal: false)
    }
}

enum IntentionPath {
    static let all = "/v1/connect/intentions"
    static let exact = "/v1/connect/intentions/exact"

    static func query(_ pair: [String]) -> [(String, String?)] { [("source", pair[0]), ("destination", pair[1])] }

    static func missing(_ names: [String]) -> CommandFailure {
        CommandFailure(
            names.count == 1
                ? "Error: Intention with ID \"\(names[0])\" not found."
                : "Error: Intention with source \"\(names[0])\" and destination \"\(names[1])\" not found.")
    }

    /// Finds an intention by source and destination, or by id.
    static func find(_ names: [String], _ client: APIClient) async throws -> AgentReply {
        guard (1...2).contains(names.count) else {
            throw CommandFailure("Error: command requires exactly 1 or 2 arguments")
        }
        let answer =
            names.count == 1
            ? try await client.send(.GET, "\(self.all)/\(PercentEncoding.of(names[0]))")
            : try await client.send(.GET, self.exact, query: self.query(names))
        switch answer.status {
        case 200: return answer
        case 404: throw self.missing(names)
        default:
            throw CommandFailure(
                "Error reading the intention: Unexpected response \(answer.status): \(answer.text)")
        }
    }
}

struct IntentionCreate: AsyncParsableCommand {
    static let configuration = CommandConfiguration(
        commandName: "create", abstract: "Allows or denies connections from one service to another")
    @OptionGroup(title: "HTTP API") var api: APIOptions
    @Flag(name: .customLong("allow"), help: "Allow connections (the default).") var allow = false
    @Flag(name: .customLong("deny"), help: "Deny connections.") var deny = false
    @Flag(
        name: .customLong("file"), help: "The arguments are JSON files with one intention each; - is standard input.")
    var file = false
    @Option(name: .customLong("meta"), help: "Metadata as key=value; repeatable.") var meta: [String] = []
    @Flag(name: .customLong("replace"), help: "Replace an existing intention.") var replace = false
    @Argument(
        help: .init(
            "Source and destination: services' names, or *. A peer's source is peer:NAME/SERVICE.",
            valueName: "source and destination"))
    var arguments: [String] = []

    func run() async throws {
        if self.allow, self.deny { throw CommandFailure("Only one of -allow or -deny may be specified.") }
        let bodies = self.file ? try self.arguments.map(self.read) : [try self.fromFlags()]
        let client = try self.api.client()
        var destinations: Set<String> = []
        let stopped: [String] = await self.stoppedCallers(by: bodies, client)
        for body in bodies {
            let intention: IntentionRow = try self.intention(in: body)
            destinations.insert(intention.DestinationName)
            let failing = "Error creating intention \"\(intention.text)\""
            let pair = IntentionPath.query([intention.source, intention.DestinationName])
            // An intention with a peer has no id, so it can't be posted.
            let hasPeer: Bool = IntentionSource(intention.source).peer != nil
            if self.replace || hasPeer {
                let existing = try await client.send(.GET, IntentionPath.exact, query: pair)
                if hasPeer, existing.status != 404 { try existing.demandSuccess(failing: failing) }
                if existing.status == 200 {
                    guard self.replace else {
                        throw CommandFailure(
                            "\(failing): duplicate intention found\nAdd -replace to replace this intention.")
                    }
                    try await client.demand(
                        .PUT, IntentionPath.exact, query: pair, body: Array(body), failing: failing
                    ).showWarning()
                    // Like Consul, this prints no result, because the intention was replaced and not created.
                    continue
                }
            }
            do {
                try await client.demand(
                    hasPeer ? .PUT : .POST, hasPeer ? IntentionPath.exact : IntentionPath.all,
                    query: hasPeer ? pair : [], body: Array(body), failing: failing
                ).showWarning()
            } catch let failure as APIClientError where failure.refusal?.cause == .duplicateIntention {
                throw CommandFailure("\(failure)\nAdd -replace to replace this intention.")
            }
            self.api.showStep("Created: \(intention.text)")
        }
        self.api.showAllDone()
        for warning in stopped { Output.error("Warning: \(warning)") }
        for destination in destinations.sorted() {
            await client.warnOfResource(owning: destination)
            await client.warnOfOutdatedProxies(of: destination)
        }
    }

    private func stoppedCallers(by bodies: [Data], _ client: APIClient) async -> [String] {
        // An allow stops nobody. Permissions may stop any request, so they count as a deny.
        let rows: [IntentionRow] = bodies.compactMap { try? self.intention(in: $0) }.filter { $0.Action != "allow" }
        if rows.isEmpty { return [] }
        let change: PlannedChange = .init(intentions: rows.map { ($0.source, $0.DestinationName, .deny) })
        return await client.stoppedCallers(by: change, isCertain: rows.allSatisfy { $0.Action == "deny" })
    }

    private func intention(in body: Data) throws -> IntentionRow {
        do {
            return try JSONDecoder().decode(IntentionRow.self, from: body)
        } catch let error as DecodingError {
            switch error {
            case .dataCorrupted(let context), .typeMismatch(_, let context):
                let field: String = context.codingPath.map { $0.stringValue }.joined(separator: ".")
                throw CommandFailure(
                    field.isEmpty
                        ? "Error: an intention must be a valid JSON object"
                        : "Error: the intention's field \(field) has the wrong type")
            default: throw CommandFailure("Error: an intention needs a SourceName and a DestinationName")
            }
        }
    }

    private func read(_ path: String) throws -> Data {
        do throws(FileFailure) {
            return Data(try UserFiles.text(path).utf8)
        } catch {
            throw CommandFailure("Error: \(error.text)")
        }
    }

    /// `default/web` and `default/default/web` name the namespace and the partition of `web`.
    private static func service(_ text: String) -> String {
        for prefix in ["default/default/", "default/"] where text.hasPrefix(prefix) {
            return String(text.dropFirst(prefix.count))
        }
        return text
    }

    private func fromFlags() throws -> Data {
        guard self.arguments.count == 2 else {
            throw CommandFailure("Error: Must specify two arguments: source and destination")
        }
        var fields: [String: Any] = [
            "SourceName": Self.service(self.arguments[0]), "DestinationName": Self.service(self.arguments[1]),
            "SourceType": "consul",
            "Action": self.deny ? "deny" : "allow",
        ]
        if !self.meta.isEmpty {
            let pairs = try self.meta.map { try Listing.pair($0, flag: "meta") }
            fields["Meta"] = Dictionary(pairs) { $1 }
        }
        return Data(try JSONText.body(JSONValue(tree: fields)))
    }
}

struct IntentionGet: AsyncParsableCommand {
    static let configuration = CommandConfiguration(commandName: "get", abstract: "Shows an intention")
    @OptionGroup(title: "HTTP API") var api: APIOptions
    @Argument(help: .init("Source and destination, or an id.", valueName: "source and destination"))
    var arguments: [String] = []

    func run() async throws {
        let answer = try await IntentionPath.find(self.arguments, try self.api.client())
        if self.api.format == .json { return Output.line(answer.text) }
        Output.line(try answer.decoded(IntentionRow.self).details)
    }
}

struct IntentionDelete: AsyncParsableCommand {
    static let configuration = CommandConfiguration(commandName: "delete", abstract: "Deletes an intention")
    @OptionGroup(title: "HTTP API") var api: APIOptions
    @Argument(help: .init("Source and destination, or an id.", valueName: "source and destination"))
    var arguments: [String] = []

    func run() async throws {
        let client = try self.api.client()
        let found: AgentReply = try await IntentionPath.find(self.arguments, client)
        let failing = "Error deleting the intention"
        // The entry ends with its last intention.
        var stopped: [String] = []
        if let old = try? found.decoded(IntentionRow.self) {
            await client.warnOfResource(owning: old.DestinationName)
            stopped = await client.stoppedCallers(
                by: PlannedChange(intentions: [(old.source, old.DestinationName, nil)]))
        }
        if self.arguments.count == 1 {
            try await client.demand(
                .DELETE, "\(IntentionPath.all)/\(PercentEncoding.of(self.arguments[0]))", failing: failing
            ).showWarning()
        } else {
            try await client.demand(
                .DELETE, IntentionPath.exact, query: IntentionPath.query(self.arguments), failing: failing
            ).showWarning()
        }
        self.api.showDone("Intention deleted.")
        for warning in stopped { Output.error("Warning: \(warning)") }
        guard let old = try? found.decoded(IntentionRow.self) else {
            return Output.error(
                "Warning: the old intention could not be read, so it is unknown whether all proxies have this change"
            )
        }
        await client.warnOfOutdatedProxies(of: old.DestinationName)
    }
}

struct IntentionList: AsyncParsableCommand {
    static let configuration = CommandConfiguration(
        commandName: "list", abstract: "Lists all intentions, the most specific first")
    @OptionGroup(title: "HTTP API") var api: APIOptions

    func run() async throws {
        let answer = try await self.api.client().demand(
            .GET, IntentionPath.all, query: Listing.query(self.api, []),
            failing: "Failed to retrieve the intentions list")
        if self.api.format == .json { return Output.line(answer.text) }
        let rows = try answer.decoded([IntentionRow].self).map { row in
            [row.ID ?? "", row.source, row.rule, row.DestinationName, row.Precedence.map { "\($0)" } ?? ""]
        }
        if rows.isEmpty { return Output.error("There are no intentions.") }
        Output.print(table: [["ID", "Source", "Action", "Destination", "Precedence"]] + rows)
    }
}

struct IntentionMatch: AsyncParsableCommand {
    static let configuration = CommandConfiguration(
        commandName: "match", abstract: "Lists the intentions of a service in the order in which they are checked")
    @OptionGroup(title: "HTTP API") var api: APIOptions
    @Flag(name: .customLong("source"), help: "Intentions with the service as source.") var source = false
    @Flag(name: .customLong("destination"), help: "Intentions with the service as destination (the default).")
    var destination = false
    @Argument(help: .init("The service.", valueName: "service")) var arguments: [String] = []

    func run() async throws {
        guard self.arguments.count == 1 else {
            throw CommandFailure("Error: command requires exactly one argument: src or dst")
        }
        if self.source, self.destination {
            throw CommandFailure("Error: only one of -source or -destination may be specified")
        }
        let answer = try await self.api.client().demand(
            .GET, IntentionPath.all + "/match",
            query: Listing.query(
                self.api, [("by", self.source ? "source" : "destination"), ("name", self.arguments[0])]),
            failing: "Error matching the connection")
        if self.api.format == .json { return Output.line(answer.text) }
        for row in try answer.decoded([String: [IntentionRow]].self)[self.arguments[0]] ?? [] { Output.line(row.text) }
    }
}

/// Exits with 0 when the connection is allowed, 1 when it is denied, and 2 when the check failed.
struct IntentionCheck: AsyncParsableCommand {
    static let configuration = CommandConfiguration(
        commandName: "check", abstract: "Checks whether a service may connect to another",
        discussion: """
            With -path, -method or -header, it checks an HTTP request, otherwise a connection. Exit code: 0 if it is \
            allowed, 1 if it is denied, 2 if the check failed.
            """)
    @OptionGroup(title: "HTTP API") var api: APIOptions
    @Option(name: .customLong("path"), help: "The request's path.") var path: String?
    @Option(name: .customLong("method"), help: "The request's method; GET by default.") var method: String?
    @Option(name: .customLong("header"), help: "A header of the request as name:value; repeatable.") var headers:
        [String] = []
    @Flag(name: .customLong("explain"), help: "Also say which rule decides.") var isExplained = false
    @Argument(help: .init("Source and destination.", valueName: "source and destination")) var arguments: [String] = []

    func run() async throws {
        guard self.arguments.count == 2 else {
            throw CommandFailure("Error: command requires exactly two arguments: src and dst", code: 2)
        }
        let answer: IntentionVerdict
        do {
            answer = try await self.api.client().demand(
                .GET, IntentionPath.all + "/check", query: IntentionPath.query(self.arguments) + self.request,
                failing: "Error checking the connection"
            ).decoded(IntentionVerdict.self)
        } catch {
            throw CommandFailure("\(error)", code: 2)
        }
        if self.api.format == .json { Output.line(try JSONText.of(answer)) }
        self.api.showStep(answer.Allowed ? "Allowed" : "Denied")
        if let reason = answer.Reason { self.api.showStep(reason) }
        try await self.api.client().warnOfOutdatedProxies(of: self.arguments[1], isAfterWrite: false)
        if !answer.Allowed { throw CommandFailure("", code: 1) }
    }

    private var request: [(String, String?)] {
        let parts = [("path", self.path), ("method", self.method)].filter { $0.1 != nil }
        return parts + self.headers.map { ("header", $0) } + (self.isExplained ? [("explain", nil)] : [])
    }
}
