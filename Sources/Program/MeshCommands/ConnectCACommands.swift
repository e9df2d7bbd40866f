import APIAnswers
import APIClient
import ArgumentParser
import Files
import FoundationEssentials
import JSON
import Terminal
import Units

struct ConnectCA: AsyncParsableCommand {
    static let configuration = CommandConfiguration(
        commandName: "ca", abstract: "Shows and changes the mesh's certificate authority",
        subcommands: [
            ConnectCADistrust.self, ConnectCAGet.self, ConnectCARoots.self, ConnectCARotate.self, ConnectCASet.self,
        ])
}

struct ConnectCAGet: AsyncParsableCommand {
    static let configuration = CommandConfiguration(
        commandName: "get-config", abstract: "Shows the CA's settings, as JSON for set-config")
    @OptionGroup(title: "HTTP API") var api: APIOptions

    func run() async throws {
        let answer = try await self.api.client().demand(
            .GET, "/v1/connect/ca/configuration", query: [("pretty", nil)], failing: "Error querying CA configuration")
        Output.line(answer.text)
    }
}

struct ConnectCASet: AsyncParsableCommand {
    static let configuration = CommandConfiguration(
        commandName: "set-config",
        abstract: "Changes the CA's settings; other keys, certificates or another Vault mount may rotate the root")
    @OptionGroup(title: "HTTP API") var api: APIOptions
    @Option(
        name: .customLong("config-file"),
        help: .init("JSON as get-config shows it; - for standard input.", valueName: "file"))
    var file: String?
    @Flag(
        name: .customLong("force-without-cross-signing"),
        help: "Use the new root even if the old one can't sign it: services may refuse each other for a while.")
    var withoutCrossSigning = false

    func run() async throws {
        guard let file, !file.isEmpty else { throw CommandFailure("The -config-file flag is required") }
        let bytes: [UInt8]
        do throws(FileFailure) {
            bytes = Array(try UserFiles.text(file).utf8)
        } catch {
            throw CommandFailure("Error reading config file: \(error.text)")
        }
        guard var fields = try? JSONDecoder().decode([String: JSONValue].self, from: Data(bytes)) else {
            throw CommandFailure("Error parsing config file: it is not a JSON object")
        }
        if self.withoutCrossSigning { fields["ForceWithoutCrossSigning"] = .bool(true) }
        let reply: AgentReply = try await self.api.client().demand(
            .PUT, "/v1/connect/ca/configuration", body: try JSONText.body(fields),
            failing: "Error setting CA configuration")
        self.api.showDone("Configuration updated!")
        reply.showWarning()
    }
}

struct ConnectCARoots: AsyncParsableCommand {
    static let configuration = CommandConfiguration(
        commandName: "roots", abstract: "Lists the root certificates that services trust")
    @OptionGroup(title: "HTTP API") var api: APIOptions
    @Flag(name: .customLong("pem"), help: "Show the certificates themselves.") var pem = false

    func run() async throws {
        let path = "/v1/connect/ca/roots"
        let failing = "Error querying CA roots"
        let client = try self.api.client()
        if self.pem {
            let answer = try await client.demand(.GET, path, query: [("pem", "true")], failing: failing)
            return self.api.show(answer.text, orAs: "PEM", answer.text)
        }
        let answer = try await client.demand(.GET, path, query: Listing.query(self.api, []), failing: failing)
        if self.api.format == .json { return Output.line(answer.text) }
        let roots = try answer.decoded(AgentRoots.self)
        Output.line("Trust domain: \(roots.TrustDomain)")
        Output.print(
            table: [["Root", "Active", "Until", "ID"]]
                + roots.Roots.map { [$0.Name, $0.Active ? "yes" : "no", $0.NotAfter, $0.ID] })
    }
}
