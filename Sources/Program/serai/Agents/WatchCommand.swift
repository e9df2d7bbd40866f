import APIClient
import Agent
import AgentConfig
import ArgumentParser
import Glibc
import HTTPAPI
import JSON
import NIOCore
import Terminal
import Units

struct WatchCommand: AsyncParsableCommand {
    static let configuration = CommandConfiguration(
        commandName: "watch", abstract: "Runs a command for each change, or prints the current state",
        usage: "\(Invocation.programName) watch [flags] -type TYPE [COMMAND…]",
        discussion: """
            TYPE is key, keyprefix, services, nodes, service, checks, event, connect_roots, connect_leaf or \
            agent_service. Without a COMMAND, the current state is printed as JSON. With a COMMAND, it is run for the \
            current state and after each change. It gets the state as JSON on standard input, and the index in the \
            environment variable CONSUL_INDEX. For type event, it gets each new event once.
            """)

    @OptionGroup(title: "HTTP API") var api: APIOptions
    @Option(name: .customLong("type"), help: .init("What to watch.", valueName: "type")) var type = ""
    @Option(name: .customLong("key"), help: .init("For type key: the key.", valueName: "key")) var key = ""
    @Option(name: .customLong("prefix"), help: .init("For type keyprefix: the prefix.", valueName: "prefix"))
    var prefix = ""
    @Option(name: .customLong("service"), help: .init("For types service, checks and connect_leaf.", valueName: "name"))
    var service = ""
    @Option(name: .customLong("service-id"), help: .init("For type agent_service.", valueName: "id")) var serviceID = ""
    @Option(name: .customLong("tag"), help: .init("For types service and checks; repeatable.", valueName: "tag"))
    var tags: [String] = []
    @Flag(name: .customLong("passingonly"), help: "For type service: only healthy instances.") var passingOnly = false
    @Option(name: .customLong("state"), help: .init("For type checks; any by default.", valueName: "status"))
    var state = ""
    @Option(name: .customLong("name"), help: .init("For type event.", valueName: "name")) var name = ""
    @Option(name: .customLong("filter"), help: .init("Only what matches this expression.", valueName: "expression"))
    var filter = ""
    @Flag(
        name: .customLong("shell"), inversion: .prefixedNo,
        help: "Run the command with $SHELL -c (the default). With -shell=false, run it directly.")
    var shell = true
    @Argument(help: "The command.") var command: [String] = []

    func run() async throws {
        let definition = try self.definition()
        if definition.kind.isLocal { try await self.api.demandOwnDatacenter() }
        let client = try self.api.client()
        let outcome = Outcome()
        let prints = self.command.isEmpty
        let script = WatchScript(self.shell ? TerminalChild.shell(self.command) : self.command, inheritsOutput: true)
        var loop = WatchLoop(
            definition,
            ask: { target in
                // The agent answers a blocking query after five minutes plus a small random delay at most.
                let answer = try await client.send(.GET, target, timeout: .minutes(12))
                if answer.status == 200 { await outcome.sawAnswer() }
                return answer
            },
            handle: { index, json in
                await outcome.sawAnswer()
                if prints {
                    Output.bytes(Self.readable(json))
                    return false
                }
                do {
                    let result = try await script.run(index: index, json: json)
                    // The handler ended because this command was cancelled.
                    if Task.isCancelled { return false }
                    guard let failure = result.failure else { return true }
                    await outcome.fail("Error executing handler: \(failure)")
                    return false
                } catch {
                    await outcome.fail("Error executing handler: \(error)")
                    return false
                }
            },
            complain: { reason, retry in
                // The first request already failed. A person has more use for the error than for retries.
                guard await outcome.hasAnswer else {
                    await outcome.fail(reason)
                    return false
                }
                Output.error(
                    "Error watching (\(definition.title)): \(reason); tries again in \(GoDuration.format(retry))")
                return true
            })
        loop.takesOldEvents = prints
        let running = Task { [loop] in await loop.run() }
        let signals = Signals { _ in running.cancel() }
        await running.value
        withExtendedLifetime(signals) {}
        if let failure = await outcome.failure { throw CommandFailure(failure) }
    }

    private actor Outcome {
        private(set) var hasAnswer = false
        private(set) var failure: String?
        func sawAnswer() { self.hasAnswer = true }
        func fail(_ text: String) { self.failure = text }
    }

    private func definition() throws -> WatchDefinition {
        if self.type.isEmpty { throw CommandFailure("Watch type must be specified") }
        guard let kind = WatchDefinition.Kind(rawValue: self.type) else {
            throw CommandFailure("Unsupported watch type: \(self.type); \(WatchDefinition.Kind.offered) are offered")
        }
        var definition = WatchDefinition()
        definition.kind = kind
        definition.key = self.key
        definition.prefix = self.prefix
        definition.service = self.service
        definition.serviceID = self.serviceID
        definition.tags = self.tags
        definition.passingOnly = self.passingOnly
        definition.state = self.state
        definition.name = self.name
        definition.filter = self.filter
        if let complaint = definition.complaint { throw CommandFailure(complaint) }
        if let name = definition.unusedParameters.first {
            let flag: String = name == "service_id" ? "service-id" : name
            throw CommandFailure("Error! -type \(self.type) can't use -\(flag): remove it, or choose another type")
        }
        return definition
    }

    private static func readable(_ json: [UInt8]) -> [UInt8] {
        var writer = JSONWriter(pretty: true)
        writer.raw(json: json)
        return Array(writer.finish().readableBytesView)
    }
}
