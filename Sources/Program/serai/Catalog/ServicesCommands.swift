import APIAnswers
import APIClient
import AgentConfig
import ArgumentParser
import Files
import HCL
import Terminal
import Units

struct ServicesCommand: AsyncParsableCommand {
    static let configuration = CommandConfiguration(
        commandName: "services", abstract: "Registers, deregisters and exports services",
        subcommands: [
            ServicesDeregister.self, ServicesExport.self, ServicesExported.self, ServicesImported.self,
            ServicesRegister.self,
        ])
}

/// Reads service definitions from files and converts them to the API's form.
public enum ServiceFile {
    /// Reads one file, or every file in a folder. A file contains `{"service": {…}}` or `{"services": [{…}]}` in JSON
    /// or HCL. Keys may be in snake_case or in the API's spelling.
    public static func definitions(_ path: String, withChecks: Bool = true) throws -> [HCLValue] {
        var found = FileServices()
        for file in Folder.exists(path) ? try self.files(in: path) : [path] {
            try self.add(self.read(file), file: file, to: &found)
        }
        return try self.definitions(of: found, in: path, withChecks: withChecks)
    }

    public static func definitions(_ bytes: [UInt8], file: String) throws -> [HCLValue] {
        var found = FileServices()
        try self.add(bytes, file: file, to: &found)
        return try self.definitions(of: found, in: file, withChecks: true)
    }

    private static func definitions(of found: FileServices, in path: String, withChecks: Bool) throws -> [HCLValue] {
        if found.count == 0 { throw CommandFailure("Error reading \(path): no service in it") }
        do { return withChecks ? try found.withChecks() : found.asWritten } catch {
            throw CommandFailure("Error reading \(error)")
        }
    }

    private static func files(in folder: String) throws -> [String] {
        let all: [String]
        do throws(FileFailure) {
            all = try Folder.files(in: folder)
        } catch {
            throw CommandFailure("Error: config: ReadDir failed on \(folder). \(error.text)")
        }
        let isRead: (String) -> Bool = { $0.hasSuffix(".json") || $0.hasSuffix(".hcl") }
        for file in all where !isRead(file) {
            Output.error("skipping file \(file), extension must be .hcl or .json")
        }
        return all.filter(isRead)
    }

    private static func read(_ path: String) throws -> [UInt8] {
        do throws(FileFailure) {
            return try UserFiles.document(path)
        } catch {
            throw CommandFailure("Error: config: Open failed on \(Secret.shown(path: path)). \(error.text)")
        }
    }

    /// The file may have only other agent settings.
    private static func add(_ bytes: [UInt8], file: String, to found: inout FileServices) throws {
        let document: HCLValue
        do throws(HCLError) {
            document = try HCLDocument.parse(bytes, syntax: file.hasSuffix(".json") ? .json : .hcl, file: file)
        } catch {
            throw CommandFailure("Error reading \(error)")
        }
        do throws(AgentConfigurationError) {
            try found.add(document, file: file)
        } catch {
            throw CommandFailure("Error reading \(error)")
        }
    }
}

struct ServicesRegister: AsyncParsableCommand {
    static let configuration = CommandConfiguration(
        commandName: "register", abstract: "Registers services from files or flags")
    @OptionGroup(title: "HTTP API") var api: APIOptions
    @Option(name: .customLong("name"), help: "The service's name.") var name: String?
    @Option(name: .customLong("id"), help: "The instance's id; the name by default.") var id: String?
    @Option(name: .customLong("address"), help: "The instance's address; the node's by default.") var address: String?
    @Option(name: .customLong("port"), help: "The instance's port.", transform: GoNumber.signed) var port: Int?
    @Option(name: .customLong("socket"), help: "Path of the instance's Unix socket, instead of -address and -port.")
    var socket: String?
    @Option(name: .customLong("tag"), help: "A tag; repeatable.") var tags: [String] = []
    @Option(name: .customLong("meta"), help: "key=value; repeatable.") var meta: [String] = []
    @Option(name: .customLong("kind"), help: "The service's kind.") var kind: String?
    @Option(name: .customLong("tagged-address"), help: "tag=address or tag=address:port; repeatable.")
    var taggedAddresses: [String] = []
    @Argument(help: "Files of JSON or HCL, or directories of them; - is standard input.") var files: [String] = []

    func run() async throws {
        var definitions: [HCLValue] = []
        for file in self.files { definitions += try ServiceFile.definitions(file) }
        if let flags = try self.fromFlags() {
            if !definitions.isEmpty {
                throw CommandFailure("Service registration requires arguments or -id, not both.")
            }
            definitions = [flags]
        }
        if definitions.isEmpty { throw CommandFailure("Service registration requires at least one argument or flags.") }
        try await self.api.demandOwnDatacenter()
        let client = try self.api.client()
        for definition in definitions {
            let name = definition.text(ofField: "name") ?? ""
            try await client.demand(
                .PUT, "/v1/agent/service/register", body: Array(definition.json.utf8),
                failing: "Error registering service \"\(name)\""
            ).showWarning()
            if let address = definition.text(ofField: "address"), Self.hasPort(address) {
                Output.error("Warning: the address \(address) contains a port. Clients take all of it for a host name")
            }
            self.api.showStep("Registered service: \(name)")
        }
        self.api.showAllDone()
    }

    /// True for `host:80` and `[::1]:80`, but not for `::1`.
    private static func hasPort(_ address: String) -> Bool {
        guard let colon = address.lastIndex(of: ":"), UInt16(address[address.index(after: colon)...]) != nil else {
            return false
        }
        return address.firstIndex(of: ":") == colon || address[..<colon].last == "]"
    }

    private func fromFlags() throws -> HCLValue? {
        guard let name, !name.isEmpty else {
            let given = [
                ("-id", self.id != nil), ("-address", self.address != nil), ("-port", self.port != nil),
                ("-socket", self.socket != nil), ("-kind", self.kind != nil), ("-tag", !self.tags.isEmpty),
                ("-meta", !self.meta.isEmpty), ("-tagged-address", !self.taggedAddresses.isEmpty),
            ].filter(\.1).map(\.0)
            if given.isEmpty { return nil }
            if self.files.isEmpty {
                throw CommandFailure("Service registration requires at least one argument or flags: -name is missing.")
            }
            for flag in given { Output.error("\(flag) has no effect on services from files") }
            return nil
        }
        var fields = [HCLField("Name", HCLValue(.text(name)))]
        for (key, text) in [
            ("ID", self.id), ("Address", self.address), ("Kind", self.kind), ("SocketPath", self.socket),
        ] {
            if let text { fields.append(HCLField(key, HCLValue(.text(text)))) }
        }
        if let port { fields.append(HCLField("Port", HCLValue(.integer(Int64(port))))) }
        if !self.tags.isEmpty {
            fields.append(HCLField("Tags", HCLValue(.list(self.tags.map { HCLValue(.text($0)) }))))
        }
        if !self.meta.isEmpty {
            let pairs = try self.meta.map { try Listing.pair($0, flag: "meta") }
            fields.append(HCLField("Meta", HCLValue(.object(pairs.map { HCLField($0.0, HCLValue(.text($0.1))) }))))
        }
        if !self.taggedAddresses.isEmpty {
            let pairs = try self.taggedAddresses.map { text in
                let (tag, address) = try Listing.pair(text, flag: "tagged-address")
                return HCLField(tag, try self.place(address))
            }
            fields.append(HCLField("TaggedAddresses", HCLValue(.object(pairs))))
        }
        return HCLValue(.object(fields))
    }

    /// Parses `address`, `address:port` or `[address]:port`. Without a port, the service's own port is used.
    private func place(_ text: String) throws -> HCLValue {
        var address = Substring(text)
        var port = Int64(self.port ?? 0)
        if let colon = text.lastIndex(of: ":"), text.hasPrefix("[") == (text[..<colon].last == "]"),
            text.hasPrefix("[") || text.firstIndex(of: ":") == colon
        {
            guard let number = UInt16(text[text.index(after: colon)...]) else {
                throw CommandFailure("invalid value \"\(text)\" for flag -tagged-address: no port after the colon")
            }
            address = text[..<colon]
            port = Int64(number)
        }
        if address.hasPrefix("["), address.hasSuffix("]") { address = address.dropFirst().dropLast() }
        return HCLValue(
            .object([
                HCLField("Address", HCLValue(.text(String(address)))), HCLField("Port", HCLValue(.integer(port))),
            ]))
    }
}

struct ServicesDeregister: AsyncParsableCommand {
    static let configuration = CommandConfiguration(
        commandName: "deregister", abstract: "Deregisters services by files or -id")
    @OptionGroup(title: "HTTP API") var api: APIOptions
    @Option(name: .customLong("id"), help: "The instance's id.") var id: String?
    @Option(name: .customLong("node"), help: "Removes the instance for good from this node, through any agent.")
    var node: String?
    @Argument(help: "Files of JSON or HCL, or directories of them; - is standard input.") var files: [String] = []

    func run() async throws {
        var ids = self.id.map { [$0] } ?? []
        if !ids.isEmpty, !self.files.isEmpty {
            throw CommandFailure("Service deregistration requires arguments or -id, not both.")
        }
        for file in self.files {
            for definition in try ServiceFile.definitions(file, withChecks: false) {
                guard let id = definition.text(ofField: "id") ?? definition.text(ofField: "name") else {
                    throw CommandFailure("Error reading \(file): a service has neither id nor name")
                }
                ids.append(id)
            }
        }
        if ids.isEmpty { throw CommandFailure("Service deregistration requires at least one argument or -id.") }
        if self.node == nil { try await self.api.demandOwnDatacenter() }
        let client = try self.api.client()
        for id in ids {
            if let node {
                try await self.remove(id, from: node, client)
                continue
            }
            _ = try await client.demand(
                .PUT, "/v1/agent/service/deregister/" + PercentEncoding.of(id),
                failing: "Error deregistering service \"\(id)\"")
            self.api.showStep("Deregistered service: \(id)")
        }
        self.api.showAllDone()
    }

    private func remove(_ id: String, from node: String, _ client: APIClient) async throws {
        let body = HCLValue(
            .object([HCLField("Node", HCLValue(.text(node))), HCLField("ServiceID", HCLValue(.text(id)))]))
        let answer: RemovalAnswer = try await client.demand(
            .PUT, "/v1/catalog/remove", body: Array(body.json.utf8), failing: "Error deregistering service \"\(id)\""
        ).decoded(RemovalAnswer.self)
        self.api.showStep("Deregistered service: \(id)")
        if answer.Pending {
            Output.error(
                "The agent of \(node) has failed. It deregisters \(id) when it returns, unless one of its files defines it."
            )
        }
    }
}
