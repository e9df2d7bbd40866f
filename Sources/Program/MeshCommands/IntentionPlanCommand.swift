import APIAnswers
import APIClient
import ArgumentParser
import HCL
import MeshPolicy
import Terminal

/// Compares the calls of the last day with the intentions before and after a change.
struct IntentionPlan: AsyncParsableCommand {
    static let configuration = CommandConfiguration(
        commandName: "plan", abstract: "Shows which calls of the last day a change would allow or deny",
        discussion: """
            The change is a file with a service-intentions entry, or a source and a destination that are to be allowed. \
            Nothing is written. Only calls through Envoy are known.
            """)
    @OptionGroup(title: "HTTP API") var api: APIOptions
    @Flag(name: .customLong("deny"), help: "Deny the connections from source to destination.") var deny = false
    @Argument(help: .init("A file, or source and destination.", valueName: "file, or source and destination"))
    var arguments: [String] = []

    private struct Row: Encodable {
        var Source: String
        var Destination: String
        var Requests: UInt64
        var Connections: UInt64
        var Now: String
        var Then: String
    }

    func run() async throws {
        let client = try self.api.client()
        let entries = try await self.entries(client)
        let changed = try self.changed(entries)
        let fallback = try await self.fallback(client)
        let answer = try await client.demand(
            .GET, "/v1/internal/traffic", failing: "Error reading the calls of the last day"
        ).decoded(TrafficList.self)
        let rows = answer.Pairs.compactMap { pair -> Row? in
            let now = Decision(entries, from: pair.Source, to: pair.Destination, fallback)
            let then = Decision(changed, from: pair.Source, to: pair.Destination, fallback)
            if now == then { return nil }
            return Row(
                Source: pair.Source, Destination: pair.Destination, Requests: pair.Requests,
                Connections: pair.Connections, Now: now.text, Then: then.text)
        }
        if self.api.format == .json { return Output.line(try JSONText.indented(rows)) }
        for name in answer.MissingServers {
            Output.error("The calls that \(name) knows are missing: it does not respond.")
        }
        if answer.Pairs.isEmpty {
            return Output.line("No calls are known. Sidecars count them since their last start.")
        }
        if rows.isEmpty { return Output.line("No call of the last day would change.") }
        Output.print(
            table: [["Source", "Destination", "Requests", "Connections", "Now", "Then"]]
                + rows.map { [$0.Source, $0.Destination, "\($0.Requests)", "\($0.Connections)", $0.Now, $0.Then] })
    }

    private func entries(_ client: APIClient) async throws -> [ConfigEntry] {
        let answer = try await client.demand(
            .GET, "/v1/config/service-intentions", failing: "Error reading the intentions")
        // A document must be an object.
        let bytes = Array(#"{"Entries":"#.utf8) + answer.body + Array("}".utf8)
        let value = try HCLDocument.parse(bytes, syntax: .json, file: "the response")
        guard case .list(let list)? = value["Entries"]?.content else { return [] }
        return try list.map { try Self.entry($0) }
    }

    private static func entry(_ value: HCLValue) throws -> ConfigEntry {
        do throws(ConfigEntryError) {
            return try ConfigEntry(reading: value)
        } catch {
            throw CommandFailure("Error: \(error.text)")
        }
    }

    /// The entries after the change.
    private func changed(_ entries: [ConfigEntry]) throws -> [ConfigEntry] {
        let entry: ConfigEntry
        switch self.arguments.count {
        case 1:
            if self.deny { throw CommandFailure("Error: -deny needs a source and a destination") }
            entry = try Self.entry(try EntryFile.read(self.arguments[0]))
            guard entry.kind == .serviceIntentions else {
                throw CommandFailure(
                    "Error: the file must have the Kind service-intentions, not \(entry.kind.rawValue)")
            }
        case 2:
            guard IntentionSource(self.arguments[0]).peer == nil else {
                throw CommandFailure("Error: calls from peers are not counted. Use `serai intention check`")
            }
            let intention = Intention(
                source: self.arguments[0], destination: self.arguments[1],
                rule: .action(self.deny ? .deny : .allow))
            let known = entries.first { sameName($0.name, intention.destination) }
            let others = known?.intentions.filter { !sameName($0.source, intention.source) } ?? []
            do throws(ConfigEntryError) {
                guard
                    let made = try ConfigEntry.holding(
                        others + [intention], toward: intention.destination, replacing: known)
                else { return entries }
                entry = made
            } catch {
                throw CommandFailure("Error: \(error.text)")
            }
        default:
            throw CommandFailure("Error: command requires a file, or exactly two arguments: source and destination")
        }
        return entries.filter { !sameName($0.name, entry.name) } + [entry]
    }

    /// Returns the action that applies if no intention matches.
    private func fallback(_ client: APIClient) async throws -> Intention.Action {
        let answer = try await client.demand(
            .GET, "/v1/connect/intentions/check",
            query: [("source", "-"), ("destination", "-"), ("explain", nil)], failing: "Error checking the default"
        ).decoded(IntentionVerdict.self)
        return answer.Default == "allow" ? .allow : .deny
    }
}

private func sameName(_ left: String, _ right: String) -> Bool { left.lowercased() == right.lowercased() }

/// Says which requests one service may send to another.
private struct Decision: Equatable {
    private var admission: DestinationRules.Admission

    init(_ entries: [ConfigEntry], from source: String, to destination: String, _ fallback: Intention.Action) {
        let rules = DestinationRules(toward: destination, in: entries, fallback: fallback)
        self.admission = rules.admission(by: rules.intention(from: source)?.rule ?? .action(fallback))
    }

    var text: String {
        switch self.admission {
        case .nothing: "denied"
        case .everything: "allowed"
        case .requests: "some requests"
        }
    }
}
