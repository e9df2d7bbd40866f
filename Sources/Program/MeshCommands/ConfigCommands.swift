import APIAnswers
import APIClient
import AgentConfig
import ArgumentParser
import Files
import HCL
import KubeResources
import MeshPolicy
import NIOCore
import Terminal
import Units

struct ConfigCommand: AsyncParsableCommand {
    static let configuration = CommandConfiguration(
        commandName: "config", abstract: "Reads and writes configuration entries, which apply to the whole cluster",
        subcommands: [ConfigDelete.self, ConfigList.self, ConfigRead.self, ConfigWrite.self])
}

/// The kind and name that identify a config entry.
public struct EntryName {
    var kind: String
    var name: String

    public var text: String { "\(self.kind)/\(self.name)" }
    var hasIntentions: Bool { self.kind == ConfigEntry.Kind.serviceIntentions.rawValue }
    var path: String { "/v1/config/" + PercentEncoding.of(self.kind) + "/" + PercentEncoding.of(self.name) }

    init(kind: String?, name: String?) throws {
        guard let kind, !kind.isEmpty else { throw CommandFailure("Must specify the -kind parameter") }
        guard let name, !name.isEmpty else { throw CommandFailure("Must specify the -name parameter") }
        (self.kind, self.name) = (kind, name)
    }

    /// Reads kind and name from an entry's definition. Kinds that have only one entry need no name.
    public init(of entry: HCLValue) throws {
        guard let kind = entry.text(ofField: "kind") else {
            throw CommandFailure(
                "Failed to decode config entry input: Payload does not contain a kind/Kind key at the top level")
        }
        self.kind = kind
        self.name = entry.text(ofField: "name") ?? ConfigEntry.Kind(rawValue: kind)?.onlyName ?? ""
    }
}

extension APIClient {
    /// The warnings about connections that a write or deletion will close. That request reports its own errors.
    fileprivate func interruptions(of name: EntryName, becoming new: ConfigEntry?) async -> [String] {
        let kind: ConfigEntry.Kind? = ConfigEntry.Kind(rawValue: name.kind)
        var name: EntryName = name
        name.name = kind?.onlyName ?? name.name
        let reply: AgentReply? = try? await self.send(.GET, name.path, timeout: .seconds(5))
        var old: ConfigEntry?
        if let reply, reply.status == 200 {
            old = try? ConfigEntry(unvalidated: HCLDocument.parse(reply.body, syntax: .json, file: name.text))
        }
        guard old != nil || reply?.status == 404 else {
            return ["the old entry could not be read, so it is unknown whether this change closes open connections"]
        }
        let defaults: ConfigEntry? = kind == .serviceDefaults ? await self.proxyDefaults() : nil
        let limits: [String] = await self.limitsOfEnvoy(from: old, to: new) + ConfigEntry.movedPorts(from: old, to: new)
        var closing: [String] = ConfigEntry.interruptions(from: old, to: new, defaults: defaults)
        if kind == .serviceDefaults, old == nil, !closing.isEmpty, await self.isUnused(name.name) { closing = [] }
        let found: [String] = closing + limits + (new?.extensionWarnings(after: old) ?? [])
        return found + (old.flatMap(Self.undoWarning).map { [$0] } ?? [])
    }

    /// True if no connection can lead to the service: it has no instance in the mesh, and no resolver.
    private func isUnused(_ service: String) async -> Bool {
        let name: String = PercentEncoding.of(service)
        guard let instances = try? await self.send(.GET, "/v1/health/connect/" + name, timeout: .seconds(5)),
            instances.text == "[]", instances.headers["x-consul-results-filtered-by-acls"] != "true"
        else { return false }
        return (try? await self.send(.GET, "/v1/config/service-resolver/" + name, timeout: .seconds(5)))?.status == 404
    }

    private static func undoWarning(_ entry: ConfigEntry) -> String? {
        entry.meta[OwnerKey.resource].map {
            "the resource \($0.printable) of Kubernetes owns this entry, and its controller will undo the change"
        }
    }

    func warnOfResource(owning destination: String) async {
        let path: String = "/v1/config/service-intentions/" + PercentEncoding.of(destination)
        guard let reply = try? await self.send(.GET, path, timeout: .seconds(2)), reply.status == 200,
            let entry = try? ConfigEntry(unvalidated: HCLDocument.parse(reply.body, syntax: .json, file: path)),
            let warning: String = Self.undoWarning(entry)
        else { return }
        Output.error("Warning: \(warning)")
    }
}

enum EntryFile {
    /// Reads JSON or HCL. `-` is standard input.
    static func read(_ path: String) throws -> HCLValue {
        let bytes: [UInt8]
        do throws(FileFailure) {
            bytes = try UserFiles.document(path)
        } catch {
            throw CommandFailure("Failed to load data: Failed to read file: \(error.text)")
        }
        let file = path == "-" ? "standard input" : path
        if let warning = HCLDocument.warningOfRepeat(in: bytes, syntax: .hcl, file: file) {
            Output.error("Warning: \(warning)")
        }
        do throws(HCLError) {
            return try HCLDocument.parse(bytes, syntax: .hcl, file: file)
        } catch {
            throw CommandFailure("Failed to decode config entry input: \(error)")
        }
    }
}

struct ConfigWrite: AsyncParsableCommand {
    static let configuration = CommandConfiguration(
        commandName: "write", abstract: "Creates or replaces an entry from a file")
    @OptionGroup(title: "HTTP API") var api: APIOptions
    @Flag(name: .customLong("cas"), help: "Write only if the entry still has -modify-index (0: does not exist).")
    var cas = false
    @Option(name: .customLong("modify-index"), help: "The ModifyIndex that -cas compares with.")
    var modifyIndex: UInt64 = 0
    @Flag(name: .customLong("dry-run"), help: "Only check the entry, and say which calls it would cut.")
    var isDry: Bool = false
    @Argument(help: .init("A file of JSON or HCL; - is standard input.", valueName: "file")) var files: [String] = []

    func run() async throws {
        guard self.files.count == 1 else {
            throw CommandFailure("Must provide exactly one positional argument to specify the config entry to write")
        }
        if self.isDry, self.cas { throw CommandFailure("Error! -dry-run can't be used with -cas") }
        let entry = try EntryFile.read(self.files[0])
        let name = try EntryName(of: entry)
        let client: APIClient = try self.api.client()
        // The server judges the entry. It may be of a later version.
        let new: ConfigEntry? = try? ConfigEntry(reading: entry)
        var interruptions: [String] = await client.interruptions(of: name, becoming: new)
        if name.hasIntentions { interruptions += await client.stoppedCallers(by: PlannedChange(entries: [entry.json])) }
        let trial: EntryTrial = .init(of: name, json: entry.json, client)
        if self.isDry {
            for problem in try await trial.cuts(isChecked: true) + (new?.settingsWithoutEffect ?? []) + interruptions {
                Output.error("Warning: \(name.text): \(problem)")
            }
            return self.api.showDone("Config entry is valid, and was not written: \(name.text)")
        }
        let cuts: [String] = try await trial.confirmCuts()
        let answer: AgentReply = try await client.demand(
            .PUT, "/v1/config", query: self.cas ? [("cas", "\(self.modifyIndex)")] : [],
            body: Array(entry.json.utf8), failing: "Error writing config entry \(name.text)")
        guard answer.text == "true" else {
            throw CommandFailure("Config entry not updated: \(name.text)")
        }
        self.api.showDone("Config entry written: \(name.text)")
        if name.hasIntentions { await client.warnOfOutdatedProxies(of: name.name) }
        if let warning = answer.headers["x-serai-warning"], !cuts.contains(warning) {
            Output.error("Warning: \(name.text): \(warning)")
        }
        guard let new else {
            return Output.error(
                "Warning: \(name.text): this program can't read the entry, so it is unknown whether all its settings "
                    + "have an effect, and whether this change closes open connections")
        }
        for problem in new.settingsWithoutEffect + interruptions {
            Output.error("Warning: \(name.text): \(problem)")
        }
    }
}

struct ConfigRead: AsyncParsableCommand {
    static let configuration = CommandConfiguration(commandName: "read", abstract: "Shows an entry as JSON")
    @OptionGroup(title: "HTTP API") var api: APIOptions
    @Option(name: .customLong("kind"), help: "The entry's kind, such as service-defaults.") var kind: String?
    @Option(name: .customLong("name"), help: "The entry's name.") var name: String?

    func run() async throws {
        let entry = try EntryName(kind: self.kind, name: self.name)
        let answer = try await self.api.client().demand(
            .GET, entry.path, query: [("pretty", nil)], failing: "Error reading config entry \(entry.text)")
        Output.line(answer.text)
    }
}

struct ConfigList: AsyncParsableCommand {
    static let configuration = CommandConfiguration(commandName: "list", abstract: "Lists the entries of a kind")
    @OptionGroup(title: "HTTP API") var api: APIOptions
    @Option(name: .customLong("kind"), help: "The kind, such as service-defaults.") var kind: String?
    @Option(name: .customLong("filter"), help: "Only what matches this expression.") var filter: String?

    private struct Row: Decodable {
        /// Nil for kinds that have only one entry.
        var Name: String?
    }

    func run() async throws {
        guard let kind, !kind.isEmpty else { throw CommandFailure("Must specify the -kind parameter") }
        let answer = try await self.api.client().demand(
            .GET, "/v1/config/" + PercentEncoding.of(kind),
            query: Listing.query(self.api, self.filter.map { [("filter", $0)] } ?? []),
            failing: "Error listing config entries for kind \"\(kind)\"")
        if self.api.format == .json { return Output.line(answer.text) }
        for row in try answer.decoded([Row].self) { Output.line(row.Name ?? kind) }
    }
}

struct ConfigDelete: AsyncParsableCommand {
    static let configuration = CommandConfiguration(commandName: "delete", abstract: "Deletes an entry")
    @OptionGroup(title: "HTTP API") var api: APIOptions
    @Option(name: .customLong("kind"), help: "The entry's kind.") var kind: String?
    @Option(name: .customLong("name"), help: "The entry's name.") var name: String?
    @Option(name: .customLong("filename"), help: "A file with the kind and the name, instead of the two flags.")
    var filename: String?
    @Flag(name: .customLong("cas"), help: "Delete only if the entry still has -modify-index.") var cas = false
    @Option(name: .customLong("modify-index"), help: "The ModifyIndex that -cas compares with.")
    var modifyIndex: UInt64 = 0

    func run() async throws {
        if self.filename != nil, self.kind != nil || self.name != nil {
            throw CommandFailure("filename can't be used with kind or name")
        }
        let entry =
            try self.filename.map { try EntryName(of: EntryFile.read($0)) }
            ?? EntryName(kind: self.kind, name: self.name)
        let client: APIClient = try self.api.client()
        var interruptions: [String] = await client.interruptions(of: entry, becoming: nil)
        if entry.hasIntentions {
            interruptions += await client.stoppedCallers(by: PlannedChange(deletedEntries: [entry.name]))
        }
        _ = try await EntryTrial(deleting: entry, client).confirmCuts()
        let answer = try await client.demand(
            .DELETE, entry.path, query: self.cas ? [("cas", "\(self.modifyIndex)")] : [],
            failing: "Error deleting config entry \(entry.text)")
        if self.cas, answer.text != "true" {
            throw CommandFailure("Config entry not deleted: \(entry.text)")
        }
        self.api.showDone("Config entry deleted: \(entry.text)")
        if entry.hasIntentions { await client.warnOfOutdatedProxies(of: entry.name) }
        if let warning = answer.headers["x-serai-warning"] { Output.error("Warning: \(entry.text): \(warning)") }
        for problem in interruptions {
            Output.error("Warning: \(entry.text): \(problem)")
        }
    }
}
