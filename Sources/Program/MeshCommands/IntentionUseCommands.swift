import APIClient
import ArgumentParser
import Files
import FoundationEssentials
import JSON
import MeshPolicy
import Terminal
import Units

private struct Row: Encodable {
    var Source: String
    var Destination: String
    var Action: String

    init(_ intention: Intention) {
        self.Source = IntentionSource(name: intention.source, peer: intention.peer).text
        self.Destination = intention.destination
        self.Action =
            switch intention.rule {
            case .action(let action): action.rawValue
            case .permissions(let all): all.count == 1 ? "1 permission" : "\(all.count) permissions"
            }
    }

    static func print(_ intentions: [Intention]) {
        Output.print(
            table: [["Source", "Destination", "Action"]]
                + intentions.map(Row.init).map { [$0.Source, $0.Destination, $0.Action] })
    }
}

struct IntentionSuggest: AsyncParsableCommand {
    static let configuration = CommandConfiguration(
        commandName: "suggest", abstract: "Shows the smallest entries that allow the recorded calls",
        discussion: "No caller gets more than it has now. Nothing in the cluster is changed.")
    @OptionGroup(title: "HTTP API") var api: APIOptions
    @OptionGroup var since: SinceOption
    @Option(
        name: .customLong("write"),
        help: .init("Write a file for each entry into this new or empty directory.", valueName: "directory"))
    var folder: String?

    func run() async throws {
        let (use, calls): (IntentionUse, MeshCalls) = try await IntentionUse.read(
            by: try self.api.client(), since: self.since.text)
        let entries: [ConfigEntry]
        do throws(ConfigEntryError) { entries = try use.suggested() } catch {
            throw CommandFailure("Error: \(error.text)")
        }
        let values: [JSONValue] = try entries.map { try JSONValue.parse($0.body) }
        if let folder, !entries.isEmpty { try Self.write(Array(zip(entries.map(\.documentName), values)), to: folder) }
        if self.api.format == .json {
            Output.line(try JSONText.indented(values))
        } else if entries.isEmpty {
            Output.line("No admitted call is known, so there is nothing to allow.")
        } else {
            Row.print(entries.flatMap(\.allIntentions))
            let count: String = entries.count == 1 ? "1 entry" : "\(entries.count) entries"
            if let folder {
                Output.line(
                    "Wrote \(count) to \(folder). Check them with serai intention plan, and write each with serai config write."
                )
            }
        }
        for note in calls.notes { Output.error(note.printable) }
        let replaced: Set<String> = Set(entries.map(\.documentName))
        for one in use.unused where one.rule == .action(.allow) && replaced.contains(one.destination.asciiLowercased) {
            let row: Row = .init(one)
            Output.error(
                "Warning: the entry leaves out \(row.Source.printable) => \(row.Destination.printable), which no known call has used."
            )
        }
        guard calls.fallback == .allow else { return }
        for one in entries.flatMap(\.allIntentions) {
            guard case .permissions = one.rule else { continue }
            Output.error(
                "Warning: under default deny, \(one.source.printable) => \(one.destination.printable) keeps only the requests that a permission allows."
            )
        }
    }

    /// Files of an earlier run would allow callers that are gone.
    private static func write(_ entries: [(name: String, value: JSONValue)], to folder: String) throws {
        guard (try? FileManager.default.contentsOfDirectory(atPath: folder))?.isEmpty != false else {
            throw CommandFailure("Error: \(folder) is not empty. Name a new directory")
        }
        do {
            try FileManager.default.createDirectory(atPath: folder, withIntermediateDirectories: true)
            for (name, value) in entries {
                // A shell's * skips names that begin with a dot.
                let encoded: String = PercentEncoding.of(name)
                let file: String = encoded.hasPrefix(".") ? "%2E" + encoded.dropFirst() : encoded
                try Data((try JSONText.indented(value) + "\n").utf8).write(
                    to: URL(fileURLWithPath: "\(folder)/\(file).json"))
            }
        } catch {
            throw CommandFailure("Error writing to \(folder): \(UserFiles.reason(error))")
        }
    }
}

struct IntentionUnused: AsyncParsableCommand {
    static let configuration = CommandConfiguration(
        commandName: "unused", abstract: "Lists the intentions that allow something, and that no recorded call has used"
    )
    @OptionGroup(title: "HTTP API") var api: APIOptions
    @OptionGroup var since: SinceOption

    func run() async throws {
        let (use, calls): (IntentionUse, MeshCalls) = try await IntentionUse.read(
            by: try self.api.client(), since: self.since.text)
        let unused: [Intention] = use.unused
        if self.api.format == .json {
            Output.line(try JSONText.indented(unused.map(Row.init)))
        } else if unused.isEmpty {
            Output.line("Each intention that allows something was used.")
        } else {
            Row.print(unused)
        }
        for note in calls.notes { Output.error(note.printable) }
        if !unused.isEmpty, !calls.isComplete {
            Output.error(
                "Warning: the record lacks some calls of the last \(self.since.text), so these intentions may be in use."
            )
        }
    }
}
