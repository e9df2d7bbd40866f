import ArgumentParser
import ClusterAPI
import ConsulImport
import Files
import MigrationCommands
import Registry
import RestorePreview
import Terminal
import Units

struct SnapshotInspect: AsyncParsableCommand {
    static let configuration = CommandConfiguration(
        commandName: "inspect", abstract: "Checks a saved snapshot and shows its content",
        discussion:
            "Reads the whole file and needs no agent. Sizes are the bytes of keys and values. For a backup of Consul, it says what a restore leaves out."
    )

    @Option(name: .customLong("format"), help: .init("pretty or json.", valueName: "form"))
    var format: OutputFormat = .pretty
    @Flag(name: .customLong("kvdetails"), help: "Show sizes by prefix of the keys.") var kvDetails = false
    @Option(
        name: .customLong("kvdepth"),
        help: .init("Number of parts between slashes in such a prefix.", valueName: "count"))
    var kvDepth = 2
    @Option(name: .customLong("kvfilter"), help: .init("Only keys with this prefix.", valueName: "prefix"))
    var kvFilter = ""
    @Argument(help: "The file.") var files: [String] = []

    struct Row: Encodable {
        var Name: String
        var Count: Int
        var Size: Int?
        var cells: [String] { [self.Name, "\(self.Count)", self.Size.map { "\($0)" } ?? "-"] }

        mutating func add(_ entry: KVEntry) {
            (self.Count, self.Size) = (self.Count + 1, (self.Size ?? 0) + entry.key.count + entry.value.count)
        }
    }

    private struct Document: Encodable {
        var File: String
        var Size: UInt64
        var Index: UInt64
        var Types: [Row]
        var Keys: [Row]?
        var Import: ImportReport?
    }

    func run() async throws {
        let path = try SnapshotFile.one(self.files)
        guard self.kvDepth > 0 else { throw CommandFailure("Error! -kvdepth must be at least 1") }
        let document: Document
        do {
            document = try await self.read(try await BackupInput(path: path), path)
        } catch let error as FileFailure {
            throw CommandFailure("Error opening snapshot file: \(error.text)")
        } catch {
            throw CommandFailure("Error verifying snapshot: \(SnapshotFile.reason(error))")
        }
        switch self.format {
        case .json: Output.line(try JSONText.of(document))
        case .pretty: self.show(document)
        }
    }

    /// Keeps none of Consul's keys in memory.
    private func read(_ input: BackupInput, _ path: String) async throws -> Document {
        var keys = Keys(depth: self.kvDepth, prefix: self.kvFilter, isGrouped: self.kvDetails)
        let registry: Registry
        var report: ImportReport?
        switch try await BackupContent(reading: input.pieces(showing: "Reading"), seeing: { keys.add($0) }) {
        case .serai(let pieces):
            registry = try await SnapshotFile.content(pieces)
            for entry in registry.kvEntries(prefix: ByteKey([])).value { keys.add(entry) }
        case .consul(let state):
            var translation = Translation(state, for: .init(now: SystemClock.wallTime()))
            registry = translation.restorable()
            report = translation.report
        }
        return Document(
            File: path, Size: UInt64(input.size), Index: report?.index ?? registry.shownIndex,
            Types: Self.types(registry, keys.all), Keys: self.kvDetails ? keys.largestFirst : nil, Import: report)
    }

    private func show(_ document: Document) {
        Output.line(Output.table([["Size", "  \(document.Size)"], ["Index", "  \(document.Index)"]]))
        Output.line("")
        Output.print(table: [["Type", "Count", "Size"]] + document.Types.map(\.cells))
        if let report = document.Import {
            Output.line(
                (["", "It is a backup of Consul."] + ImportText.lines(report) + ["", ImportText.secrets]).joined(
                    separator: "\n"))
        }
        guard let keys = document.Keys else { return }
        Output.line("")
        Output.print(table: [["Key name", "Count", "Size"]] + keys.map(\.cells))
    }

    private static func types(_ registry: Registry, _ keys: Row) -> [Row] {
        let counts = registry.catalogCounts
        // Rows from Consul's backup have no index of their service yet.
        let names = registry.allNodes().value.flatMap { registry.services(onNode: $0.name).map(\.name.asciiLowercased) }
        return [
            Row(Name: "Nodes", Count: counts.nodes), Row(Name: "Services", Count: Set(names).count),
            Row(Name: "Instances", Count: counts.instances), Row(Name: "Checks", Count: counts.checks),
            keys,
            Row(Name: "Sessions", Count: registry.allSessions().value.count),
        ]
    }

    /// Counts keys, and groups them by their first `depth` path segments.
    private struct Keys {
        let depth: Int
        let prefix: String
        let isGrouped: Bool
        private(set) var all = Row(Name: "KVs", Count: 0, Size: 0)
        private(set) var groups: [String: Row] = [:]

        mutating func add(_ entry: KVEntry) {
            self.all.add(entry)
            guard self.isGrouped else { return }
            let name = String(decoding: entry.key.bytes, as: UTF8.self)
            guard name.hasPrefix(self.prefix) else { return }
            let group = name.split(separator: "/", omittingEmptySubsequences: false).prefix(self.depth).joined(
                separator: "/")
            self.groups[group, default: Row(Name: group, Count: 0, Size: 0)].add(entry)
        }

        var largestFirst: [Row] { self.groups.values.sorted { ($1.Size ?? 0, $0.Name) < ($0.Size ?? 0, $1.Name) } }
    }
}
