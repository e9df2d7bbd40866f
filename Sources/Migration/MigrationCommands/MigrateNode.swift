import APIClient
import APIModel
import Agent
import AgentConfig
import ArgumentParser
import Certificates
import ClusterAPI
import ConsulGossip
import ConsulTakeover
import Files
import FoundationEssentials
import Glibc
import JSON
import LocalAgent
import Logging
import Migration
import NIOCore
import NIOPosix
import Processes
import Sockets
import Storage
import Terminal
import Units

struct MigrateNode: AsyncParsableCommand {
    static let configuration: CommandConfiguration = CommandConfiguration(
        commandName: "node", abstract: "Puts Serai in the place of this machine's Consul agent, or back",
        discussion: """
            Run it as root. Serai gets the arguments, the configuration and the user of Consul's agent, and its services, checks \
            and sessions go on. The command tries everything before it stops Consul, and starts Consul again if Serai does not \
            answer. Without -retry-join and -join-token-file, it takes both from /etc/serai.d.
            """)
    @Flag(name: .customLong("back"), help: "Put Consul's agent in the place of Serai's again.") var goesBack: Bool =
        false
    @Option(
        name: .customLong("retry-join"),
        help: .init("A server of Serai. Repeat it for each server.", valueName: "address"))
    var servers: [String] = []
    @Option(
        name: .customLong("join-token-file"),
        help: .init("File with a join token for client agents.", valueName: "file"))
    var tokenFile: String?
    @Flag(
        name: .customLong("force"),
        help:
            "Move although the HTTP port must close for a moment. Go back although the servers of Serai or Consul don't answer, or Consul's folder is read-only."
    )
    var isForced: Bool = false
    @Flag(
        name: .customLong("accept-tls-change"),
        help: "Move although a port loses its TLS, or gets a certificate of another CA.")
    var acceptsTLSChange: Bool = false
    @Option(
        name: .customLong("registrations"),
        help: .init("Whose services and checks count if Consul was started on a moved machine.", valueName: "side"))
    var keptSide: Side?
    @OptionGroup(title: "HTTP API") var api: APIOptions

    enum Side: String, CaseIterable, ExpressibleByArgument { case serai, consul }

    private static let ownSettings: String = "/etc/serai.d"
    private static let phasePath: String = "/v1/internal/migration/phase"

    /// The agent that runs now.
    private struct Machine {
        let agent: AgentProcess
        var configuration: AgentConfiguration
        let folder: ConsulFolder
        let client: APIClient
        /// The options of `client`.
        let api: APIOptions

        var authorityFile: String { "\(self.folder.own)/ca.pem" }
        var httpPorts: [Int] { [self.configuration.ports.http, self.configuration.ports.https].compactMap { $0 } }
    }

    func run() async throws {
        // Relative paths must be read before the folder changes.
        let join: (servers: [String], token: String)? = self.goesBack ? nil : try self.join()
        var api: APIOptions = self.api
        api.makePathsAbsolute()
        var machine: Machine = try self.machine(api)
        let name: String = machine.configuration.nodeName
        guard machine.agent.isSerai == self.goesBack else {
            return try self.say("\(name) runs \(self.goesBack ? "Consul" : "Serai") already.", name, away: 0)
        }
        // A closed terminal must not leave the machine without an agent.
        for number in [SIGHUP, SIGPIPE] { signal(number, SIG_IGN) }
        if let join { try await self.prepare(&machine, join) }
        guard try await !self.isFinished(machine) else {
            throw CommandFailure("Error! \(name) can't go back: the migration is finished or being finished.")
        }
        guard let move = try await machine.agent.asOwner({ try machine.folder.move() }) else {
            throw CommandFailure(
                "Error! \(name) can't go back: it has not moved with migrate node, or the migration is finished.")
        }
        if self.goesBack, !self.isForced,
            let folder = try await machine.agent.asOwner({ machine.folder.readOnlyFolder })
        {
            throw Self.unchanged(
                "\(folder) can't be written, so Consul would lack the new registrations. Mend that, or add -force")
        }
        guard try await machine.agent.canRun(move.program) else {
            throw CommandFailure("Error! Consul's program \(move.program) is missing: install it again.")
        }
        if self.goesBack { try Self.validate(machine.agent, with: move.program) }
        var supervisor: any Supervisor =
            if let unit = SystemdUnit(of: machine.agent) { unit } else {
                try await PlainProcess(machine.agent, fallback: "\(machine.folder.own)/agent.log")
            }
        for number in [SIGINT, SIGTERM] { signal(number, SIG_IGN) }
        let own: String = AgentProcess.link("/proc/self/exe") ?? "serai"
        let (new, old): (String, String) = self.goesBack ? (move.program, machine.agent.program) : (own, move.program)
        do {
            let away: Int64 = try await self.swap(machine, &supervisor, to: new, isSerai: !self.goesBack)
            let text: String =
                "\(name) runs \(self.goesBack ? "Consul" : "Serai") now. Its API was away for \(away) ms."
            try self.say("\(text)\n\(supervisor.remark(on: new))", name, away: away)
        } catch {
            let isBack: Bool = (try? await self.swap(machine, &supervisor, to: old, isSerai: self.goesBack)) != nil
            throw CommandFailure(
                "\(error)\n\(old) \(isBack ? "runs again" : "does not answer either"). The log tells more: \(supervisor.log)"
            )
        }
    }

    private func say(_ text: String, _ node: String, away: Int64) throws {
        let json: JSONValue = JSONValue([
            "Node": .string(node), "Agent": .string(self.goesBack ? "consul" : "serai"),
            "AwayMilliseconds": .number("\(away)"),
        ])
        Output.line(self.api.format == .json ? try JSONText.of(json) : text)
    }

    private func join() throws -> (servers: [String], token: String) {
        let own: AgentConfiguration? = Folder.exists(Self.ownSettings) ? .examine(paths: [Self.ownSettings]) : nil
        let servers: [String] = self.servers.isEmpty ? own?.retryJoin ?? [] : self.servers
        let token: String?
        do {
            token =
                if let tokenFile { try UserFiles.text(tokenFile).trimmed } else { try own?.readJoinToken()?.exposed }
            _ = try token.map { try JoinToken.parse($0, expecting: .agent) }
        } catch {
            throw CommandFailure("Error! The join token can't be used: \(error)")
        }
        guard let token, !servers.isEmpty else {
            throw CommandFailure(
                "Error! Name Serai's servers with -retry-join, and the file of an agent's join token with -join-token-file."
            )
        }
        return (servers, token)
    }

    /// With several agents on one machine, the address of the HTTP API says which one is meant.
    private func machine(_ api: APIOptions) throws -> Machine {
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
        do { configuration = try agents[0].configuration() } catch {
            throw Self.unchanged("Serai can't use the agent's configuration: \(error)")
        }
        guard !configuration.server else {
            throw Self.unchanged("this is a server. Only client agents move; Consul's servers run until the finish")
        }
        guard let folder = ConsulFolder(around: configuration.dataDirectory) else {
            throw Self.unchanged("\(configuration.dataDirectory) is not the data directory of a Consul agent")
        }
        var api: APIOptions = api
        api.address =
            configuration.apiAddresses.first { place($0) == place(wanted) } ?? configuration.apiAddresses.first
        return Machine(
            agent: agents[0], configuration: configuration, folder: folder, client: try api.client(sendsToken: false),
            api: api)
    }

    private static func unchanged(_ why: String) -> CommandFailure {
        CommandFailure("Error! The agent goes on as before, because \(why).")
    }

    /// The files may have got settings that only Serai, or a later Consul, knows.
    private static func validate(_ agent: AgentProcess, with consul: String) throws {
        let words: [String] = agent.arguments.flatMap { $0.split(separator: "=", maxSplits: 1).map(String.init) }
        let paths: [String] = zip(words, words.dropFirst()).filter {
            $0.0.hasSuffix("-config-dir") || $0.0.hasSuffix("-config-file")
        }.map(\.1)
        if paths.isEmpty { return }
        let outcome = try Program(agent.running([consul, "validate"] + paths)).runBlocking(
            RunLimits(timeout: .seconds(30)))
        // Other complaints may be about settings that the flags give.
        if outcome.ending != .code(0), outcome.output.text.contains("invalid config key") {
            throw self.unchanged("Consul would refuse the configuration: \(outcome.output.text.trimmed)")
        }
    }

    // MARK: - Before Consul is stopped

    private func prepare(_ machine: inout Machine, _ join: (servers: [String], token: String)) async throws {
        let (agent, folder): (AgentProcess, ConsulFolder) = (machine.agent, machine.folder)
        try await agent.asOwner { try folder.store(servers: join.servers, joinToken: join.token) }
        let configuration: AgentConfiguration = try agent.configuration()
        machine.configuration = configuration
        if let problem = configuration.problems.first {
            throw Self.unchanged("Serai can't use its configuration: \(problem)")
        }
        try await self.demandStoredToken(machine)
        let (member, servers) = try await self.gossip(machine)
        let program: String = AgentProcess.link("/proc/self/exe") ?? "serai"
        guard try await agent.canRun(program) else {
            throw Self.unchanged("its user can't run \(program): install Serai in /usr/bin or /usr/local/bin")
        }
        if !self.isForced, ListeningSockets(of: agent.id, ports: machine.httpPorts).isEmpty {
            throw Self.unchanged(
                "its HTTP port can't be passed on. That needs a TCP port, Linux 5.6 and the right to trace. With -force the "
                    + "port closes for a moment, so an active Vault steps down")
        }
        let changes: [String] = configuration.tlsChanges(authority: machine.authorityFile)
        try await agent.asOwner {
            var unreadable: [String] = []
            let registrations: Registrations = try folder.registrations { unreadable.append($0) }
            if let first = unreadable.first { throw Self.unchanged("Serai can't use a registration: \(first)") }
            var logger: Logger = Logger(label: "migrate", factory: { StreamLogHandler.standardError(label: $0) })
            logger.logLevel = .error
            let news: MigrationNews
            do {
                news = try await migrationNews(askingAs: configuration, logger: logger)
            } catch {
                let why: String =
                    "\(error)".contains("belongs to cluster")
                    ? "it has moved to another cluster before. Delete \(folder.own), and nothing else"
                    : "\(error)".replacing("No known Consul servers", with: "no server answers")
                throw Self.unchanged("it can't join Serai at \(join.servers.joined(separator: ", ")): \(why)")
            }
            guard let phase = news.phase else {
                throw Self.unchanged("Serai does not follow Consul yet: run serai migrate start")
            }
            guard phase != .finished else { throw Self.unchanged("the migration is finished") }
            guard news.hasNode else {
                throw Self.unchanged("Serai's copy of Consul lacks this machine so far: see serai migrate status")
            }
            // The join has brought the CA's file, which the operator needs now.
            guard changes.isEmpty || self.acceptsTLSChange else {
                throw Self.unchanged(
                    "its TLS would change. \(changes.joined(separator: ". ")). To move all the same, add -accept-tls-change"
                )
            }
            for change in changes { Output.error("Warning: \(change).") }
            let side: Side = try self.side(in: folder, consuls: registrations)
            try folder.store(ConsulFolder.Move(member: member, servers: servers, program: agent.program))
            if side == .consul { folder.forgetTakeover() }
        }
    }

    /// Whose registrations count. If Consul was started without `-back`, both sides may have some that the other lacks.
    private func side(in folder: ConsulFolder, consuls: Registrations) throws -> Side {
        if folder.needsTakeover { return .consul }
        if let keptSide { return keptSide }
        let own: Registrations = try Self.ownRegistrations(in: folder)
        func names(in one: Registrations, beside other: Registrations) -> String {
            var ids: [String] = one.services.filter { !other.services.contains($0) }.map(\.definition.effectiveID)
            ids += one.checks.filter { !other.checks.contains($0) }.map(\.effectiveID)
            return Output.harmless(ids.sorted().joined(separator: ", "))
        }
        let (serai, consul): (String, String) = (names(in: own, beside: consuls), names(in: consuls, beside: own))
        if serai.isEmpty, consul.isEmpty { return .consul }
        throw Self.unchanged(
            "Serai has run here before, and the registrations differ. Serai's: \(serai.isEmpty ? "none" : serai). Consul's: "
                + "\(consul.isEmpty ? "none" : consul). Choose with -registrations=serai or -registrations=consul")
    }

    private static func ownRegistrations(in folder: ConsulFolder) throws -> Registrations {
        let stored: [StoredRow] = try AgentStorage(directory: folder.own).rows().compactMap { row in
            StoredRow.Kind(rawValue: row.kind).map { StoredRow(kind: $0, id: row.id, bytes: row.bytes) }
        }
        return try Registrations(stored)
    }

    /// A default token that was set over the API ends with Consul's process, unless it is stored. DNS would turn empty.
    private func demandStoredToken(_ machine: Machine) async throws {
        let reply: AgentReply? = try? await machine.client.respond(
            .GET, "/v1/acl/token/self", query: [], body: nil, timeout: .seconds(10))
        guard let reply, reply.status == 200,
            let secret = (try? JSONValue.parse(Array(reply.text.utf8)))?.fields["SecretID"]?.text
        else { return }
        let stored: Secret? =
            machine.configuration.keepsTokens
            ? try await machine.agent.asOwner { try machine.folder.tokens()[.standard] } : nil
        if ["anonymous", stored, machine.configuration.accessTokens.standard].contains(Secret(secret)) { return }
        throw Self.unchanged(
            "its default token is only in its memory. Write it into acl.tokens of its configuration, and also each other "
                + "token of consul acl set-agent-token")
    }

    /// Asks the agent over its gossip port. That also shows that Serai has the right key.
    private func gossip(_ machine: Machine) async throws -> (member: GossipState, servers: [GossipAddress]) {
        let configuration: AgentConfiguration = machine.configuration
        let bound: [UInt8]? = IPAddress(configuration.bindAddress)?.bytes
        let host: [UInt8] =
            (bound?.contains { $0 != 0 } == true ? bound : IPAddress(configuration.advertiseAddress)?.bytes) ?? []
        let members: [GossipState]
        do {
            let wire: GossipWire = try await machine.agent.asOwner { try machine.folder.gossipWire() }
            guard let address = GossipAddress(host: host, port: UInt64(clamping: configuration.ports.gossip)) else {
                throw CommandFailure("it has no address")
            }
            members = try await GossipStandIn.members(
                at: address, wire: wire, group: MultiThreadedEventLoopGroup.singleton)
        } catch {
            throw Self.unchanged("Serai can't take part in its gossip: \(error)")
        }
        let servers: [GossipAddress] = members.filter(\.isServer).map(\.address)
        guard let member = members.first(where: { $0.name == configuration.nodeName }), !servers.isEmpty else {
            throw Self.unchanged(
                "Consul's gossip lacks \(configuration.nodeName) or a living server: see consul members")
        }
        return (member, servers)
    }

    /// The way back must be open without Serai's servers, too. But a machine that is cut off may have missed the finish.
    private func isFinished(_ machine: Machine) async throws -> Bool {
        guard self.goesBack else { return false }
        let reply: AgentReply? = try? await machine.client.respond(
            .GET, Self.phasePath, query: [], body: nil, timeout: .seconds(10))
        guard let reply, reply.status == 200 else {
            if self.isForced { return false }
            throw Self.unchanged(
                "no server of Serai says whether the migration is finished. After the finish, writes to Consul are lost. "
                    + "If you are sure that it is not finished, add -force")
        }
        let answer: [String: String] = try reply.decoded([String: String].self)
        if answer["Phase"] != MigrationPhase.following.rawValue || answer["Finish"] == "asked" { return true }
        if answer["Consul"] == "away", !self.isForced {
            throw Self.unchanged(
                "Consul's servers are away or have no leader, so its agent could not answer. If this machine reaches them, add -force"
            )
        }
        return false
    }

    // MARK: - The exchange

    /// - Returns: for how many milliseconds no agent has answered.
    private func swap(_ machine: Machine, _ supervisor: inout any Supervisor, to program: String, isSerai: Bool)
        async throws -> Int64
    {
        // Consul can't take sockets over.
        let sockets: ListeningSockets = ListeningSockets(
            of: machine.agent.id, ports: isSerai && !self.goesBack ? machine.httpPorts : [])
        let endOffer = sockets.isEmpty ? nil : try await machine.agent.asOwner { sockets.offer(in: machine.folder) }
        if endOffer == nil { sockets.close() }
        if endOffer == nil, isSerai, !self.goesBack {
            Output.error(
                "Warning: the agent's sockets can't be passed on, so its clients will see refused connections for a moment."
            )
        }
        let outcome: Result<Int64, any Error>
        do { outcome = .success(try await self.start(program, machine, &supervisor, isSerai: isSerai)) } catch {
            outcome = .failure(error)
        }
        await endOffer?()
        return try outcome.get()
    }

    private func start(_ program: String, _ machine: Machine, _ supervisor: inout any Supervisor, isSerai: Bool)
        async throws -> Int64
    {
        var client: APIClient = machine.client
        if isSerai, machine.client.base.hasPrefix("https:"), machine.configuration.https?.identity == nil {
            var api: APIOptions = machine.api
            api.caFile = machine.authorityFile
            client = try api.client(sendsToken: false)
        }
        var stopped: ContinuousClock.Instant = .now
        try await supervisor.replace(by: program, isSerai: isSerai) {
            stopped = .now
            if isSerai { return }
            do {
                try await machine.agent.asOwner { try Self.giveBack(machine) }
            } catch {
                // A machine with older registrations is better than one without an agent.
                Output.error("Warning: Consul does not get what was registered with Serai: \(error)")
            }
        }
        var last: String = ""
        // The time that the supervisor has needed says nothing about the agent.
        let started: ContinuousClock.Instant = .now
        var seenRunning: ContinuousClock.Instant = started
        while started.duration(to: .now) < .seconds(isSerai ? 15 : 30) {
            // This may start a process, which takes time from the agent.
            if seenRunning.duration(to: .now) > .milliseconds(250) {
                guard supervisor.isRunning else { break }
                seenRunning = .now
            }
            do {
                let path: String = isSerai ? Self.phasePath : "/v1/status/leader"
                let reply: AgentReply = try await client.respond(
                    .GET, path, query: [], body: nil, timeout: .seconds(2))
                if reply.status == 200, reply.text.contains(":") {
                    return Int64(stopped.duration(to: .now) / .milliseconds(1))
                }
                last = "\(reply.status) \(reply.text.prefix(200))"
            } catch {
                last = "\(error)".split(separator: "\n").first.map(String.init) ?? ""
            }
            try await Task.sleep(for: .milliseconds(10))
        }
        throw CommandFailure(
            "Error! \(program) \(supervisor.isRunning ? "does not answer: \(Output.harmless(last))" : "has ended").")
    }

    /// Writes what has changed under Serai into Consul's files.
    private static func giveBack(_ machine: Machine) throws {
        let folder: ConsulFolder = machine.folder
        // Serai may have ended before it took anything over.
        guard !folder.needsTakeover else { return }
        var registrations: Registrations = try self.ownRegistrations(in: folder)
        registrations.prolongReports()
        let configured: AccessTokens = machine.configuration.accessTokens
        let stored: AccessTokenSlots.Chosen? =
            machine.configuration.keepsTokens ? try AccessTokenFile(in: folder.own).read(configured: configured) : nil
        // Serai's agent needs no token for the maintenance of its node. Consul's could not end it without one.
        for (place, check) in registrations.checks.enumerated() where check.serviceID.isEmpty && check.token.isEmpty {
            registrations.checks[place].token = (stored?[.agent] ?? configured.agent).exposed
        }
        try folder.write(registrations, node: machine.configuration.nodeName)
        if let stored { try folder.write(tokens: stored) }
        folder.forgetTakeover()
    }
}
