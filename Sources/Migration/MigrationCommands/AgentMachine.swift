import APIClient
import AgentConfig
import ConsulTakeover
import NIOCore
import Sockets
import Terminal

/// The agent that runs on this machine now, with Consul's data directory.
struct AgentMachine {
    let agent: AgentProcess
    var configuration: AgentConfiguration
    var folder: ConsulFolder
    let client: APIClient
    /// The options of `client`.
    private let api: APIOptions

    static let phasePath: String = "/v1/internal/migration/phase"

    var authorityFile: String { "\(self.folder.own)/ca.pem" }
    var httpPorts: [Int] { [self.configuration.ports.http, self.configuration.ports.https].compactMap { $0 } }

    /// With several agents on one machine, the address of the HTTP API says which one is meant.
    init(_ api: APIOptions) throws {
        var api: APIOptions = api
        api.makePathsAbsolute()
        let wanted: String = try api.client(sendsToken: false).base
        var agents: [AgentProcess] = AgentProcess.all
        let place = { (address: String) -> String? in
            (try? Endpoint.base(of: address, secure: false))?.split(separator: "//").last.map(String.init)
        }
        if agents.count > 1 {
            agents.removeAll { (try? $0.configuration())?.apiAddresses.contains { place($0) == place(wanted) } != true }
        }
        guard agents.count == 1 else {
            throw CommandFailure(
                "Error! No agent with the HTTP API \(wanted) runs on this machine. Run this as root, and name its address with -http-addr."
            )
        }
        let configuration: AgentConfiguration
        do { configuration = try agents[0].configuration(asConsul: !agents[0].isSerai) } catch {
            throw unchanged("Serai can't use the agent's configuration: \(error)")
        }
        guard let folder = ConsulFolder(around: configuration.dataDirectory) else {
            throw unchanged("\(configuration.dataDirectory) is not the data directory of a Consul agent")
        }
        api.address =
            configuration.apiAddresses.first { place($0) == place(wanted) } ?? configuration.apiAddresses.first
        self.agent = agents[0]
        self.configuration = configuration
        self.folder = folder
        self.client = try api.client(sendsToken: false)
        self.api = api
    }

    /// Returns when a program that has just started has reached its servers.
    func waitForResponse(of program: String, isSerai: Bool, isRunning: () -> Bool) async throws {
        var client: APIClient = self.client
        if isSerai, self.client.base.hasPrefix("https:"), self.configuration.https?.identity == nil,
            !self.configuration.usesMeshCA
        {
            var api: APIOptions = self.api
            api.caFile = self.authorityFile
            client = try api.client(sendsToken: false)
        }
        var last: String = ""
        // The time that the supervisor has needed says nothing about the agent.
        let started: ContinuousClock.Instant = .now
        var seenRunning: ContinuousClock.Instant = started
        while started.duration(to: .now) < .seconds(isSerai ? 15 : 30) {
            // This may start a process, which takes time from the agent.
            if seenRunning.duration(to: .now) > .milliseconds(250) {
                guard isRunning() else { break }
                seenRunning = .now
            }
            do {
                let path: String = isSerai ? Self.phasePath : "/v1/status/leader"
                let reply: AgentReply = try await client.respond(
                    .GET, path, query: [], body: nil, timeout: .seconds(2))
                if reply.status == 200, reply.text.contains(":") { return }
                last = "\(reply.status) \(reply.text.prefix(200))"
            } catch {
                last = "\(error)".split(separator: "\n").first.map(String.init) ?? ""
            }
            try await Task.sleep(for: .milliseconds(10))
        }
        throw CommandFailure(
            "Error! \(program) \(isRunning() ? "does not respond: \(Output.harmless(last))" : "has ended").")
    }
}

/// The error of a check that has stopped nothing.
func unchanged(_ why: String) -> CommandFailure {
    CommandFailure("Error! The agent goes on as before, because \(why).")
}
