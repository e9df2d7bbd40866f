import APIAnswers
import APIClient
import ArgumentParser
import JSON
import MeshPolicy
import Terminal

struct ConnectExpose: AsyncParsableCommand {
    static let configuration = CommandConfiguration(
        commandName: "expose", abstract: "Adds a service to an ingress gateway, and allows the gateway to call it")
    @OptionGroup(title: "HTTP API") var api: APIOptions
    @Option(name: .customLong("ingress-gateway"), help: .init("The gateway's name; required.", valueName: "name"))
    var gateway: String = ""
    @Option(name: .customLong("service"), help: .init("The service that visitors reach; required.", valueName: "name"))
    var service: String = ""
    @Option(name: .customLong("port"), help: .init("The port of the gateway's listener; required.", valueName: "port"))
    var port: Int?
    @Option(name: .customLong("protocol"), help: .init("tcp, http, http2 or grpc.", valueName: "protocol"))
    var spoken: String = "tcp"
    @Option(
        name: .customLong("host"), help: .init("A host name that leads to the service; repeatable.", valueName: "name"))
    var hosts: [String] = []

    /// How often the entry is read again because somebody else has changed it.
    private static let attempts: Int = 10

    func run() async throws {
        let exposed = try ExposedService(
            gateway: self.gateway, service: self.service, port: self.port, spoken: self.spoken, hosts: self.hosts)
        var client: APIClient = try self.api.client()
        // Both writes depend on what was read.
        client.stale = false
        var existing: IntentionRow? = try await self.intention(exposed.gateway, exposed.service, client)
        if existing == nil, let shared = try await self.intention(Intention.anyone, exposed.service, client),
            shared.Action != "allow", shared.Action != "deny"
        {
            existing = shared
        }
        try await self.writeEntry(exposed, client)
        // A plain allow in place of permissions would open every path to visitors.
        if let existing, existing.Action != "deny" {
            self.api.showStep("Intention kept: \(existing.text)")
        } else {
            try await self.allow(exposed, replacing: existing, client)
        }
        self.api.showAllDone()
    }

    private func intention(_ source: String, _ destination: String, _ client: APIClient) async throws -> IntentionRow? {
        let reply: AgentReply = try await client.send(
            .GET, IntentionPath.exact, query: IntentionPath.query([source, destination]))
        if reply.status == 404 { return nil }
        try reply.demandSuccess(failing: "Error reading the intention \(source) => \(destination)")
        return try reply.decoded(IntentionRow.self)
    }

    private func writeEntry(_ exposed: ExposedService, _ client: APIClient) async throws {
        let name = try EntryName(kind: ConfigEntry.Kind.ingressGateway.rawValue, name: exposed.gateway)
        for _ in 0..<Self.attempts {
            let reply: AgentReply = try await client.send(.GET, name.path)
            if reply.status != 404 { try reply.demandSuccess(failing: "Error reading config entry \(name.text)") }
            let stored: ExposedService.Fields = reply.status == 404 ? [:] : try JSONValue.parse(reply.body).fields
            let index: Int64 = stored["ModifyIndex"]?.integer ?? 0
            let answer: AgentReply = try await client.demand(
                .PUT, "/v1/config", query: [("cas", "\(index)")],
                body: JSONValue(try exposed.added(to: stored)).encoded(),
                failing: "Error writing config entry \(name.text)")
            if answer.text == "true" { return self.api.showStep("Config entry written: \(name.text)") }
        }
        throw CommandFailure("Nothing was written: others keep changing \(name.text). Run the command again")
    }

    private func allow(_ exposed: ExposedService, replacing denial: IntentionRow?, _ client: APIClient) async throws {
        let text: String = "\(exposed.gateway) => \(exposed.service)"
        let body: [String: String] = ["Action": "allow", "Description": denial?.Description ?? ""]
        do {
            _ = try await client.demand(
                .PUT, IntentionPath.exact, query: IntentionPath.query([exposed.gateway, exposed.service]),
                body: try JSONText.body(body), failing: "Error writing the intention \(text)")
        } catch {
            throw CommandFailure(
                "\(error)\nThe gateway's entry is written. Run the command again, with a token that may write the intentions of \(exposed.service)."
            )
        }
        if denial != nil { Output.error("Warning: the intention \(text) was a deny, and is now an allow") }
        self.api.showStep("Intention written: \(text) (allow)")
    }
}
