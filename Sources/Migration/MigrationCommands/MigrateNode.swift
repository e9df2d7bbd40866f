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
    static let configuration: CommandConfiguration = .init(
        commandName: "node", abstract: "Puts Serai in the place of this machine's Consul agent, or back",
        discussion: """
            Run it as root. Serai gets the arguments, the configuration and the user of Consul's agent, and its services, checks \
            and sessions go on. The command tries everything before it stops Consul, and starts Consul again if Serai does not \
            respond. Without -retry-join and -join-token-file, it takes both from /etc/serai.d. A server of Consul becomes a \
            client agent; that needs a management token, and other servers in its place.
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
            "Move although the HTTP port must close for a moment. Roll back although the servers of Serai or Consul don't respond, or Consul's directory is read-only."
    )
    var isForced: Bool = false
    @Flag(
        name: .customLong("accept-tls-change"),
        help: "Move although a port gets a certificate of another CA, or loses a limit on its clients.")
    var acceptsTLSChange: Bool = false
    @Option(
        name: .customLong("registrations"),
        help: .init("Whose services and checks count if Consul was started on a moved machine.", valueName: "side"))
    var keptSide: Side?
    @OptionGroup(title: "HTTP API") var api: APIOptions

    enum Side: String, CaseIterable, ExpressibleByArgument { case serai, consul }

    private static let ownSettings: String = "/etc/serai.d"

    func run() async throws {
        // Relative paths must be read before the folder changes.
        let join: (servers: [String], token: String)? = self.goesBack ? nil : try self.join()
        let token: String? = try? self.api.client().token
        var machine: AgentMachine = try .init(self.api)
        let name: String = machine.configuration.nodeName
        guard machine.agent.isSerai == self.goesBack else {
            return try self.say("\(name) runs \(self.goesBack ? "Consul" : "Serai") already.", name, away: 0)
        }
        // A closed terminal must not leave the machine without an agent.
        for number in [SIGHUP, SIGPIPE] { signal(number, SIG_IGN) }
        let peer: ConsulPeer? = if let join { try await self.prepare(&machine, join, token: token) } else { nil }
        guard try await !self.isFinished(machine) else {
            throw CommandFailure("Error! \(name) can't go back: the migration is finished or being finished.")
        }
        let stored: ConsulFolder.Move? = try await machine.agent.asOwner { try machine.folder.move() }
        guard let consul = self.goesBack ? stored?.program : machine.agent.program else {
            throw CommandFailure(
                "Error! \(name) can't go back: it has not moved with migrate node, or the migration is finished.")
        }
        if self.goesBack, !self.isForced,
            let folder = try await machine.agent.asOwner({ machine.folder.readOnlyFolder })
        {
            throw unchanged(
                "\(folder) can't be written, so Consul would lack the new registrations. Mend that, or add -force")
        }
        guard try await machine.agent.canRun(consul) else {
            throw CommandFailure("Error! Consul's program \(consul) is missing: install it again.")
        }
        if self.goesBack { try Self.validate(machine.agent, with: consul) }
        var supervisor: any Supervisor =
            if let unit = try SystemdUnit(of: machine.agent) {
                try SystemdSupervisor(unit, running: machine.agent)
            } else {
                try await PlainProcess(machine.agent, fallback: "\(machine.folder.own)/agent.log")
            }
        for number in [SIGINT, SIGTERM] { signal(number, SIG_IGN) }
        try await peer?.leave()
        let own: String = AgentProcess.link("/proc/self/exe") ?? "serai"
        let (new, old): (String, String) = self.goesBack ? (consul, machine.agent.program) : (own, consul)
        do {
            let away: Int64 = try await self.swap(machine, &supervisor, to: new, isSerai: !self.goesBack)
            let text: String =
                "\(name) runs \(self.goesBack ? "Consul" : "Serai") now. Its API was away for \(away) ms."
            try self.say("\(text)\n\(supervisor.remark(on: new))", name, away: away)
        } catch {
            let isBack: Bool = (try? await self.swap(machine, &supervisor, to: old, isSerai: self.goesBack)) != nil
            throw CommandFailure(
                "\(error)\n\(old) \(isBack ? "runs again" : "does not respond either"). The log tells more: \(supervisor.log)"
            )
        }
    }

    private func say(_ text: String, _ node: String, away: Int64) throws {
        let json: JSONValue = .init([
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

    /// The files may have got settings that only Serai, or a later Consul, knows.
    private static func validate(_ agent: AgentProcess, with consul: String) throws {
        let paths: [String] = agent.configurationPaths
        if paths.isEmpty { return }
        let outcome = try Program(agent.running([consul, "validate"] + paths)).runBlocking(
            RunLimits(timeout: .seconds(30)))
        // Other complaints may be about settings that the flags give.
        if outcome.ending != .code(0), outcome.output.text.contains("invalid config key") {
            throw unchanged("Consul would refuse the configuration: \(outcome.output.text.trimmed)")
        }
    }

    // MARK: - Before Consul is stopped

    /// - Returns: the agent's place in Consul's Raft configuration, if it is a server.
    private func prepare(_ machine: inout AgentMachine, _ join: (servers: [String], token: String), token: String?)
        async throws -> ConsulPeer?
    {
        let consul: AgentConfiguration = machine.configuration
        let changes: AgentChanges = .init(consul, isRunning: true)
        let (agent, folder): (AgentProcess, ConsulFolder) = (machine.agent, machine.folder)
        try await agent.asOwner {
            try folder.store(servers: join.servers, joinToken: join.token, overrides: changes.overrides)
        }
        let configuration: AgentConfiguration = try agent.configuration()
        machine.configuration = configuration
        if let problem = configuration.problems.first {
            throw unchanged("Serai can't use its configuration: \(problem)")
        }
        do {
            _ = try await machine.client.respond(.GET, "/v1/status/leader", query: [], body: nil, timeout: .seconds(15))
        } catch {
            guard self.isForced else {
                throw unchanged(
                    "this command can't reach its API. Check -http-addr and -ca-file. If it waits for lost servers, add -force. "
                        + "\(error)".prefix { $0 != "\n" })
            }
        }
        try await self.demandStoredToken(machine)
        let program: String = AgentProcess.link("/proc/self/exe") ?? "serai"
        guard try await agent.canRun(program) else {
            throw unchanged("its user can't run \(program): install Serai in /usr/bin or /usr/local/bin")
        }
        if !self.isForced, ListeningSockets(of: agent.id, ports: machine.httpPorts).isEmpty {
            throw unchanged(
                "its HTTP port can't be passed on. That needs a TCP port, Linux 5.6 and permission to trace. With -force the "
                    + "port closes for a moment, so an active Vault steps down")
        }
        let trial: TrialJoin = try await agent.asOwner {
            try await Self.tryToJoin(configuration, isServer: consul.server)
        }
        var peer: ConsulPeer?
        var move: ConsulFolder.Move?
        if !trial.news.isConsulLost {
            let (member, servers): (GossipState, [GossipAddress]) = try await self.gossip(machine)
            try Self.demandCopy(trial.news, isServer: consul.server)
            guard !servers.isEmpty else { throw unchanged("Consul's gossip has no live server: see consul members") }
            move = ConsulFolder.Move(
                member: member, servers: servers.filter { $0 != member.address }, program: agent.program,
                advertised: configuration.advertiseAddress)
            if consul.server {
                peer = try await ConsulPeer(machine, token: token, replacements: consul.bootstrapExpect)
            }
        }
        var losses: [String] = changes.losses
        if let why = trial.certificateFailure {
            losses.append(
                "The HTTPS and gRPC ports get no certificate of the mesh's CA (\(why)), so clients must trust \(machine.authorityFile), too"
            )
        }
        guard losses.isEmpty || self.acceptsTLSChange else {
            throw unchanged(
                "its protection would change. \(losses.joined(separator: ". ")). To move all the same, add -accept-tls-change"
            )
        }
        for loss in losses { Output.error("Warning: \(loss).") }
        machine.configuration = try await agent.asOwner {
            var unreadable: [String] = []
            let registrations: Registrations = try folder.registrations { unreadable.append($0) }
            if let first = unreadable.first { throw unchanged("Serai can't use a registration: \(first)") }
            let side: Side = try self.side(in: folder, consuls: registrations)
            try folder.store(move)
            if side == .consul { folder.forgetTakeover() }
            guard trial.certificateFailure != nil else { return configuration }
            try folder.store(
                servers: join.servers, joinToken: join.token,
                overrides: changes.overrides.filter { $0.key != "auto_encrypt" })
            var plain: AgentConfiguration = configuration
            plain.usesMeshCA = false
            return plain
        }
        return peer
    }

    private static func tryToJoin(_ configuration: AgentConfiguration, isServer: Bool) async throws -> TrialJoin {
        var logger: Logger = .init(label: "migrate", factory: { StreamLogHandler.standardError(label: $0) })
        logger.logLevel = .error
        do {
            return try await TrialJoin(as: configuration, isServer: isServer, logger: logger)
        } catch {
            let why: String =
                switch error as? TrialJoin.Failure {
                case .otherCluster?:
                    "it has moved to another cluster before. Delete \(configuration.dataDirectory), and nothing else"
                case .noServers?: "no server responds"
                case nil: "\(error)"
                }
            throw unchanged("it can't join Serai at \(configuration.retryJoin.joined(separator: ", ")): \(why)")
        }
    }

    private static func demandCopy(_ news: MigrationNews, isServer: Bool) throws {
        guard let phase = news.phase else {
            throw unchanged("Serai does not follow Consul yet: run serai migrate start")
        }
        guard phase != .finished else { throw unchanged("the migration is finished") }
        guard !isServer || !news.isFollowed else {
            throw unchanged(
                "this is a server to which Serai sends requests. Run serai migrate start with interim servers only: see "
                    + "\"Servers that also run services\" in the manual")
        }
        guard news.obstacle.isEmpty else {
            throw unchanged("this machine would lose another datacenter: \(Output.harmless(news.obstacle))")
        }
        guard isServer ? news.hasCopy : news.hasNode else {
            throw unchanged("Serai's copy of Consul lacks this machine so far: see serai migrate status")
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
        throw unchanged(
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
    private func demandStoredToken(_ machine: AgentMachine) async throws {
        let reply: AgentReply? = try? await machine.client.respond(
            .GET, "/v1/acl/token/self", query: [], body: nil, timeout: .seconds(10))
        guard let reply, reply.status == 200,
            let secret = (try? JSONValue.parse(Array(reply.text.utf8)))?.fields["SecretID"]?.text
        else { return }
        let stored: Secret? =
            machine.configuration.keepsTokens
            ? try await machine.agent.asOwner { try machine.folder.tokens()[.standard] } : nil
        if ["anonymous", stored, machine.configuration.accessTokens.standard].contains(Secret(secret)) { return }
        throw unchanged(
            "its default token is only in its memory. Write it into acl.tokens of its configuration, and also each other "
                + "token of consul acl set-agent-token")
    }

    /// Asks the agent over its gossip port. That also shows that Serai has the right key.
    private func gossip(_ machine: AgentMachine) async throws -> (member: GossipState, servers: [GossipAddress]) {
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
            throw unchanged("Serai can't take part in its gossip: \(error)")
        }
        let servers: [GossipAddress] = members.filter(\.isServer).map(\.address)
        guard let member = members.first(where: { $0.name == configuration.nodeName }) else {
            throw unchanged(
                "Consul's gossip lacks \(configuration.nodeName): see consul members")
        }
        return (member, servers)
    }

    /// The way back must be open without Serai's servers, too. But a machine that is cut off may have missed the finish.
    private func isFinished(_ machine: AgentMachine) async throws -> Bool {
        guard self.goesBack else { return false }
        let reply: AgentReply? = try? await machine.client.respond(
            .GET, AgentMachine.phasePath, query: [("others", nil)], body: nil, timeout: .seconds(10))
        guard let reply, reply.status == 200 else {
            if self.isForced { return false }
            throw unchanged(
                "no server of Serai says whether the migration is finished. After the finish, writes to Consul are lost. "
                    + "If you are sure that it is not finished, add -force")
        }
        let answer: [String: String] = try reply.decoded([String: String].self)
        if answer["Phase"] != MigrationPhase.following.rawValue || answer["Finish"] == "asked" { return true }
        if let names = answer["Finishing"], !names.isEmpty {
            throw unchanged("the migration is finished or being finished in \(Output.harmless(names))")
        }
        if let names = answer["Silent"], !names.isEmpty, !self.isForced {
            throw unchanged("the migration may be finished in \(Output.harmless(names)). If it is not, add -force")
        }
        if answer["Consul"] == "away", !self.isForced {
            throw unchanged(
                "Consul's servers are away or have no leader, so its agent could not respond. If this machine reaches them, add -force"
            )
        }
        return false
    }

    // MARK: - The exchange

    /// - Returns: for how many milliseconds no agent has answered.
    private func swap(_ machine: AgentMachine, _ supervisor: inout any Supervisor, to program: String, isSerai: Bool)
        async throws -> Int64
    {
        // Consul can't take sockets over.
        let sockets: ListeningSockets = .init(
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

    private func start(_ program: String, _ machine: AgentMachine, _ supervisor: inout any Supervisor, isSerai: Bool)
        async throws -> Int64
    {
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
        try await machine.waitForResponse(of: program, isSerai: isSerai) { supervisor.isRunning }
        return Int64(stopped.duration(to: .now) / .milliseconds(1))
    }

    /// Writes what has changed under Serai into Consul's files.
    private static func giveBack(_ machine: AgentMachine) throws {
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
