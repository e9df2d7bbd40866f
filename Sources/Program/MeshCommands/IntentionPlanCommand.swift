import APIAnswers
import APIClient
import ArgumentParser
import FoundationEssentials
import HCL
import MeshPolicy
import Terminal
import Units

/// Compares the recorded calls with the intentions before and after a change.
struct IntentionPlan: AsyncParsableCommand {
    static let configuration = CommandConfiguration(
        commandName: "plan", abstract: "Shows which recorded calls a change would allow or deny",
        discussion: """
            The change is files with service-intentions entries, or a source and a destination that are to be allowed. \
            Nothing is written. Exit code: 0 if no known call would be cut, 3 if one would, 1 if the plan failed.
            """)
    @OptionGroup(title: "HTTP API") var api: APIOptions
    @Flag(name: .customLong("allow"), help: "Allow the calls from source to destination (the default).")
    var allow: Bool = false
    @Flag(name: .customLong("deny"), help: "Deny the calls from source to destination.") var deny: Bool = false
    @Flag(name: .customLong("delete"), help: "Delete the intention from source to destination, or the files' entries.")
    var delete: Bool = false
    @Option(
        name: .customLong("delete-entry"),
        help: .init("Also delete all intentions of this destination; repeatable.", valueName: "service"))
    var deletedEntries: [String] = []
    @OptionGroup var since: SinceOption
    @Argument(help: .init("Files, or source and destination.", valueName: "files, or source and destination"))
    var arguments: [String] = []

    func run() async throws {
        let change: PlannedChange = try self.change()
        let calls: MeshCalls = try await self.api.client().meshCalls(since: self.since.text, after: change)
        if self.api.format == .json {
            Output.line(try JSONText.indented(calls.rows))
        } else if calls.rows.isEmpty {
            Output.line(calls.isComplete ? "No call would change." : "No call that is known would change.")
        } else {
            let head: [String] = ["Source", "Destination", "Open", "Calls", "Last seen", "Now", "Then"]
            Output.print(
                table: [head]
                    + calls.rows.map {
                        [
                            $0.sourceText, $0.destinationText, "\($0.Open)", "\($0.Calls)", $0.lastSeenText,
                            $0.Now ?? "", $0.Then ?? "",
                        ]
                    })
        }
        for name in calls.unknown {
            Output.error("Warning: no service \"\(name.printable)\" is known. Check its spelling.")
        }
        for note in calls.notes { Output.error(note.printable) }
        if calls.rows.contains(where: { $0.Cuts == true }) { throw CommandFailure("", code: 3) }
    }

    private func change() throws -> PlannedChange {
        if [self.allow, self.deny, self.delete].count(where: { $0 }) > 1 {
            throw CommandFailure("Error: only one of -allow, -deny and -delete may be given")
        }
        var change: PlannedChange = .init(deletedEntries: self.deletedEntries)
        if self.arguments.count == 2, !self.arguments.contains(where: Self.looksLikeFile) {
            if !self.allow, !self.deny, !self.delete, self.arguments.allSatisfy(Self.isFile) {
                throw CommandFailure(
                    "Error: both arguments are also files. Write them as ./NAME, or run this in another folder")
            }
            change.intentions = [(self.arguments[0], self.arguments[1], self.delete ? nil : self.deny ? .deny : .allow)]
            return change
        }
        if self.allow || self.deny { throw CommandFailure("Error: -allow and -deny need a source and a destination") }
        if self.arguments.isEmpty, self.deletedEntries.isEmpty {
            throw CommandFailure("Error: command requires files, or exactly two arguments: source and destination")
        }
        var files: [String: String] = [:]
        for path in self.arguments {
            let value: HCLValue = try EntryFile.read(path)
            let entry: ConfigEntry
            do throws(ConfigEntryError) {
                entry = try ConfigEntry(reading: value)
            } catch {
                throw CommandFailure("Error: \(path): \(error.text)")
            }
            guard entry.kind == .serviceIntentions else {
                throw CommandFailure("Error: \(path) must have the Kind service-intentions, not \(entry.kind.rawValue)")
            }
            if let other = files.updateValue(path, forKey: entry.documentName) {
                throw CommandFailure("Error: \(other) and \(path) both have the intentions of \(entry.name). Join them")
            }
            if self.delete { change.deletedEntries.append(entry.name) } else { change.entries.append(value.json) }
        }
        return change
    }

    private static func looksLikeFile(_ text: String) -> Bool {
        text == "-" || [".json", ".hcl"].contains(where: text.asciiLowercased.hasSuffix)
            || text.contains("/") && IntentionSource(text).peer == nil
    }

    private static func isFile(_ path: String) -> Bool {
        var isFolder: Bool = false
        return FileManager.default.fileExists(atPath: path, isDirectory: &isFolder) && !isFolder
    }
}
