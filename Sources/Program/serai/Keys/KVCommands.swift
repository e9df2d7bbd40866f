import APIAnswers
import APIClient
import ArgumentParser
import Files
import FoundationEssentials
import Terminal
import Undo
import Units

struct KVCommand: AsyncParsableCommand {
    static let configuration = CommandConfiguration(
        commandName: "kv", abstract: "Reads and writes the KV store",
        subcommands: [KVDelete.self, KVExport.self, KVGet.self, KVHistory.self, KVImport.self, KVPut.self])
}

enum KVPath {
    /// Drops one leading slash, as Consul's command does: `/a` means the key `a`. To access the key `/a`, write `//a`.
    static func of(_ key: String) -> String { "/v1/kv/" + PercentEncoding.of(self.name(of: key), keeping: "/") }

    /// Works on bytes, because a combining mark would make one character with the slash.
    static func name(of key: String) -> String { String(decoding: key.utf8.trimmingPrefix("/".utf8), as: UTF8.self) }

    /// The parameter that keeps the name `//a` from leading to the key `a`.
    static func exactness(of key: String) -> [(String, String?)] {
        key.utf8.starts(with: "//".utf8) ? [("exact", nil)] : []
    }

    static func one(_ arguments: [String], what: String, emptyAllowed: Bool) throws -> String {
        if arguments.count > 1 {
            throw CommandFailure("Too many arguments (expected 1, got \(arguments.count))")
        }
        guard let key = arguments.first else {
            if emptyAllowed { return "" }
            throw CommandFailure("Error! Missing \(what) argument")
        }
        return key
    }

    /// The argument is `@file`, `-` for standard input, or the text itself.
    /// - Parameter isText: false for a raw value, which keeps every byte.
    static func data(_ argument: String, isText: Bool, atMost most: Int = UserFiles.bytesMax) throws -> [UInt8] {
        guard argument == "-" || argument.hasPrefix("@") else { return Array(argument.utf8) }
        let path = argument == "-" ? argument : String(argument.dropFirst())
        do throws(FileFailure) {
            if isText { return Array(try UserFiles.text(path, atMost: most).utf8) }
            return argument == "-" ? try UserFiles.standardInput() : try UserFiles.read(path)
        } catch {
            throw CommandFailure("Error! Failed to read file: \(error.text)")
        }
    }
}

struct KVGet: AsyncParsableCommand {
    static let configuration = CommandConfiguration(
        commandName: "get", abstract: "Shows a key's value, or the keys under a prefix")

    @OptionGroup(title: "HTTP API") var api: APIOptions
    @Flag(name: .customLong("base64"), help: "Show values in base64.") var base64 = false
    @Flag(name: .customLong("detailed"), help: "Show indexes, flags and the lock too.") var detailed = false
    @Flag(name: .customLong("keys"), help: "List the keys under the prefix.") var keys = false
    @Flag(name: .customLong("recurse"), help: "Show all keys under the prefix.") var recurse = false
    @Flag(name: .customLong("raw"), help: "Print only the value, without a newline at the end.") var raw = false
    @Option(
        name: .customLong("separator"), help: "List keys only up to this separator; / by default, none with -recurse.")
    var separator: String?
    @Argument(help: .init("Key or prefix.", valueName: "key")) var arguments: [String] = []

    func run() async throws {
        let key = try KVPath.one(self.arguments, what: "KEY", emptyAllowed: self.keys || self.recurse)
        if key.isEmpty, !self.keys, !self.recurse { throw CommandFailure("Error! Missing KEY argument") }
        let client = try self.api.client()
        var query: [(String, String?)] = KVPath.exactness(of: key)
        let needsOnlyNames: Bool = self.keys && !(self.recurse && self.detailed && self.api.format != .json)
        if needsOnlyNames {
            let separator: String = self.separator ?? (self.recurse ? "" : "/")
            query += [("keys", nil), ("separator", separator)]
        } else if self.recurse {
            query += [("recurse", nil)]
        }
        if self.api.format == .json { query.append(("pretty", nil)) }
        let answer = try await client.send(.GET, KVPath.of(key), query: query)
        switch answer.status {
        case 200: break
        case 404 where self.keys || self.recurse:
            if self.api.format == .json { Output.line("[]") }
            return
        case 404:
            throw CommandFailure("Error! No key exists at: \(key)")
        default:
            try answer.demandSuccess(failing: "Error querying agent")
        }
        if self.api.format == .json { return Output.line(answer.text) }
        if needsOnlyNames { return try answer.decoded([String].self).map(Output.name).forEach(Output.line) }
        let entries = try answer.decoded([KVRow].self)
        if self.recurse { self.showAll(entries) } else if let entry = entries.first { self.show(entry) }
    }

    private func shown(_ entry: KVRow) -> [UInt8] {
        self.base64 ? Array((entry.Value ?? "").utf8) : entry.bytes
    }

    private func show(_ entry: KVRow) {
        if self.detailed { return Output.line(self.details(entry)) }
        Output.bytes(self.shown(entry) + (self.raw ? [] : [UInt8(ascii: "\n")]))
    }

    private func showAll(_ entries: [KVRow]) {
        if self.detailed { return Output.line(entries.map(self.details).joined(separator: "\n\n")) }
        for entry in entries {
            Output.bytes(
                Array(Output.name(entry.Key).utf8) + [UInt8(ascii: ":")] + self.shown(entry) + [UInt8(ascii: "\n")])
        }
    }

    private func details(_ entry: KVRow) -> String {
        var rows: [[String]] = [
            ["CreateIndex", "    \(entry.CreateIndex)"], ["Flags", "    \(entry.Flags)"], ["Key", "    \(entry.Key)"],
            ["LockIndex", "    \(entry.LockIndex)"], ["ModifyIndex", "    \(entry.ModifyIndex)"],
            ["Session", "    \(entry.Session ?? "-")"],
        ]
        if !self.keys { rows.append(["Value", "    \(String(decoding: self.shown(entry), as: UTF8.self))"]) }
        return Output.table(rows)
    }
}

struct KVPut: AsyncParsableCommand {
    static let configuration = CommandConfiguration(commandName: "put", abstract: "Writes a key")

    @OptionGroup(title: "HTTP API") var api: APIOptions
    @Flag(name: .customLong("acquire"), help: "Lock the key for -session.") var acquire = false
    @Flag(name: .customLong("release"), help: "Release the lock of -session.") var release = false
    @Flag(name: .customLong("base64"), help: "The data is encoded in base64.") var base64 = false
    @Flag(name: .customLong("cas"), help: "Write only if the key still has -modify-index (0: does not exist).")
    var cas = false
    @Option(
        name: .customLong("modify-index"), help: "The ModifyIndex that -cas compares with.",
        transform: GoNumber.unsigned)
    var modifyIndex: UInt64?
    @Option(name: .customLong("flags"), help: "Number to store with the key.", transform: GoNumber.unsigned)
    var flags: UInt64 = 0
    @Option(name: .customLong("session"), help: "Session for -acquire and -release.") var session: String?
    @Argument(help: .init("The key, and its data: text, @file, or - for standard input.", valueName: "key and data"))
    var arguments: [String] = []

    func run() async throws {
        guard let key = self.arguments.first else { throw CommandFailure("Error! Missing KEY argument") }
        if self.arguments.count > 2 {
            throw CommandFailure("Error! Too many arguments (expected 1 or 2, got \(self.arguments.count))")
        }
        if key.utf8.starts(with: "/".utf8), KVPath.exactness(of: key).isEmpty {
            throw CommandFailure(
                "Error! Failed writing data: Invalid key. Key must not begin with a '/': \(key) (//key writes /key)")
        }
        if self.acquire || self.release, self.session == nil {
            throw CommandFailure("Error! Missing -session (required with -acquire and -release)")
        }
        if self.acquire, self.release { throw CommandFailure("Error! Cannot specify both -acquire and -release") }
        if self.cas, self.modifyIndex == nil { throw CommandFailure("Must specify -modify-index with -cas!") }
        var query: [(String, String?)] = KVPath.exactness(of: key)
        if self.flags != 0 { query.append(("flags", "\(self.flags)")) }
        if self.cas, let index = self.modifyIndex { query.append(("cas", "\(index)")) }
        if self.acquire { query.append(("acquire", self.session)) }
        if self.release { query.append(("release", self.session)) }
        let answer = try await self.api.client().demand(
            .PUT, KVPath.of(key), query: query, body: try self.body(), failing: "Error! Failed writing data")
        if answer.text == "true" { return self.api.showDone(self.success(key)) }
        if self.cas { throw CommandFailure("Error! Did not write to \(key): CAS failed") }
        if self.acquire { throw CommandFailure("Error! Lock is already held on: \(key)") }
        throw CommandFailure("Error! Did not release lock")
    }

    private func body() throws -> [UInt8] {
        let data = self.arguments.count == 2 ? try KVPath.data(self.arguments[1], isText: self.base64) : []
        guard self.base64 else { return data }
        guard let decoded = try? Base64.decode(String(decoding: data, as: UTF8.self)) else {
            throw CommandFailure("Error! Cannot base 64 decode data")
        }
        return decoded
    }

    private func success(_ key: String) -> String {
        if self.acquire { return "Success! Lock acquired on: \(key)" }
        if self.release { return "Success! Lock released on: \(key)" }
        return "Success! Data written to: \(key)"
    }
}

struct KVDelete: AsyncParsableCommand {
    static let configuration = CommandConfiguration(
        commandName: "delete", abstract: "Deletes a key, or all under a prefix")

    @OptionGroup(title: "HTTP API") var api: APIOptions
    @Flag(name: .customLong("recurse"), help: "Delete all keys with this prefix.") var recurse = false
    @Flag(name: .customLong("cas"), help: "Delete only if the key still has -modify-index.") var cas = false
    @Option(
        name: .customLong("modify-index"), help: "The ModifyIndex that -cas compares with.",
        transform: GoNumber.unsigned)
    var modifyIndex: UInt64?
    @Argument(help: .init("Key or prefix.", valueName: "key")) var arguments: [String] = []

    func run() async throws {
        let key = try KVPath.one(self.arguments, what: "KEY", emptyAllowed: self.recurse)
        if key.isEmpty, !self.recurse { throw CommandFailure("Error! Missing KEY argument") }
        if self.cas, self.recurse { throw CommandFailure("Cannot specify both -cas and -recurse!") }
        if self.cas, self.modifyIndex == nil { throw CommandFailure("Must specify -modify-index with -cas!") }
        var query: [(String, String?)] = KVPath.exactness(of: key)
        if self.recurse { query.append(("recurse", nil)) }
        if self.cas, let index = self.modifyIndex { query.append(("cas", "\(index)")) }
        // An empty variable in a script deletes everything.
        var count: Int?
        let isAll: Bool = key.isEmpty || key == "/"
        let isWatched: Bool = Output.isTerminal && self.api.format != .json
        if self.recurse, isAll || isWatched { count = await self.countKeys(below: key) }
        let answer = try await self.api.client().demand(
            .DELETE, KVPath.of(key), query: query, failing: "Error! Did not delete key \(key)")
        guard answer.text == "true" else {
            throw CommandFailure("Error! Did not delete key \(key): CAS failed")
        }
        self.api.showDone(self.recurse ? "Success! Deleted keys with prefix: \(key)" : "Success! Deleted key: \(key)")
        guard let count else { return }
        if isAll { Output.error("The prefix is empty, so all keys were deleted: \(count)") }
        guard isWatched else { return }
        let gone: String =
            count == 0 ? "No key had this prefix." : count == 1 ? "1 key is gone." : "\(count) keys are gone."
        let index: String? = count == 0 ? nil : answer.headers["x-serai-index"]
        Output.error(gone + (await self.wayBack(from: index) ?? ""))
    }

    /// Nil if the server does not tell.
    private func wayBack(from index: String?) async -> String? {
        guard let index, UInt64(index) != nil else { return nil }
        let prefix: String = KVPath.name(of: self.arguments.first ?? "")
        let query: [(String, String?)] = [("of", "key:\(prefix)*"), ("modify-index", index), ("limit", "1")]
        guard let reply = try? await self.api.client().send(.GET, HistoryOptions.path, query: query),
            reply.status == 200,
            let history = try? reply.decoded(RecordHistory.self)
        else { return nil }
        guard let change = history.Changes.first else {
            return history.Missing.map { " Only a backup can bring them back: \(Output.harmless($0.Reason))." }
        }
        let place: String = self.api.datacenter.map { " -datacenter=\($0)" } ?? ""
        return " To undo that: \(Invocation.programName) undo\(place) \(change.Index)"
    }

    /// Nil if the list fails. That does not prevent the deletion.
    private func countKeys(below prefix: String) async -> Int? {
        let query: [(String, String?)] = [("keys", nil)] + KVPath.exactness(of: prefix)
        guard let answer = try? await self.api.client().send(.GET, KVPath.of(prefix), query: query)
        else { return nil }
        guard answer.status == 200 else { return answer.status == 404 ? 0 : nil }
        return (try? answer.decoded([String].self))?.count
    }
}

struct KVExport: AsyncParsableCommand {
    static let configuration = CommandConfiguration(
        commandName: "export", abstract: "Exports the keys under a prefix as JSON")

    @OptionGroup(title: "HTTP API") var api: APIOptions
    @Argument(help: .init("Prefix; everything by default.", valueName: "prefix")) var arguments: [String] = []

    func run() async throws {
        let prefix = try KVPath.one(self.arguments, what: "KEY", emptyAllowed: true)
        let query: [(String, String?)] = [("recurse", nil)] + KVPath.exactness(of: prefix)
        let answer = try await self.api.listingClient().send(.GET, KVPath.of(prefix), query: query)
        if answer.status == 404 { return Output.line("[]") }
        try answer.demandSuccess(failing: "Error querying agent")
        let items = try answer.decoded([KVRow].self).map { entry in
            "\t{\n\t\t\"key\": \(try JSONText.line(entry.Key)),\n\t\t\"flags\": \(entry.Flags),\n"
                + "\t\t\"value\": \"\(entry.Value ?? "")\"\n\t}"
        }
        Output.line(items.isEmpty ? "[]" : "[\n" + items.joined(separator: ",\n") + "\n]")
    }
}

struct KVImport: AsyncParsableCommand {
    static let configuration = CommandConfiguration(
        commandName: "import", abstract: "Imports keys from the output of kv export")

    @OptionGroup(title: "HTTP API") var api: APIOptions
    @Option(name: .customLong("prefix"), help: "Put this before every key.") var prefix = ""
    @Argument(help: .init("JSON, @file, or - for standard input.", valueName: "data")) var arguments: [String] = []

    func run() async throws {
        let argument = try KVPath.one(self.arguments, what: "DATA", emptyAllowed: false)
        // The export of the largest state that a backup holds has about 1.4 GiB.
        let items: [ExportedKey] = try ExportedKey.all(in: try KVPath.data(argument, isText: true, atMost: 2 << 30))
        let client = try self.api.client()
        for item in items {
            let joined: String = self.prefix + (self.prefix.hasSuffix("/") ? "" : "/") + item.key
            let key: String = self.prefix.isEmpty ? item.key : KVPath.name(of: joined)
            try await Self.waitingForRoom {
                try await client.send(
                    .PUT, KVPath.of("/" + key),
                    query: [("flags", "\(item.flags)"), ("exact", nil)], body: item.value)
            }.demandSuccess(failing: "Error! Failed writing data for key \(key)")
            self.api.showStep("Imported: \(key)")
        }
        self.api.showAllDone()
    }

    /// Repeats a request for up to a minute while a limit refuses it. Otherwise no large import could pass a rate limit.
    private static func waitingForRoom(_ send: () async throws -> AgentReply) async throws -> AgentReply {
        var reply: AgentReply = try await send()
        for _ in 0..<60 where [429, 503].contains(reply.status) && reply.headers["retry-after"] != nil {
            try await Task.sleep(for: .seconds(1))
            reply = try await send()
        }
        return reply
    }
}
